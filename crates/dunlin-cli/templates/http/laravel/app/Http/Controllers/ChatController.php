<?php

namespace App\Http\Controllers;

use App\Dunlin;
use Illuminate\Http\Request;
use Illuminate\Http\Response;
use Illuminate\Support\Str;

/** The {{name}} chat. */
final class ChatController
{
    public function join(Request $call): array
    {
        $call->validate(['body.name' => 'required|string', 'body.room' => 'required|string']);
        ['name' => $name, 'room' => $room] = $call->input('body');

        return ['uid' => $name, 'set' => ['room' => $room], 'body' => ['room' => $room]];
    }

    /** The node calls this to authorize each subscription. All subscribers can see `info`. */
    public function subscribe(Request $call): array
    {
        $room = $call->input('attributes.room');
        abort_unless($room !== null && $room === $call->input('body.key'), 403, 'join this room first');

        return ['info' => ['name' => $call->input('uid')]];
    }

    public function say(Request $call): array
    {
        abort_unless($call->filled('uid'), 403, 'join a room first');
        $line = ['from' => $call->input('uid'), 'text' => $call->input('body')];
        $event = ['channel' => 'chat:'.$call->input('attributes.room'), 'event' => 'onLine', 'body' => $line];

        // `id` and `author` let you erase the message later. If you store messages, use the primary key as `id`.
        return ['push' => [$event + ['id' => (string) Str::uuid(), 'author' => $call->input('uid')]]];
    }

    public function whisper(Request $call): Response
    {
        abort_unless($call->filled('uid'), 403, 'join a room first');
        $call->validate(['body.to' => 'required|string', 'body.text' => 'required|string']);
        $line = ['from' => $call->input('uid'), 'text' => $call->input('body.text')];
        // Unlike an event in the reply, a push tells you how many clients received it.
        abort_unless(Dunlin::push('onWhisper', $line, ['user' => $call->input('body.to')]), 409, 'this player is not online');

        // Laravel would send an empty array as `[]`, which isn't a valid reply.
        return response()->noContent();
    }
}
