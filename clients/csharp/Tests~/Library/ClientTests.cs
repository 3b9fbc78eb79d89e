// Behavior specific to this client: threading, cancellation, throwing listeners, limits and allocation-free
// idle updates.
using System;
using System.Collections.Generic;
using System.Linq;
using System.Threading;
using System.Threading.Tasks;

namespace Dunlin.Tests
{
    internal static class ClientTests
    {
        public static void Ten_thousand_idle_updates_allocate_nothing()
        {
            var gate = new FakeGate();
            using var client = gate.Connect();
            client.Sync("Table.join", "pond");
            gate.Enter("{'round':1}");
            byte[] heartbeat = Wire.Packet(Wire.Heartbeat);
            gate.Socket.Sent = null;
            int sent = gate.Socket.SentCount;
            Assert.AllocatesNothing(10_000, frame =>
            {
                gate.Now += 16;
                if (frame % 100 == 0) gate.Socket.Deliver(heartbeat);
                client.Update();
            });
            Assert.That(client.State == ClientState.Connected && gate.Socket.SentCount > sent + 100, "the updates sent no heartbeats");
        }

        public static void A_switch_waits_for_the_data_of_the_user_on_the_old_connection()
        {
            var (gate, user) = (new FakeGate(), new TaskCompletionSource<JsonValue>());
            gate.Options.User = _ => gate.Sockets.Count == 0 ? Task.FromResult<JsonValue>(1) : user.Task;
            using var client = Invited(gate, FakeGate.Url);
            gate.Answer("{'may_move':true}");
            gate.Send(Wire.Packet(7, Wire.Bytes("{\"gate\":\"B\"}")));
            gate.Now += 3_000;
            client.Update();
            Assert.Equal(1, gate.Received.Count(seen => seen["route"].IsText("$session.may_move")));
            user.SetResult(2);
            client.Update();
            Assert.Equal(SocketState.Open, gate.Sockets[0].State);
            byte[] permission = Wire.Bytes("{\"may_move\":true}");
            gate.Sockets[0].Deliver(Wire.Response(gate.LastRequest["id"].AsInt64(), permission, 0));
            client.Update();
            Assert.Equal((SocketState.Closed, 2), (gate.Sockets[0].State, gate.Received[^1]["user"].AsInt32()));
        }

        public static void A_client_reconnects_and_resumes_unless_its_options_turn_that_off()
        {
            Assert.Equal((true, true), Observe(_ => { }));
            Assert.Equal((true, false), Observe(options => options.Resume = false));
            Assert.Equal((false, false), Observe(options => options.Reconnect = false));
            Assert.Equal((true, true), Observe(options => (options.Reconnect, options.Resume) = (false, true)));
        }

        public static void A_draining_session_pushes_until_the_next_one_starts()
        {
            const string Admission = "{\"code\":200,\"sys\":{}}";
            var gate = new FakeGate();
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

            Assert.Equal("early new replaced", string.Join(" ", news));
        }

        public static void A_client_over_TCP_never_probes()
        {
            var gate = new FakeGate();
            using var client = Invited(gate, "tcp://gate.test:3250");
            Assert.That(!gate.Received.Any(seen => seen["client"].IsText("request")), "it asked to move");
        }

        /// <summary>A client on the gate A, a second after an invitation to B.</summary>
        private static DunlinClient Invited(FakeGate gate, string url)
        {
            const string Admission = "{'code':200,'sys':{'resume':{'token':'T','gate':'A'}}}";
            var client = gate.Admit(new DunlinClient(url, gate.Options), FakeGate.Quoted(Admission));
            gate.Push("$session.invited", "{'gate':'B','hint':'B.0000002a','tries':8}");
            for (int frame = 0; frame < 65; frame++)
            {
                gate.Now += 16;
                client.Update();
            }
            return client;
        }

        public static void Events_and_continuations_run_on_the_thread_of_the_update()
        {
            var (gate, threads, user) = (new FakeGate(), new List<int>(), new TaskCompletionSource<JsonValue>());
            gate.Options.User = _ => user.Task;
            using var client = new DunlinClient(FakeGate.Url, gate.Options);
            using var cancellation = new CancellationTokenSource();
            void Note() => threads.Add(Environment.CurrentManagedThreadId);
            client.StateChanged += _ => Note();
            client.On("onLine", _ => Note());
            NoteAfter(client.ReadyAsync(), Note);
            client.Update();
            OnOtherThread(() => user.SetResult("token"));
            Assert.Equal(0, gate.Sockets.Count);
            int updater = OnOtherThread(() => gate.Admit(client));
            NoteAfter(client.RequestAsync("Chat.slow", cancellationToken: cancellation.Token), Note);
            NoteAfter(client.RequestAsync("Chat.join"), Note);
            cancellation.Cancel();
            Assert.That(threads.SequenceEqual(new[] { updater, updater }), "the admission was reported on another thread");
            threads.Clear();
            updater = OnOtherThread(() =>
            {
                gate.Answer("1");
                gate.Push("onLine", "{}");
            });
            Assert.That(threads.SequenceEqual(new[] { updater, updater, updater }), $"threads {string.Join(", ", threads)} instead of {updater}");
        }

        public static void The_code_after_a_response_runs_before_the_next_push()
        {
            var (gate, log) = (new FakeGate(), new List<string>());
            using var client = gate.Connect();
            NoteAfter(client.RequestAsync("Chat.join"), () => client.On("onLine", line => log.Add(line.ToString())));
            gate.Send(Wire.Join(Wire.Response(1, Wire.Bytes("0")), Wire.Push("onLine", Wire.Bytes("7"))));
            Assert.Logged("7", log);
        }

        public static void A_cancelled_request_completes_at_once_and_its_late_response_has_no_effect()
        {
            var (gate, log) = (new FakeGate(), new List<string>());
            using var client = gate.Connect();
            using var cancellation = new CancellationTokenSource();
            client.Error += error => log.Add(error.Message);
            var request = client.RequestAsync(new Request("Chat.join"), _ => { log.Add("read"); return 0; }, cancellationToken: cancellation.Token);
            cancellation.Cancel();
            Assert.That(request.IsCanceled, "the request is not cancelled");
            gate.Answer("1");
            Assert.That(client.RequestAsync("Chat.never", cancellationToken: cancellation.Token).IsCanceled, "a cancelled token did not cancel");
            Assert.Equal(("Chat.join", ClientState.Connected), (gate.LastRequest["route"].AsString(), client.State));
            Assert.Logged("", log);
        }

        public static void The_wait_for_a_connection_can_be_cancelled()
        {
            using var client = new DunlinClient(FakeGate.Url, new FakeGate().Options);
            using var cancellation = new CancellationTokenSource();
            var (cancelled, other) = (client.ReadyAsync(cancellation.Token), client.ReadyAsync());
            cancellation.Cancel();
            Assert.Equal((true, false), (cancelled.IsCanceled, other.IsCompleted));
        }

        public static void A_listener_that_throws_stops_neither_other_listeners_nor_the_connection()
        {
            var (gate, log) = (new FakeGate(), new List<string>());
            using var client = new DunlinClient(FakeGate.Url, gate.Options) { Log = error => log.Add($"logged {error.Message}") };
            client.StateChanged += _ => throw new FormatException("state");
            client.StateChanged += change => log.Add($"{change.State}");
            gate.Admit(client);
            Assert.Logged("logged state, Connected", log);
            client.Error += _ => throw new FormatException("error");
            client.Error += error => log.Add($"{error.Kind} {error.InnerException?.Message}");
            client.On("onLine", _ => throw new FormatException("push"));
            client.On("onLine", _ => log.Add("second"));
            client.OnBytes("onLine", _ => throw new FormatException("bytes"));
            gate.Push("onLine", "{}");
            Assert.Logged("logged error, Listener push, second, logged error, Listener bytes", log);
            Assert.Equal(ClientState.Connected, client.State);
        }

        public static void A_listener_may_remove_others_and_close_the_client()
        {
            var (gate, log) = (new FakeGate(), new List<string>());
            var client = gate.Connect();
            IDisposable? second = null;
            client.On("onLine", _ => second?.Dispose());
            second = client.On("onLine", _ => log.Add("removed"));
            client.On("onLine", _ => { client.Update(); client.Dispose(); log.Add("closed"); });
            var request = client.RequestAsync("Chat.join");
            gate.Send(Wire.Join(Wire.Push("onLine", Wire.Bytes("1")), Wire.Push("onLine", Wire.Bytes("2"))));
            Assert.Logged("closed", log);
            Assert.Equal((ErrorKind.Closed, ErrorKind.Closed), (FailureOf(request).Kind, FailureOf(client.ReadyAsync()).Kind));
        }

        public static void A_client_that_is_closed_while_it_gets_its_user_opens_no_socket()
        {
            var (gate, user, token) = (new FakeGate(), new TaskCompletionSource<JsonValue>(), CancellationToken.None);
            gate.Options.User = given => { token = given; return user.Task; };
            var client = new DunlinClient(FakeGate.Url, gate.Options);
            var ready = client.ReadyAsync();
            client.Update();
            client.Dispose();
            user.SetResult("late");
            gate.Now += 60_000;
            client.Update();
            Assert.Equal((0, true, ErrorKind.Closed), (gate.Sockets.Count, token.IsCancellationRequested, FailureOf(ready).Kind));
        }

        public static void Limits_reject_a_call_and_keep_the_connection()
        {
            var (gate, cycle) = (new FakeGate(), new JsonObject());
            (gate.Options.MaxInFlight, cycle["self"]) = (1, cycle);
            using var client = gate.Connect();
            Assert.Equal(ErrorKind.TooLong, FailureOf(client.RequestAsync("Chat.say", new string('x', 1 << 16))).Kind);
            Assert.Equal(ErrorKind.TooLong, Assert.Throws<DunlinException>(() => client.Notify(new string('r', 256))).Kind);
            Assert.Equal(ErrorKind.Invalid, FailureOf(client.RequestAsync("Chat.say", cycle)).Kind);
            var first = client.RequestAsync(new Request("Chat.join"), answer => answer.AsString());
            Assert.Equal(ErrorKind.Overflow, FailureOf(client.RequestAsync("Chat.join")).Kind);
            gate.Answer("5");
            Assert.Equal("malformed response to Chat.join: expected Text, found Number", FailureOf(first).Message);
            gate.Socket.BufferedLength = (1 << 20) + 1;
            Assert.Equal((false, ClientState.Connected), (client.Notify("Chat.say"), client.State));
        }

        public static void The_handshake_sets_the_send_limit_and_the_option_only_lowers_it()
        {
            var cases = new (int? Option, int Named, int Limit)[] { (null, 200_000, 200_000), (1 << 20, 16_384, 16_384), (100, 16_384, 100) };
            foreach (var (option, named, limit) in cases)
            {
                var gate = new FakeGate();
                gate.Options.SendLimit = option;
                string admission = "{\"code\":200,\"sys\":{\"send_limit\":" + named + "}}";
                using var client = gate.Admit(new DunlinClient(FakeGate.Url, gate.Options), admission);

                // The flags, the route and the quotes take seven bytes.
                var tooLong = Assert.Throws<DunlinException>(() => client.Notify("A.b", new string('x', limit - 6)));
                Assert.Equal(ErrorKind.TooLong, tooLong.Kind);
                Assert.Equal(true, client.Notify("A.b", new string('x', limit - 7)));
            }
        }

        public static void A_gate_that_never_acknowledges_cannot_fill_the_memory()
        {
            var (gate, body) = (new FakeGate(), new byte[60_000]);
            using var client = gate.Connect();
            gate.Socket.Sent = null;
            int accepted = Enumerable.Range(0, 1_000).Count(_ => client.NotifyBytes("Chat.say", body));
            Assert.That(accepted is > 100 and < 200, $"{accepted} notifications were accepted");
        }

        public static void After_a_pause_the_socket_gets_time_before_a_timeout()
        {
            var gate = new FakeGate();
            using var client = gate.Connect();
            var request = client.RequestAsync("Chat.join");
            gate.Now += 60_000;
            client.Update();
            gate.Answer("1");
            gate.Now += 100;
            client.Update();
            Assert.Equal((TaskStatus.RanToCompletion, ClientState.Connected), (request.Status, client.State));
        }

        public static void A_ping_measures_the_round_trip()
        {
            var gate = new FakeGate();
            using var client = gate.Connect();
            gate.Send(Wire.Packet(Wire.Heartbeat));
            var ping = client.PingAsync();
            gate.Now += 42;
            gate.Send(Wire.Packet(Wire.Heartbeat));
            Assert.That(ping.IsCompleted, "the ping has no answer");
            Assert.Equal(42, ping.Result.TotalMilliseconds);
        }

        public static void Addresses_are_checked_and_get_the_sticky_parameter()
        {
            foreach (string url in new[] { "gate.test", "ftp://gate.test/", "tcp://gate.test" }) Assert.Throws<ArgumentException>(() => new DunlinClient(url).Dispose());
            Uri? address = null;
            var options = new ClientOptions { StickyParameter = "client", OpenSocket = given => { address = given; return new FakeSocket(); } };
            using var client = new DunlinClient("https://gate.test/play?v=2#top", options);
            client.Update();
            Assert.Equal("wss://gate.test/play?v=2&client=", address?.AbsoluteUri[..^16]);
        }

        public static void A_serializer_converts_requests_notifications_and_pushes()
        {
            var (gate, log) = (new FakeGate(), new List<string>());
            using var client = gate.Connect();
            var typed = new SerializingClient(client, new VersionSerializer());
            typed.On<Version>("onVersion", version => log.Add($"{version.Minor}"));
            typed.Notify("App.set", new Version(1, 2));
            Assert.Json("\"1.2\"", gate.Received[^1]["body"]);
            var answer = typed.RequestAsync<Version>("App.next", new Version(1, 2));
            gate.Answer("'1.3'");
            gate.Push("onVersion", "'1.4'");
            Assert.Equal(new Version(1, 3), answer.IsCompleted ? answer.Result : null);
            Assert.Logged("4", log);
        }

        public static void Damaged_packets_never_throw_from_an_update()
        {
            var random = new Random(7);
            byte[][] samples =
            {
                Wire.Packet(Wire.Kick, Wire.Bytes("{\"reason\":\"x\",\"away_ms\":50,\"resume\":true}")),
                Wire.Response(1, Wire.Bytes("{\"code\":409,\"details\":{\"reason\":\"full\"}}"), Wire.ErrorFlag),
                Wire.Response(1, Wire.Hex("789cab564a54b232ac0500082a0209"), Wire.CompressedFlag),
                Wire.Push("$room.lost", Wire.Bytes("{\"service\":\"Table\",\"room\":\"pond\"}")),
                Wire.Packet(Wire.Ack, Wire.UInt(1)),
            };
            for (int round = 0; round < 3_000; round++)
            {
                var (gate, errors) = (new FakeGate(), new List<string>());
                using var client = gate.Connect();
                client.Log = error => errors.Add(error.ToString());
                client.Stay("Table.join", "pond");
                byte[] packet = samples[round % samples.Length].ToArray();
                packet[random.Next(packet.Length)] = (byte)random.Next(256);
                gate.Send(packet);
                Assert.Logged("", errors);
            }
        }

        private static DunlinException FailureOf(Task task) =>
            task.Exception?.InnerException as DunlinException ?? throw new AssertionException($"the task is {task.Status}");

        private static async void NoteAfter(Task task, Action note)
        {
            try
            {
                await task;
            }
            catch (OperationCanceledException)
            {
                // Its continuation counts like any other.
            }
            note();
        }

        private static int OnOtherThread(Action action)
        {
            var thread = new Thread(() => action());
            int id = thread.ManagedThreadId;
            thread.Start();
            thread.Join();
            return id;
        }

        private sealed class VersionSerializer : ISerializer
        {
            public byte[] Serialize(object? value) => Wire.Bytes($"\"{value}\"");

            public T Deserialize<T>(ReadOnlySpan<byte> body) => (T)(object)Version.Parse(JsonValue.Parse(body).AsString());
        }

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
