// Channel behavior that the scripts don't cover: info errors, per-event listeners, bytes and names.
using System;
using System.Collections.Generic;
using System.Linq;

namespace Dunlin.Tests
{
    internal static class ChannelTests
    {
        private const string Subscribed = "{'position':'1-10','items':[]}";

        public static void The_info_is_sent_after_each_subscription_unless_it_was_rejected()
        {
            var (gate, log) = (new FakeGate(), new List<string>());
            using var client = gate.Connect();
            client.Error += error => log.Add(error.CodeText);
            var channel = client.Subscribe("chat:pond");
            channel.SetInfo("first");
            gate.Answer(Subscribed);
            gate.Answer("{}");
            channel.SetInfo("too long");
            gate.Answer("{'code':413}", isError: true);
            gate.Push("$room.lost", "{'service':'$channel:chat','room':'pond'}");
            gate.Answer(Subscribed);
            var infos = gate.Received.Where(seen => seen["route"].IsText("$channel:chat.set_info"));
            Assert.Logged("first, too long, first", infos.Select(seen => seen["body"]["info"].AsString()).ToList());
            Assert.Logged("413", log);
        }

        public static void An_item_of_a_client_never_reaches_the_listeners_for_the_application()
        {
            var (gate, log) = (new FakeGate(), new List<string>());
            using var client = gate.Connect();
            var channel = client.Subscribe("chat:pond");
            channel.On("onLine", item => log.Add($"application {Wire.ToHex(item.Bytes.Span)}"));
            channel.OnClient("onLine", item => log.Add($"{item.From} {item.Body} {item.Bytes.Length}"));
            gate.Answer(Subscribed);
            gate.Push("$channel.item", "{'channel':'chat:pond','position':'2-20','event':'onLine','body':7,'from':'eve'}");
            gate.Push("$channel.item", "{'channel':'chat:pond','position':'3-30','event':'onOther','body':8}");
            gate.Push("$channel.item", "{'channel':'chat:pond','position':'4-40','event':'onLine','body_base64':'AP8='}");
            Assert.Logged("eve 7 0, application 00ff", log);
        }

        public static void A_body_that_cannot_be_parsed_becomes_the_notice_of_an_oversized_item()
        {
            var (gate, log) = (new FakeGate(), new List<string>());
            using var client = gate.Connect();
            client.Subscribe("chat:pond").On(ChannelItem.TooLarge, item => log.Add($"{item.Body["event"].AsString()} {item.Body["length"]}"));
            gate.Answer(Subscribed);
            string deep = new string('[', 8_000) + "'},'" + new string(']', 8_000);
            gate.Push("$channel.item", "{'channel':'chat:pond','position':'2-20','body':" + deep + ",'event':'onDeep'}");
            gate.Push("$channel.item", "{'channel':'chat:pond','position':'3-30','event':'onHuge','body':1e999}");
            Assert.Logged("onDeep 16004, onHuge 5", log);
        }

        public static void A_name_needs_a_namespace_and_a_key()
        {
            using var client = new FakeGate().Connect();
            foreach (string name in new[] { "pond", ":pond", "chat:", "a.b:pond" }) Assert.Throws<ArgumentException>(() => client.Subscribe(name));
            Assert.Equal("chat:a:b", client.Subscribe("chat:a:b").Name);
        }

        public static void Handles_of_a_closed_client_have_ended()
        {
            var client = new FakeGate().Connect();
            client.Dispose();
            var channel = client.Subscribe("chat:pond");
            var handles = new Membership[] { channel, channel.Presence(), client.Sync("Table.join") };
            Assert.That(handles.All(handle => handle.Status.Reason == EndReasons.Disconnected), "a handle has not ended");
            Assert.That(channel.SendAsync("onLine").Exception?.InnerException is DunlinException { Kind: ErrorKind.Closed }, "the item was not refused");
        }
    }
}
