"""Uses the server API with the client of openapi-python-client.

Usage: python push.py URL, with the key in DUNLIN_KEY.
"""

import os
import sys

from dunlin_api import AuthenticatedClient, models
from dunlin_api.api.default import batch, kick, push


def main() -> None:
    """Pushes to ann, and checks the response types."""
    client = AuthenticatedClient(sys.argv[1], token=os.environ["DUNLIN_KEY"])
    gift = models.Push(user="ann", event="onGift", body={"from": "python"})
    pushed = push.sync(client=client, body=gift)
    assert isinstance(pushed, models.Delivered) and pushed.queued == 1, pushed

    refused = kick.sync(client=client, body=models.Kick())
    assert isinstance(refused, models.Failure) and refused.code == 400, refused

    commands = [
        {"online": {"users": ["ann"]}},
        {"members": {"group": "pond"}},
        {"kick": {}},
        {"call": {"route": "Shop.price"}},
        {"publish": {"channel": "chat:pond", "event": "onLine"}},
        {"history": {"channel": "chat:pond"}},
    ]
    body = models.Batch.from_dict({"commands": commands})
    done = batch.sync(client=client, body=body)
    assert isinstance(done, models.BatchResponse424), done
    online, members, failed, price, published, history = done.details.results
    assert isinstance(online, models.Presence) and online.users["ann"] == 1, online
    assert isinstance(members, models.UserPage) and members.users == ["ann"], members
    assert isinstance(failed, models.Failed) and failed.error.code == 400, failed
    assert price == {"coins": 5}, price
    assert isinstance(published, models.ChannelPosition), published
    assert isinstance(history, models.ItemPage), history
    assert history.items[-1].position == published.position, history


if __name__ == "__main__":
    main()
