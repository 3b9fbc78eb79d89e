"""Tests of the application, with calls as the node sends them."""

import json
import unittest
from datetime import datetime, timezone

from app import app, hook


def call(method, body, secret=hook, **session):
    """Sends a signed call, and returns the response."""
    fields = {"route": f"Chat.{method}", "kind": "request", "session": "1", "uid": None, "attributes": {}}
    data = json.dumps({**fields, "address": None, "body": body, **session})
    now = datetime.now(timezone.utc)
    headers = {
        "webhook-id": "call_1",
        "webhook-timestamp": str(int(now.timestamp())),
        "webhook-signature": secret.sign("call_1", now, data),
    }
    return app.test_client().post(f"/chat/{method}", data=data, headers=headers, content_type="application/json")


class ChatTest(unittest.TestCase):
    def test_join_logs_in_and_enters_the_room(self):
        reply = call("join", {"name": "ann", "room": "pond"}).json
        self.assertEqual((reply["uid"], reply["join"]), ("ann", ["pond"]))

    def test_second_join_leaves_the_first_room(self):
        reply = call("join", {"name": "ann", "room": "lake"}, uid="ann", attributes={"room": "pond"}).json
        self.assertEqual((reply["leave"], reply["join"]), (["pond"], ["lake"]))

    def test_line_goes_to_the_room_of_its_author(self):
        reply = call("say", "hello", uid="ann", attributes={"room": "pond"}).json
        self.assertEqual(reply["push"], [{"group": "pond", "event": "onLine", "body": {"from": "ann", "text": "hello"}}])

    def test_unsigned_request_and_line_without_a_login_are_refused(self):
        self.assertEqual(call("say", "hello").status_code, 403)
        self.assertEqual(app.test_client().post("/chat/say", json={}).status_code, 401)


if __name__ == "__main__":
    unittest.main()
