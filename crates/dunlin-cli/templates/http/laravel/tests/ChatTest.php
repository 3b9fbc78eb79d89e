<?php

namespace Tests;

use App\Dunlin;
use Illuminate\Testing\TestResponse;

/** Tests the app by sending it the same signed requests as a dunlin node. */
final class ChatTest extends TestCase
{
    /** Sends a signed call and returns the response. */
    private function send(string $path, mixed $body, array $session = []): TestResponse
    {
        $content = json_encode(['session' => '1', 'uid' => null, 'attributes' => [], 'body' => $body, ...$session]);
        $time = time();
        $headers = $this->transformHeadersToServerVars([
            'accept' => 'application/json',
            'content-type' => 'application/json',
            'webhook-id' => 'call_1',
            'webhook-timestamp' => $time,
            'webhook-signature' => Dunlin::signatures('call_1', $time, $content)[0],
        ]);

        return $this->call('POST', $path, [], [], [], $headers, $content);
    }

    public function test_join_logs_in_and_enters_the_room(): void
    {
        $reply = $this->send('/chat/join', ['name' => 'ann', 'room' => 'pond']);
        $reply->assertOk()->assertJson(['uid' => 'ann', 'set' => ['room' => 'pond']]);
        $this->send('/chat/join', ['name' => '', 'room' => 'pond'])->assertStatus(422);
    }

    public function test_only_the_joined_room_may_be_subscribed_to(): void
    {
        $pond = ['channel' => 'chat:pond', 'key' => 'pond'];
        $grant = $this->send('/subscribe', $pond, ['uid' => 'ann', 'attributes' => ['room' => 'pond']]);
        $grant->assertExactJson(['info' => ['name' => 'ann']]);
        $this->send('/subscribe', $pond, ['uid' => 'ann', 'attributes' => ['room' => 'lake']])->assertForbidden();
        $this->send('/subscribe', $pond)->assertForbidden();
    }

    public function test_line_goes_to_the_room_of_its_author(): void
    {
        $reply = $this->send('/chat/say', 'hello', ['uid' => 'ann', 'attributes' => ['room' => 'pond']]);
        $line = ['from' => 'ann', 'text' => 'hello'];
        $reply->assertJson(['push' => [['channel' => 'chat:pond', 'event' => 'onLine', 'body' => $line, 'author' => 'ann']]]);
        $this->assertSame(36, strlen($reply->json('push.0.id')));
    }

    public function test_unsigned_request_and_line_without_a_login_are_rejected(): void
    {
        $this->send('/chat/say', 'hello')->assertForbidden();
        $this->postJson('/chat/say')->assertUnauthorized();
    }
}
