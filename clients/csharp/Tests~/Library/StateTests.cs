// The tree of synchronized state: its events, the identity of its nodes, and patches without garbage.
using System;
using System.Collections.Generic;
using System.Linq;

namespace Dunlin.Tests
{
    internal static class StateTests
    {
        public static void A_thousand_patches_of_numbers_allocate_nothing()
        {
            var (gate, room, _) = Join();
            gate.Enter("{'units':{'7':{'hp':0,'x':0.5,'y':0.5}},'at':[0,0],'wind':{'x':0}}");
            double sum = 0;
            var (units, changes) = (room.Value.Field("units").Entries(), 0);
            units.Changed += (_, unit) => sum += unit["x"].AsDouble();
            room.Updated += () => changes++;
            // Add, f32 and f64 in nested edits, and a list and an object that are set as a whole. The gate's
            // acknowledgments follow.
            byte[][] pushes = Enumerable.Range(1, 2_000).Select(step => Wire.Join(
                gate.Patch(
                    Wire.Text("units"), Wire.Hex("09 09 06 02 04"), BitConverter.GetBytes(step * 0.25f), Wire.Byte(0x0d), BitConverter.GetBytes(step * 0.1),
                    Wire.SetParts(new JsonObject { ["at"] = new JsonArray(step, -step), ["wind"] = new JsonObject { ["x"] = step } })),
                step % 100 == 0 ? Wire.Packet(Wire.Ack, Wire.UInt(step / 10)) : Array.Empty<byte>())).ToArray();
            gate.Socket.Sent = null;
            int sent = gate.Socket.SentCount;
            Assert.AllocatesNothing(1_000, step =>
            {
                gate.Now += 50;
                gate.Send(pushes[step]);
                foreach (var (_, unit) in units) sum += unit["hp"].AsInt32();
            });
            Assert.Json(FakeGate.Quoted("{'units':{'7':{'hp':2000,'x':500,'y':200}},'at':[2000,-2000],'wind':{'x':2000}}"), room.Value);
            Assert.Equal((2_000, 2_001_000 * 1.25), (changes, sum));
            Assert.That(gate.Socket.SentCount > sent + 200, "the client sent no acknowledgements");
        }

        public static void A_request_waits_for_a_live_handle_is_retried_outside_the_room_and_ends_with_the_client()
        {
            var gate = new FakeGate();
            var client = gate.Connect();
            var room = client.Sync("Table.join", "pond");
            var played = room.WhenLiveAsync(() => client.RequestAsync("Table.play"));
            gate.Enter("{'round':1}");
            gate.Answer("{'code':409,'details':{'reason':'not_in_room'}}", isError: true);
            gate.Now += 200;
            gate.Snapshot("{'round':1}");
            gate.Answer("7");
            Assert.That(played.IsCompletedSuccessfully, "the request was not retried");
            Assert.Json("7", played.Result);
            gate.Snapshot("{'round':1,'$failed':['$tick']}");
            played = room.WhenLiveAsync(() => client.RequestAsync("Table.play"));
            client.Dispose();
            Assert.That(played.Exception?.InnerException is DunlinException { Kind: ErrorKind.NotConnected }, "the request still waits");
            Assert.Equal(2, gate.Received.Count(static seen => seen["route"].IsText("Table.play")));
        }

        public static void Waiting_rejected_and_new_requests_are_sent_in_their_order()
        {
            var gate = new FakeGate();
            var client = gate.Connect();
            var room = client.Sync("Table.join", "pond");
            gate.Enter("{'round':1}");
            var sent = new List<int>();
            void Play(int card) => room.WhenLiveAsync(() =>
            {
                sent.Add(card);
                return client.RequestAsync("Table.play");
            });

            Play(1);
            gate.Answer("{'code':409,'details':{'reason':'not_in_room'}}", isError: true);
            gate.Now += 70;
            Play(2);
            gate.Now += 70;
            Play(3);
            gate.Now += 60;
            gate.Snapshot("{'round':1}");
            Play(4);

            Assert.Equal("1 1 2 3 4", string.Join(" ", sent));
        }

        public static void Listeners_from_before_the_snapshot_get_only_real_differences()
        {
            var (gate, room, log) = Join();
            Follow(room.Value.Field("sea").Field("ships").Entries(), log);
            room.Updated += () => log.Add("updated");
            gate.Enter("{'sea':{'ships':{'a':{'x':1},'b':{'x':2}}},'round':1}");
            Assert.Logged("+a{'x':1}, +b{'x':2}, updated", log);
            gate.Snapshot("{'round':1.0,'sea':{'ships':{'b':{'x':2},'a':{'x':1}}}}");
            Assert.Logged("", log);
            gate.Snapshot("{'sea':{'ships':{'c':{'x':3},'a':{'x':5}}},'round':1}");
            Assert.Logged("-b{'x':2}, +c{'x':3}, ~a{'x':5}, updated", log);
            gate.Snapshot("{'sea':null,'round':1}");
            Assert.Logged("-c{'x':3}, -a{'x':5}, updated", log);
            gate.Snapshot("{'sea':{'ships':{'a':{'x':5}}},'round':1}");
            Assert.Logged("+a{'x':5}, updated", log);
        }

        public static void A_new_listener_gets_the_existing_entries_and_a_removed_one_nothing()
        {
            var (gate, room, log) = Join();
            void Early(string key, StateNode _) => log.Add($"early {key}");
            void Late(string key, StateNode _) => log.Add($"late {key}");
            room.Value.Field("ships").Entries().Added += Early;
            room.Value.Field("boats").Entries().Added += Early;
            room.Value.Field("boats").Entries().Added -= Early;
            gate.Enter("{'ships':{'a':1},'boats':{'z':1}}");
            room.Value.Field("ships").Entries().Added += Late;
            room.Value.Field("ships").Entries().Added -= Early;
            gate.Snapshot("{'ships':{'a':1,'b':2}}");
            Assert.Logged("early a, late a, late b", log);
        }

        public static void Events_and_views_of_a_list_by_key_follow_their_items()
        {
            var (gate, room, log) = Join();
            var hand = room.Value.Field("hand").Elements().ByKey(card => card["id"].AsInt32());
            Follow(hand, log);
            gate.Enter("{'hand':[{'id':1},{'id':2,'m':[0]},{'id':3}]}");
            Assert.Logged("+1{'id':1}, +2{'id':2,'m':[0]}, +3{'id':3}", log);
            var (first, second) = (hand["1"], hand["2"]);
            gate.Snapshot("{'hand':[{'id':2,'m':[0]},{'id':3}]}");
            Assert.Logged("-1{'id':1}", log);
            gate.Snapshot("{'hand':[{'id':4},{'id':3},{'id':2,'m':[1]}]}");
            Assert.Logged("+4{'id':4}, ~2{'id':2,'m':[1]}", log);
            Assert.Equal((false, 1, 1, "4,3,2"), (first.Exists, first["id"].AsInt32(), second["m"][0].AsInt32(), string.Join(",", hand.Keys)));
        }

        public static void The_listeners_of_an_entry_end_with_it()
        {
            var (gate, room, log) = Join();
            room.Value.Field("ships").Entries().Added += (key, ship) => ship.Field("x").Changed += () => log.Add($"{key} {ship.Exists} {ship["x"]}");
            gate.Enter("{'ships':{'a':{'x':1,'y':1}}}");
            gate.Snapshot("{'ships':{'a':{'x':1,'y':2}}}");
            gate.Snapshot("{'ships':{'a':{'x':2,'y':2}}}");
            gate.Snapshot("{'ships':{}}");
            Assert.Logged("a True 2, a False 2", log);
            Assert.Equal(1, room.Value.Watchers.Count);
        }

        public static void The_events_of_a_list_are_about_positions()
        {
            var (gate, room, log) = Join();
            var cards = room.Value.Field("cards").Elements();
            cards.Added += (index, card) => log.Add($"+{index}:{card}");
            cards.Changed += (index, card) => log.Add($"~{index}:{card}");
            cards.Removed += (index, card) => log.Add($"-{index}:{card}");
            gate.Enter("{'cards':[1,1,3]}");
            Assert.Logged("+0:1, +1:1, +2:3", log);
            gate.Send(gate.Patch(Wire.Text("cards"), Wire.Hex("09 0a")));
            Assert.Logged("-2:3, ~1:3", log);
            Assert.Equal("1 3", string.Join(" ", cards));
        }

        public static void A_listener_that_throws_or_disposes_leaves_a_complete_value()
        {
            var (gate, room, log) = Join();
            var ships = room.Value.Field("ships").Entries();
            ships.Added += (key, _) => throw new FormatException(key);
            ships.Added += (key, _) => { log.Add($"{key} of {ships.Count}"); room.Dispose(); };
            gate.Enter("{'ships':{'a':1,'b':2}}");
            Assert.Logged("error a, error b, a of 2", log);
            Assert.Equal((EndReasons.Left, 2), (room.Status.Reason, ships["b"].AsInt32()));
        }

        public static void Only_the_last_handle_of_a_room_leaves_it()
        {
            var (gate, log) = (new FakeGate(), new List<string>());
            using var client = gate.Connect();
            var handles = new[] { "first", "second" }.Select(name => client.Sync("Table.join", "pond", new() { Leave = () => log.Add(name) })).ToList();
            handles.ForEach(handle => handle.Dispose());
            Assert.Logged("second", log);
        }

        public static void Events_rebuild_the_value_over_random_snapshots()
        {
            var ((gate, room, _), random, copy) = (Join(), new Random(3), new Dictionary<string, string>());
            var entries = room.Value.Field("all").Entries();
            entries.Added += (key, entry) => copy.Add(key, entry.ToString());
            entries.Removed += (key, _) => Assert.That(copy.Remove(key), "an unknown key was removed");
            entries.Changed += (key, entry) => copy[key] = JsonValue.Parse(copy[key]).DeepEquals(entry) ? "\"needless event\"" : entry.ToString();
            gate.Enter("{}");
            for (int round = 0; round < 2_000; round++)
            {
                var all = RandomObject(random, 12, 2);
                gate.Snapshot(new JsonObject { ["all"] = all }.ToString());
                Assert.Equal(all.ToString(), entries.Node.Current.ToString());
                Assert.Json(all.ToString(), JsonObject.From(copy, JsonValue.Parse));
            }
        }

        public static void A_damaged_push_is_applied_whole_or_not_at_all()
        {
            var random = new Random(5);
            byte[] snapshot = Wire.Hex("a1b2c3d4e80700055461626c6504706f6e640373656108080114736869707308021e0802047803140479040000803f26080205032809040000803f");
            byte[] patch = Wire.Hex("a1b2c3d49a083203736561 09 09 02 03 1e 0702 0302 060161 09 0606 0c0000c03f");
            int refused = 0;
            for (int round = 0; round < 5_000; round++)
            {
                var replica = new Replica(new Scheduler(new ClientOptions(), _ => { }));
                replica.TryApply(snapshot, out _);
                var (before, damaged) = (replica.Root.ToString(), patch.ToArray());
                damaged[random.Next(11, damaged.Length)] = (byte)random.Next(40);
                try
                {
                    replica.TryApply(damaged, out _);
                }
                catch (FormatException)
                {
                    refused++;
                    Assert.Equal(before, replica.Root.ToString());
                }
            }
            Assert.That(refused is > 500 and < 4_500, $"{refused} pushes were refused");
        }

        public static void A_value_cannot_grow_beyond_the_limit()
        {
            var (gate, room, _) = Join();
            gate.Enter("{'text':''}");
            for (int round = 0; round < 17; round++) gate.Send(gate.Patch(Wire.Text("text"), Wire.Byte(0x0f), Wire.Text(new string('x', 500_000))));
            Assert.Equal((8_000_000, ErrorKind.Protocol), (room.Value["text"].AsString().Length, room.Status.Error?.Kind));
        }

        private static JsonObject RandomObject(Random random, int keys, int depth) => JsonObject.From(
            Enumerable.Range(0, keys).OrderBy(_ => random.Next()).Where(_ => random.Next(5) > 0).Select(key => KeyValuePair.Create($"k{key}", key)),
            _ => random.Next(depth > 0 ? 4 : 2) switch
            {
                0 => JsonValue.Null,
                1 => random.Next(2),
                2 => JsonArray.From(Enumerable.Range(0, random.Next(3)), _ => random.Next(2)),
                _ => RandomObject(random, 2, depth - 1),
            });

        private static (FakeGate, Synced, List<string>) Join()
        {
            var (gate, log) = (new FakeGate(), new List<string>());
            var client = gate.Connect();
            client.Log = error => log.Add($"error {error.Message}");
            return (gate, client.Sync("Table.join", "pond"), log);
        }

        private static void Follow(StateMap<StateNode> entries, List<string> log)
        {
            Action<string, StateNode> Note(char sign) => (key, entry) => log.Add($"{sign}{key}{entry}".Replace('"', '\''));
            entries.Added += Note('+');
            entries.Changed += Note('~');
            entries.Removed += Note('-');
        }
    }
}
