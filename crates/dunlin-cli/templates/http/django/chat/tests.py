"""Tests the app by sending it the same signed requests as a dunlin node."""

from typing import Any
from unittest.mock import patch

from django.test import Client, SimpleTestCase

from signed import signed

# The node sends no CSRF token.
client = Client(enforce_csrf_checks=True)


def call(path: str, body: object, **session: object) -> Any:
    """Sends a signed call and returns the response."""
    content, headers = signed(body, **session)
    return client.post(f"{path}/", content, "application/json", headers=headers)


class ChatTest(SimpleTestCase):
    def test_join_logs_in_and_enters_the_room(self) -> None:
        reply = call("/chat/join", {"name": "ann", "room": "pond"}).json()
        self.assertEqual((reply["uid"], reply["set"]), ("ann", {"room": "pond"}))

    def test_join_without_a_name_is_rejected(self) -> None:
        response = call("/chat/join", {"name": "", "room": "pond"})
        self.assertEqual(response.status_code, 400)
        self.assertIn("name", response.text)

    def test_only_the_joined_room_may_be_subscribed_to(self) -> None:
        pond = {"channel": "chat:pond", "key": "pond"}
        grant = call("/subscribe", pond, uid="ann", attributes={"room": "pond"}).json()
        self.assertEqual(grant["info"], {"name": "ann"})
        self.assertEqual(call("/subscribe", pond, uid="ann", attributes={"room": "lake"}).status_code, 403)
        self.assertEqual(call("/subscribe", pond).status_code, 403)

    def test_line_goes_to_the_room_of_its_author(self) -> None:
        [event] = call("/chat/say", "hello", uid="ann", attributes={"room": "pond"}).json()["push"]
        self.assertEqual((event["channel"], event["body"]), ("chat:pond", {"from": "ann", "text": "hello"}))
        self.assertEqual((event["author"], len(event["id"])), ("ann", 36))

    def test_whisper_is_pushed_to_its_receiver_or_rejected(self) -> None:
        for receivers, status in [(1, 200), (0, 409)]:
            with patch("dunlin.push", return_value=receivers) as push:
                self.assertEqual(call("/chat/whisper", {"to": "bob", "text": "psst"}, uid="ann").status_code, status)
            push.assert_called_once_with("onWhisper", {"from": "ann", "text": "psst"}, user="bob")

    def test_unsigned_request_and_line_without_a_login_are_rejected(self) -> None:
        self.assertEqual(call("/chat/say", "hello").status_code, 403)
        self.assertEqual(client.post("/chat/say/").status_code, 401)
