// Tests generated types without a server, using interop/typed and odd-api.json, whose names cause every
// possible collision.
using System;
using System.Collections.Generic;
using System.Linq;
using System.Reflection;
using Typed;
using Odd = @namespace.Odd;

namespace Dunlin.Tests
{
    internal static class TypesTests
    {
        public static void Unknown_fields_enum_values_and_alternatives_do_not_fail()
        {
            Assert.Equal("ann", Line.FromJson(Json("{'from':'ann','text':'','later':[1]}")).From);
            Assert.Equal(Suit.Unknown, SuitJson.FromJson("diamonds"));
            Assert.That(Move.FromJson(Json("{'Fold':1}")) is Move.Unknown { Json: { Count: 1 } }, "a new alternative is not unknown");
            Assert.That(Move.FromJson(Json("{'Play':{'suit':'stars','rank':3}}")) is Move.Play { Suit: Suit.Unknown, Rank: 3 }, "a new value hides its alternative");
        }

        public static void A_missing_or_mistyped_field_is_an_error()
        {
            Assert.Throws<FormatException>(() => Line.FromJson(Json("{'from':'ann'}")));
            Assert.Throws<FormatException>(() => Stamp.FromJson(Json("{'second':-1}")));
        }

        public static IEnumerable<Case> An_alternative_is_recognized_and_written_again() => new[]
        {
            "True true", "_15 1.5", "MixedCase 'mixed'", "ValueCase {'Value':1}", "Pair {'Pair':{'pair':1,'mixed':'m','value':'v'}}", "Word {'Word':'a-b'}",
            "Again {'Again':{'Again':true}}", "List [1,'a']", "ListCase ['a']", "ListCase_ [1,2]", "Object {'a':1,'b':''}", "ObjectCase {'a':'','b':''}",
            "Words 'a_b'", "ObjectCase_ {'z':1}", "Unknown 7",
        }.Select(line => line.Split(' ')).Select(test => new Case(test[0], () =>
        {
            var value = Odd.Mixed.FromJson(Json(test[1]));
            Assert.Equal(test[0], value.GetType().Name);
            Assert.Json(FakeGate.Quoted(test[1]), value.ToJson());
        }));

        public static void Nested_optional_and_open_types_are_written_again()
        {
            const string Deep = "{'grid':[null,['a',null]],'pair':[null,{'kind':'cat','lives':9},['a','b']],'wide':[1,2,3,4,5,6,7,8,9],'maps':{'a':{'b':null,'c':''}},"
                + "'inline':{'mode':'off'},'any':null,'tiny':-128,'half':65535,'flag':true}";
            const string Open = "{'others':'o','version':2,'x':1}";
            Assert.Json(FakeGate.Quoted(Deep), JsonValue.Parse(Odd.Deep.FromJson(Json(Deep)).ToString()));
            Assert.Json(FakeGate.Quoted(Open), Odd.Open.FromJson(Json(Open)).ToJson());
            Assert.Equal("{}", new Odd.Deep().ToString());
        }

        public static void A_128_bit_integer_is_exact_or_fails()
        {
            Assert.Equal("{\"vast\":18446744073709551615}", Odd.Deep.FromJson(Json("{'vast':18446744073709551615}")).ToString());
            Assert.Throws<FormatException>(() => Odd.Deep.FromJson(Json("{'vast':18446744073709551617}")));
        }

        public static void A_view_reads_as_empty_before_the_snapshot_and_follows_it_afterwards()
        {
            var gate = new FakeGate();
            using var client = gate.Admit(new Odd.OddClient_(FakeGate.Url, gate.Options));
            var room = client.Room.SyncJoin_("pond");
            var (next, deep) = (room.Maybe.Next, room.Deep);
            Assert.Equal(("", 0, false, true, 0), (room.StatusPart, room.ValuePart, next.Exists, room.TimePart == null && deep.Pair == null, deep.Grid.Count));
            gate.Enter("{'status':'s','value':3,'time':4,'Maybe':{'next':{'next':null}},'Deep':{'pair':[1,{'kind':'cat','lives':9},null]},'Pet':{'kind':'dog','name':'Rex'}}", "Room");
            Assert.Equal(("s", 3, 4, true, false), (room.StatusPart, room.ValuePart, room.TimePart, next.Exists, next.Next.Exists));
            Assert.Equal((9, "Rex"), (deep.Pair?.Item2.Copy().Lives, (room.Pet as Odd.Pet.Dog)?.Value.Name));
            Assert.Json("{\"room\":\"pond\"}", gate.LastRequest["body"]);
        }

        public static void Patches_of_numbers_allocate_nothing_with_generated_views()
        {
            var gate = new FakeGate();
            using var client = gate.Admit(new TypedServerClient(FakeGate.Url, gate.Options));
            var table = client.Table.SyncJoin(new TableJoin { TableKey = "pond", Name = "ann" });
            double sum = 0;
            table.Players.Changed += (_, player) => sum += player.At[0] + player.Points + table.Round + table.Players["a"].Name.Length;
            gate.Enter("{'players':{'a':{'name':'ann','points':0,'at':[0.5,0.5],'last':null}},'round':1}", answer: "'a'");
            byte[][] pushes = Enumerable.Range(1, 2_000).Select(step => Wire.Join(
                gate.Patch(Wire.Text("players"), Wire.Hex("09 09 16 02 09 0c"), BitConverter.GetBytes(step * 1f)),
                step % 100 == 0 ? Wire.Packet(Wire.Ack, Wire.UInt(step / 10)) : Array.Empty<byte>())).ToArray();
            gate.Socket.Sent = null;
            Assert.AllocatesNothing(1_000, step =>
            {
                gate.Now += 50;
                gate.Send(pushes[step]);
            });
            Assert.Equal((2 * 2_001_000) + (4 * 2_000), sum);
        }

        public static void An_event_can_be_removed_and_a_malformed_one_is_reported()
        {
            var (gate, log) = (new FakeGate(), new List<string>());
            using var client = gate.Admit(new TypedServerClient(FakeGate.Url, gate.Options));
            void Note(Line line) => log.Add(line.Text);
            client.Error += error => log.Add(error.Message);
            client.OnLine += Note;
            gate.Push("onLine", "{'from':'a','text':'one'}");
            gate.Push("onLine", "{'from':'a'}");
            client.OnLine -= Note;
            gate.Push("onLine", "{'from':'a','text':'two'}");
            Assert.Logged("one, malformed event onLine: missing field \"text\"", log);
            Assert.Equal(8, gate.Received[0]["sys"]["api"].AsString().Length);
        }

        public static void The_generator_knows_all_members_of_the_base_classes()
        {
            string source = System.IO.File.ReadAllText("crates/dunlin-gen/src/csharp/client.rs");
            foreach (var (list, type) in new[] { ("OF_CLIENT", typeof(DunlinClient)), ("OF_SYNCED", typeof(Synced)), ("OF_CHANNEL", typeof(Channel)) })
            {
                string[] reserved = source.Split($"const {list}")[1].Split('"')[1].Split(new[] { ' ', '\\', '\n' }, StringSplitOptions.RemoveEmptyEntries);
                var members = type.GetMembers(BindingFlags.Public | BindingFlags.NonPublic | BindingFlags.Instance | BindingFlags.Static).Where(IsInherited);
                Assert.Equal(string.Join(" ", members.Select(member => member.Name).Distinct().OrderBy(name => name, StringComparer.Ordinal)), string.Join(" ", reserved));
            }
        }

        private static bool IsInherited(MemberInfo member) => member.DeclaringType != typeof(object) && member switch
        {
            MethodInfo method => !method.IsSpecialName && IsVisible(method),
            PropertyInfo property => IsVisible(property.GetMethod!),
            EventInfo @event => IsVisible(@event.AddMethod!),
            _ => member is FieldInfo { IsPublic: true },
        };

        private static bool IsVisible(MethodInfo method) => method.IsPublic || method.IsFamily || method.IsFamilyOrAssembly;

        private static JsonValue Json(string json) => JsonValue.Parse(FakeGate.Quoted(json));
    }
}
