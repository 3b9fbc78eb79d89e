<?php

namespace App;

use Closure;
use Illuminate\Http\Request;
use RuntimeException;
use Symfony\Component\HttpFoundation\Response;

/**
 * Connects your app to dunlin, with middleware that verifies calls and methods that push and publish. Copy it
 * into any project.
 *
 * A controller replies with an array of `uid`, `claims`, `logout`, `set`, `leave`, `join`, `push`, `body`
 * and `kick`, and rejects a call with `abort` or `validate`.
 */
final class Dunlin
{
    /** Allowed clock skew, in seconds. */
    private const TOLERANCE = 300;

    /** Rejects requests that the node has not signed. See https://www.standardwebhooks.com for the scheme. */
    public function handle(Request $request, Closure $next): Response
    {
        $time = $request->header('webhook-timestamp', '');
        $expected = self::signatures($request->header('webhook-id', ''), $time, $request->getContent());
        $pairs = collect($expected)->crossJoin(explode(' ', $request->header('webhook-signature', '')));
        if (! $pairs->contains(fn ($pair) => hash_equals(...$pair)) || abs(time() - (int) $time) > self::TOLERANCE) {
            return response('invalid signature', 401);
        }

        return $next($request);
    }

    /** @return list<string> the call's expected signatures, one per secret */
    public static function signatures(string $id, string $time, string $content): array
    {
        // One secret per line; there are two during a rotation. Comments, quotes and `DUNLIN_SECRET=` are ignored.
        if (! preg_match_all('~^[^#\n]*whsec_([A-Za-z0-9+/]+)~m', self::setting('DUNLIN_SECRET', 'dunlin.secret'), $found)) {
            throw new RuntimeException('no secret in DUNLIN_SECRET or dunlin.secret; `dunlin secret` creates one');
        }
        $sign = fn ($secret) => 'v1,'.base64_encode(hash_hmac('sha256', "$id.$time.$content", base64_decode($secret), true));

        return array_map($sign, $found[1]);
    }

    /** Calls any server API method that the key permits. */
    public static function command(string $name, array $parameters): array
    {
        $request = stream_context_create(['http' => [
            'method' => 'POST',
            'header' => ['authorization: Bearer '.self::setting('DUNLIN_KEY', 'dunlin.key'), 'content-type: application/json'],
            'content' => json_encode($parameters, JSON_THROW_ON_ERROR),
            'timeout' => 15,
        ]]);
        // If the request fails, Laravel turns PHP's warning into an exception.
        $answer = file_get_contents((env('DUNLIN_API') ?: 'http://127.0.0.1:7080')."/v1/$name", context: $request);

        return json_decode($answer, true, flags: JSON_THROW_ON_ERROR);
    }

    /** Pushes an event to the `user`, `group` or `session` in `$to`. Returns the number of recipients. */
    public static function push(string $event, mixed $body, array $to): int
    {
        return self::command('push', [...compact('event', 'body'), ...$to])['queued'];
    }

    /** Adds an item to a channel; `$options` can have `id` and `author`. Returns its position. */
    public static function publish(string $channel, string $event, mixed $body, array $options = []): string
    {
        return self::command('publish', [...compact('channel', 'event', 'body'), ...$options])['position'];
    }

    /** Sends an ephemeral event, which is not kept in the history. */
    public static function pass(string $channel, string $event, mixed $body): void
    {
        self::command('pass', compact('channel', 'event', 'body'));
    }

    /** Returns the latest position. Call this before you read your data, and pass it to the client as `since`. */
    public static function position(string $channel): string
    {
        return self::command('position', compact('channel'))['position'];
    }

    /** Removes a user from a channel and returns the number of subscriptions that ended. */
    public static function leave(string $channel, string $user): int
    {
        return self::command('leave', compact('channel', 'user'))['count'];
    }

    /** Erases a `channel`'s items by `id`, `position`, `user` or `all`, or a `user`'s items in `all_channels`. Returns the count. */
    public static function erase(array $items): int
    {
        return self::command('erase', $items)['count'];
    }

    /** Reads an environment variable, or falls back to a UTF-8 or UTF-16 file in the project. */
    private static function setting(string $variable, string $file): string
    {
        // PHP has no decoder that follows a byte order mark: mbstring guesses the encoding, and keeps the mark
        // of UTF-8. Secrets are ASCII, so the other bytes can go.
        return trim(preg_replace('/[^\n -~]/', '', env($variable) ?: file_get_contents(base_path($file))));
    }
}
