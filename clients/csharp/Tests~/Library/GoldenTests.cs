// The shared client suite in interop/golden: message, packet and state vectors, and the scripts for all three
// levels.
using System;
using System.Collections.Generic;
using System.IO;
using System.Linq;

namespace Dunlin.Tests
{
    internal static class GoldenTests
    {
        private const int Seeds = 2;

        public static IEnumerable<Case> Level_calls() => Scripts("calls");

        public static IEnumerable<Case> Level_sessions() => Scripts("sessions");

        public static IEnumerable<Case> Level_sessions_with_gathering() => Scripts("gathering");

        public static IEnumerable<Case> Level_sessions_with_users() => Scripts("users");

        public static IEnumerable<Case> Level_state() => Scripts("state");

        public static IEnumerable<Case> Level_state_with_tickets() => Scripts("tickets");

        public static IEnumerable<Case> Level_channels() => Scripts("channels");

        public static IEnumerable<Case> The_player_fails_at_a_wrong_last_step() => Cases("client-scripts/wrong.json", "scripts", (file, script) =>
        {
            ScriptPlayer.Play(file, script, script["steps"].Items.SkipLast(1), 0);
            Assert.Throws<AssertionException>(() => ScriptPlayer.Play(file, script, script["steps"].Items, 0));
        });

        public static IEnumerable<Case> Messages_have_the_bytes_of_the_vectors() => Cases("client-vectors.json", "messages", (_, vector) =>
        {
            var routes = new RouteDictionary(vector["code"].HasValue ? new JsonObject { [vector["route"].AsString()] = vector["code"] } : JsonValue.Missing);
            var message = new Message(Wire.Hex(vector["message"].AsString()), routes, 1 << 16);
            Assert.Equal((vector["type"].AsInt32(), vector["route"].Text ?? ""), ((int)message.Type, message.Route));
            Assert.Equal(vector["id"].HasValue ? vector["id"].AsUInt64() : 0, message.Id);
            Assert.Equal((vector["extra_flags"].AsInt32() & Wire.ErrorFlag) != 0, message.IsError);
            Assert.Equal(vector["body"].AsString(), Utf8.Decode(message.Payload));
            if (message.Type > MessageType.Notify) return;
            var output = new ByteQueue();
            Packet.Begin(output, PacketType.Data);
            Message.WriteHead(output, message.Type, message.Id, message.Route, routes);
            output.Append(message.Payload);
            Assert.Equal(vector["packet"].AsString(), Wire.ToHex(Packet.Finish(output)));
        });

        public static IEnumerable<Case> Packets_are_read_byte_by_byte_and_written() => Cases("client-vectors.json", "packets", (_, vector) =>
        {
            var (input, output) = (new ByteQueue(), new ByteQueue());
            foreach (byte next in Wire.Hex(vector["packet"].AsString()))
            {
                Assert.That(!Packet.TryRead(input, 1 << 16, out var _), "an incomplete packet was read");
                input.Append(next);
            }
            Assert.That(Packet.TryRead(input, 1 << 16, out var packet), "the packet was not read");
            Assert.Equal((vector["type"].AsInt32(), vector["body"].AsString()), ((int)packet.Type, Utf8.Decode(packet.Body)));
            Packet.Begin(output, packet.Type);
            output.Append(packet.Body);
            Assert.Equal(vector["packet"].AsString(), Wire.ToHex(Packet.Finish(output)));
        });

        public static IEnumerable<Case> The_limit_is_checked_with_the_header() => Cases("client-vectors.json", "limits", (_, vector) =>
        {
            var input = new ByteQueue();
            input.Append(Wire.Hex(vector["header"].AsString()));
            if (vector["nano"].IsText("refused")) Assert.Throws<FormatException>(() => Packet.TryRead(input, 1 << 16, out var _));
            else Assert.That(!Packet.TryRead(input, 1 << 16, out var _), "a packet without its body was read");
        });

        /// <summary>
        /// DUNLIN_STATE_STEPS may name an extra file in the same format, with random steps from the server's
        /// encoder.
        /// </summary>
        public static IEnumerable<Case> Pushes_of_state_have_the_outcome_of_the_vectors() =>
            new[] { "state-vectors.json", Environment.GetEnvironmentVariable("DUNLIN_STATE_STEPS") }
                .OfType<string>().SelectMany(path => Cases(path, "cases", PlayPushes));

        private static void PlayPushes(JsonValue file, JsonValue vector)
        {
            var gate = new FakeGate();
            using var client = gate.Connect();
            var room = client.Sync($"{file["service"].AsString()}.join", file["key"], new() { Room = file["key"].AsString() });
            gate.Answer("null");
            var expected = JsonValue.Missing;
            foreach (var step in vector["steps"].Items)
            {
                var before = room.Status;
                gate.Send(Wire.Push("$patch", Wire.Hex(step["push"].AsString())));
                string outcome = step["outcome"].AsString();
                bool isRefused = room.Status.Error is { Kind: ErrorKind.Protocol } error && error != before.Error;
                Assert.Equal((outcome, outcome == "refused"), (outcome, isRefused));
                Assert.Equal((outcome, outcome == "applied" || (outcome == "ignored" && before.State == SyncState.Live)), (outcome, room.IsLive));
                if (outcome == "applied") expected = WithFloats(step["value"]);
                if (!expected.DeepEquals(room.Value)) Assert.Fail($"{room.Value} instead of {expected}");
                Assert.Equal(SizeOf(room.Value), room.Value.Size);
            }
        }

        private static long SizeOf(JsonValue value) =>
            value.Kind == JsonKind.Missing ? 0 : 1 + (value.Text?.Length ?? 0) + value.Keys.Sum(key => key.Length) + value.Items.Sum(SizeOf);

        private static JsonValue WithFloats(JsonValue value) => value.Kind switch
        {
            JsonKind.Map when value["$float"].Text is string name => name == "NaN" ? double.NaN : name == "Infinity" ? double.PositiveInfinity : double.NegativeInfinity,
            JsonKind.Map => JsonObject.From(value.AsDictionary(WithFloats), field => field),
            JsonKind.Array => JsonArray.From(value.Items, WithFloats),
            _ => value,
        };

        private static IEnumerable<Case> Scripts(string level) => Cases($"client-scripts/{level}.json", "scripts", (file, script) =>
        {
            for (int seed = 0; seed < Seeds; seed++) ScriptPlayer.Play(file, script, script["steps"].Items, seed);
        });

        private static IEnumerable<Case> Cases(string path, string list, Action<JsonValue, JsonValue> test)
        {
            var file = JsonValue.Parse(File.ReadAllBytes(Path.Combine("interop/golden", path)));
            return file[list].Items.Select(entry => new Case(entry["name"].Text ?? entry.ToString(), () => test(file, entry)));
        }
    }
}
