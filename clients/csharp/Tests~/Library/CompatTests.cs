// What each release's defaults turn on. UserTests covers the changes of user.
using System;
using System.Collections.Generic;
using System.Linq;

namespace Dunlin.Tests
{
    internal static class CompatTests
    {
        public static IEnumerable<Case> Any_defaults_reconnect_and_resume() =>
            from defaults in Releases.AllDefaults
            select new Case(defaults ?? "none", () =>
            {
                bool isOn = Releases.IsAtLeast(defaults, "0.1.4");
                Assert.Equal((isOn, isOn), Observe(options => options.Defaults = defaults));
                Assert.Equal((true, isOn), Observe(options => (options.Defaults, options.Reconnect) = (defaults, true)));
            });

        public static IEnumerable<Case> A_draining_session_pushes_until_the_next_one_starts_or_longer() =>
            from defaults in Releases.AllDefaults
            select new Case(defaults ?? "none", () =>
            {
                const string Admission = "{\"code\":200,\"sys\":{}}";
                var gate = new FakeGate();
                gate.Options.Defaults = defaults;
                gate.Options.Reconnect = true;
                using var client = gate.Admit(new DunlinClient(FakeGate.Url, gate.Options), Admission);
                var news = new List<string>();
                client.On("onNews", push => news.Add(push.Text!));
                client.Gap += reason => news.Add(reason!);
                var draining = gate.Socket;
                void PushFromDraining(string text)
                {
                    draining.Deliver(Wire.Push("onNews", Wire.Bytes($"\"{text}\"")));
                    client.Update();
                }

                _ = client.RequestAsync("Shop.buy", "slow");
                long id = (long)gate.LastRequest["id"].NumberOr(0);
                gate.Send(Wire.Packet(Wire.Kick, Wire.Bytes("{\"away_ms\":0}")));
                PushFromDraining("early");

                _ = client.CheckAsync();
                gate.Admit(client, Admission);
                PushFromDraining("late");
                gate.Push("onNews", "'new'");
                draining.Deliver(Wire.Response(id, Wire.Bytes("null")));
                client.Update();

                bool isMuted = Releases.IsAtLeast(defaults, "0.1.6");
                Assert.Equal(isMuted ? "early new replaced" : "early late new", string.Join(" ", news));
            });

        public static void The_newest_defaults_and_a_made_up_next_release_leave_no_old_behavior()
        {
            // As text, it sorts before the real ones.
            const string Next = "0.1.100";
            Assert.Logged("", NamesOn(new Legacy(ClientOptions.NewestDefaults, Compat.Releases)));
            Assert.Logged("", NamesOn(new Legacy(Next, Compat.Releases.Append(Next).ToArray())));
            Assert.Equal(typeof(Legacy).GetProperties().Length, NamesOn(new Legacy(null, Compat.Releases)).Count);
        }

        private static List<string> NamesOn(Legacy legacy) => typeof(Legacy).GetProperties()
            .Where(property => property.GetValue(legacy) is true)
            .Select(property => property.Name)
            .ToList();

        /// <summary>Returns which options are in effect, judging by what the client does.</summary>
        private static (bool Reconnects, bool Resumes) Observe(Action<ClientOptions> configure)
        {
            var gate = new FakeGate();
            configure(gate.Options);
            using var client = gate.Admit(new DunlinClient(FakeGate.Url, gate.Options), "{\"code\":200,\"sys\":{}}");
            var caps = gate.Received.First(seen => seen["client"].IsText("handshake"))["sys"]["caps"];

            gate.Socket.State = SocketState.Closed;
            client.Update();
            return (client.State != ClientState.Closed, caps.Items.Any(cap => cap.IsText("resume/1")));
        }
    }
}
