// The generated client of interop/typed against that server, over each kind of socket.
using System;
using System.Collections.Generic;
using System.IO;
using System.Linq;
using System.Threading.Tasks;
using Typed;

namespace Dunlin.Tests
{
    internal static class ServerTests
    {
        public static IEnumerable<Case> Calls_pushes_and_long_bodies_work_over() => Sockets((frames, connect) =>
        {
            var (client, weather) = (connect(), new List<string>());
            client.StateEvent += weather.Add;
            Assert.That(client.Values.Forecast(), "the notification was refused");
            string text = string.Concat(Enumerable.Range(0, 7_000).Select(number => $"é{number}"));
            Assert.Equal(text, frames.Await(client.Values.UntypedAsync(new JsonObject { ["text"] = text }))["text"].AsString());
            Assert.Equal("00ff", Wire.ToHex(frames.Await(client.RequestBytesAsync("Values.raw", Wire.Hex("00ff")))));
            Assert.Equal(404, frames.Failure(client.RequestAsync("Values.none")).Code);
            Assert.That(frames.Await(client.CheckAsync(frames.Deadline)), "the check failed");
            frames.Until(() => weather.Contains("rain"), "the push");
        });

        /// <summary>Without a clean close, the session would keep its seat for an hour.</summary>
        public static IEnumerable<Case> Closing_ends_the_session_at_once_over() => Sockets((frames, connect) =>
        {
            var (leaving, key) = (connect(), NewKey());
            var table = connect().Table.SyncJoin(new TableJoin { TableKey = key, Name = "ann" });
            leaving.Table.StayJoin(new TableJoin { TableKey = key, Name = "bob" });
            frames.Until(() => table.Players.Count == 2, "both players");
            leaving.Dispose();
            frames.Until(() => table.Players.Count == 1, "the end of the session");
        });

        public static IEnumerable<Case> An_unknown_certificate_is_refused_over() => new[] { "wss", "tls" }.Select(scheme => new Case(scheme, () =>
        {
            using var frames = new Frames();
            var options = new ClientOptions { Reconnect = false, ConnectTimeout = frames.Deadline };
            var error = frames.Failure(frames.Add(new DunlinClient($"{scheme}://{Frames.Setting("DUNLIN_TLS")}", options)).ReadyAsync());
            Assert.That(error is { Kind: ErrorKind.Unreachable, InnerException: System.Security.Authentication.AuthenticationException }, error.ToString());
        }));

        public static void Members_see_their_own_state_and_typed_errors()
        {
            using var frames = new Frames();
            var (ann, bob, key, log) = (Connect(frames), Connect(frames), NewKey(), new List<string>());
            var table = ann.Table.SyncJoin(new TableJoin { TableKey = key, Name = "ann" });
            table.Players.Added += (_, player) => log.Add($"+{player.Name}");
            table.Players.Changed += (_, player) => log.Add($"{player.Name} {player.Points} {player.Last}");
            frames.Until(() => table.IsLive, "the snapshot");
            var taken = frames.Failure(bob.Table.JoinAsync(new TableJoin { TableKey = key, Name = "ann" }));
            Assert.Equal((TableJoinError.NameTaken, "ann"), (taken.Code, TableJoinError.NameTakenDetails(taken)));
            var other = bob.Table.SyncJoin(new TableJoin { TableKey = key, Name = "bob" });
            frames.Until(() => other.IsLive && table.Players.Count == 2, "the second player");
            Assert.Equal(1u, frames.Await(bob.Table.PlayAsync(new Move.Bid(7))));
            frames.Until(() => table.Round == 1, "the patch");
            Assert.Logged("+ann, +bob, bob 1 {\"Bid\":7}", log);
            Assert.Equal("Hearts, Spades Clubs", string.Join(", ", new[] { table, other }.Select(one => string.Join(" ", one.Hand)).OrderBy(hand => hand.Length)));
            var full = frames.Failure(Connect(frames).Table.JoinAsync(new TableJoin { TableKey = key, Name = "eve" }));
            Assert.Equal((TableJoinError.Full, 2L, 2), (full.Code, TableJoinError.FullDetails(full).Seats, table.Opaque.AsInt32()));
        }

        public static void A_session_follows_many_rooms()
        {
            using var frames = new Frames();
            var client = Connect(frames);
            string[] keys = { frames.Await(client.Board.CreateAsync()), frames.Await(client.Board.CreateAsync()) };
            var boards = keys.Select(key => client.Board.SyncJoin(new BoardJoin { Board = key })).ToList();
            frames.Await(client.Board.JoinAsync(new BoardJoin { Board = keys[1] }));
            frames.Until(() => boards[0].Visits == 1 && boards[1].Visits == 2, "both boards");
        }

        public static void A_channel_has_items_presence_history_and_recovers_from_a_position()
        {
            using var frames = new Frames();
            var (client, user, log) = (Connect(frames), NewKey(), new List<string>());
            frames.Await(client.News.LogInAsync(user));
            var news = client.SubscribeNews("all");
            news.OnLine += line => log.Add(line.Text);
            frames.Until(() => news.Members[user].Name == "guest", "presence");
            string first = frames.Await(client.News.AnnounceAsync("one"));
            frames.Await(client.News.AnnounceAsync("two"));
            frames.Until(() => log.Count == 2, "both items");
            Assert.Equal(first, frames.Await(news.HistoryAsync(news.Position, 1)).Items[0].Position);
            Assert.Equal("guest", frames.Await(news.MembersAsync()).Members[user]["name"].AsString());
            Assert.Equal(403, frames.Failure(news.SendAsync("onLine", "forged")).Code);
            Connect(frames).SubscribeNews("all", new() { Since = first }).OnLine += line => log.Add($"recovered {line.Text}");
            frames.Until(() => log.Count == 3, "the recovery");
            Assert.Logged("one, two, recovered two", log);
        }

        /// <summary>
        /// The server compares each value with that of its seed. servers.test.mjs validates the file against
        /// the schema.
        /// </summary>
        public static void Ten_thousand_random_values_survive_the_way_from_Rust_and_back()
        {
            const int Count = 10_000, Lanes = 50;
            using var frames = new Frames { Deadline = TimeSpan.FromMinutes(5) };
            using var written = File.CreateText(Frames.Setting("DUNLIN_VALUES"));
            var client = Connect(frames);
            async Task RunLaneAsync(int lane)
            {
                for (uint seed = (uint)lane; seed < Count; seed += Lanes)
                {
                    var value = (await client.Values.RandomAsync(seed)).ToJson();
                    written.WriteLine(value);
                    await client.Values.VerifyAsync(new Guess { Seed = seed, Value = EverythingInput.FromJson(value) });
                }
            }
            frames.Await(Task.WhenAll(Enumerable.Range(0, Lanes).Select(RunLaneAsync)));
            var wrong = new Guess { Seed = 1, Value = EverythingInput.FromJson(frames.Await(client.Values.RandomAsync(2)).ToJson()) };
            Assert.Equal(400, frames.Failure(client.Values.VerifyAsync(wrong)).Code);
        }

        private static string NewKey() => Guid.NewGuid().ToString();

        private static TypedServerClient Connect(Frames frames) => Connect(frames, "ws");

        private static TypedServerClient Connect(Frames frames, string scheme)
        {
            string address = Frames.Setting(scheme is "wss" or "tls" ? "DUNLIN_TLS" : "DUNLIN_PLAIN");
            return frames.Connect(new TypedServerClient($"{scheme}://{address}", new ClientOptions
            {
                ReconnectAttempts = 1,
                Timeout = frames.Deadline,
                ConnectTimeout = frames.Deadline,
                ValidateCertificate = (_, certificate, _, _) => Convert.ToBase64String(certificate!.GetRawCertData()) == Frames.Setting("DUNLIN_CERTIFICATE"),
            }));
        }

        private static IEnumerable<Case> Sockets(Action<Frames, Func<TypedServerClient>> test) => new[] { "ws", "wss", "tcp", "tls" }.Select(scheme => new Case(scheme, () =>
        {
            using var frames = new Frames();
            test(frames, () => Connect(frames, scheme));
        }));
    }
}
