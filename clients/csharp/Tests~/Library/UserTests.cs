// Each place where calls wait, with each way in which the user can change or stay the same.
using System;
using System.Collections.Generic;
using System.Linq;
using System.Threading.Tasks;

namespace Dunlin.Tests
{
    internal static class UserTests
    {
        private const string Parts = "{'x':0,'inputs':{'applied':0,'period_ms':50}}";

        /// <summary>Each one leaves a call with the body "buy" waiting, and the client offline.</summary>
        private static Dictionary<string, Func<Shop, Task?>> Operations => new()
        {
            ["a request"] = shop =>
            {
                shop.Lose();
                return shop.Buy();
            },
            ["a request behind a stopping gate"] = shop =>
            {
                shop.SendAway();
                return shop.Buy();
            },
            ["a notification"] = shop =>
            {
                shop.Lose();
                shop.Client.Notify("Shop.buy", "buy");
                return null;
            },
            ["a retry while full"] = shop =>
            {
                var retry = shop.Client.RetryWhileFullAsync(shop.Buy);
                shop.Gate.Answer("{'code':529,'details':{'reason':'node_full'}}", isError: true);
                shop.Lose();
                return retry;
            },
            ["a request when live"] = shop =>
            {
                shop.Lose();
                return shop.Room.WhenLiveAsync(shop.Buy);
            },
            ["a predicted input"] = shop =>
            {
                var own = new Prediction<int, int>(
                    shop.Room, () => 0, (x, input, _) => x + input, (_, to, _) => to,
                    (_, _, _) => shop.Client.Notify("Table.input", "buy"));
                shop.Lose();
                own.Frame(TimeSpan.Zero, _ => null);
                own.Frame(TimeSpan.FromMilliseconds(20), _ => 1);
                shop.Later = () => own.Frame(TimeSpan.FromSeconds(1), _ => null);
                return null;
            },
            ["a renewal that waits for its token"] = shop =>
            {
                var token = new TaskCompletionSource<JsonValue>();
                shop.NextToken = token.Task;
                var renewal = shop.Client.RenewLoginAsync();
                shop.Lose();
                shop.Later = () => token.SetResult("buy");
                return renewal;
            },
        };

        public static IEnumerable<Case> A_new_session_inherits_calls_unless_the_user_has_changed()
        {
            var changes = new List<(string First, string? Renewed, string? Next, bool IsKept)>
            {
                ("ann", null, "bob", false),
                ("ann", null, "", false),
                ("", "ann", "bob", false),
                ("ann", null, "ann", true),
                ("", null, "bob", true),
                // The next server names no user, like Go nano.
                ("ann", null, null, false),
                ("", null, null, true),
            };

            return
                from change in changes
                from operation in Operations
                select new Case($"{operation.Key}, {change}", () =>
                {
                    var shop = new Shop(change.First);
                    if (change.Renewed is string tag) shop.Gate.Push("$login.user", $"{{'user_tag':'{tag}','serial':1}}");
                    var call = operation.Value(shop);

                    shop.Reconnect(change.Next);
                    shop.Settle();
                    Assert.Equal(change.IsKept ? 1 : 0, shop.Purchases);
                    if (call != null) Assert.Equal(change.IsKept ? "done" : "other_user", OutcomeOf(call));
                    Assert.Equal(change.IsKept, shop.Room.IsLive);
                    Assert.Equal(change.IsKept ? null : EndReasons.LoggedOut, shop.Room.Status.Reason);
                    Assert.Equal(change.IsKept, shop.Room.Value.HasValue);
                });
        }

        public static IEnumerable<Case> Waiting_calls_are_held_until_a_handler_has_logged_in_their_user() =>
            from next in "ann bob".Split(' ')
            from operation in Operations
            where operation.Key != "a renewal that waits for its token"
            select new Case($"{operation.Key}, {next}", () =>
            {
                var shop = Shop.WithHandlerLogin();
                var call = operation.Value(shop);
                shop.Reconnect("");
                shop.Settle();
                Assert.That(shop.Room.IsLive, "the guest has not entered the room");
                Assert.Equal(0, shop.Purchases);

                shop.LogIn(next);
                shop.Settle();
                Assert.Equal(next == "ann" && operation.Key != "a predicted input" ? 1 : 0, shop.Purchases);
                if (call != null) Assert.Equal(next == "ann" ? "done" : "other_user", OutcomeOf(call));
            });

        public static IEnumerable<Case> A_held_attempt_fails_if_no_login_comes() =>
            from name in "a retry while full,a request when live".Split(',')
            from end in "timeout close".Split(' ')
            select new Case($"{name}, {end}", () =>
            {
                var shop = Shop.WithHandlerLogin();
                var call = Operations[name](shop);
                shop.Reconnect("");
                shop.Settle();

                if (end == "close") shop.Client.Dispose();
                else shop.Advance(60_000);
                Assert.That(call!.IsFaulted, "the call has not failed");
                Assert.Equal(0, shop.Purchases);
            });

        public static void A_retry_that_begins_in_the_new_session_can_be_its_login()
        {
            var shop = Shop.WithHandlerLogin();
            shop.Lose();
            shop.Reconnect("");

            _ = shop.Client.RetryWhileFullAsync(shop.Buy);
            Assert.Equal(1, shop.Purchases);
        }

        public static void A_resumed_session_keeps_its_calls()
        {
            var shop = new Shop("ann");
            int sent = shop.Gate.Received.Count(seen => seen["route"].HasValue);
            shop.Lose();
            var call = shop.Buy();

            shop.Reconnect("ann", new JsonObject { ["outcome"] = "resumed", ["received"] = sent, ["sent"] = 3 });
            shop.Settle();
            Assert.Equal("done", OutcomeOf(call));
        }

        public static void A_logout_is_confirmed_if_the_gate_asks()
        {
            var shop = new Shop("ann");
            shop.Gate.Push("$login.user", "{'user_tag':'','serial':9,'confirm':1}");
            shop.Settle();

            var confirmation = shop.Gate.Received.Single(seen => seen["route"].IsText("$login.confirm"));
            Assert.Json("{\"logout\":1}", confirmation["body"]);
        }

        public static void A_request_on_a_draining_link_ends_with_its_user()
        {
            var shop = new Shop("ann");
            var call = shop.Buy();
            shop.SendAway();
            shop.Gate.Sockets[0].Deliver(Wire.Push("$login.user", Wire.Bytes("{\"user_tag\":\"bob\",\"serial\":1}")));

            shop.Reconnect("bob");
            Assert.Equal("other_user", OutcomeOf(call));
            Assert.Equal(SocketState.Closed, shop.Gate.Sockets[0].State);
        }

        public static IEnumerable<Case> Another_users_renewal_ends_the_session_and_starts_a_manual_login() =>
            from kind in "manual automatic stopping".Split(' ')
            select new Case(kind, () =>
            {
                var shop = new Shop("ann");
                int closeCode = 0;
                shop.Gate.Socket.Closed = code => closeCode = code;
                var call = shop.Buy();
                if (kind == "automatic") shop.Gate.Push("$login.expires", "{'in_ms':1000}");
                else _ = shop.Client.RenewLoginAsync();
                shop.Advance(500);
                if (kind == "stopping") shop.SendAway(withinMs: 10_000);
                Assert.Json("[\"user/1\",\"user/2\"]", shop.Gate.LastRequest["body"]["sys"]["caps"]);

                shop.Gate.Answer("{'code':409}", isError: true);
                Assert.Equal("other_user", OutcomeOf(call));
                Assert.Equal(1000, closeCode);

                shop.Reconnect("bob");
                shop.Settle();
                Assert.Equal(0, shop.Purchases);
                Assert.Json("true", shop.Sys["manual"]);
                Assert.That(!shop.Sys["resume"].HasValue, "the previous session was offered");

                shop.Lose();
                shop.Reconnect("bob");
                Assert.Json("false", shop.Sys["manual"]);
            });

        public static void A_renewal_with_given_data_fails_with_the_conflict_that_ends_the_session()
        {
            var shop = new Shop("ann");
            var renewal = shop.Client.RenewLoginAsync("bob");
            Assert.Json(FakeGate.Quoted("{'user':'bob','sys':{'caps':['user/1','user/2']}}"), shop.Gate.LastRequest["body"]);

            shop.Gate.Answer("{'code':409}", isError: true);
            Assert.Equal("409", OutcomeOf(renewal));
            Assert.That(shop.Client.State != ClientState.Connected, "the session has continued");
        }

        private static string OutcomeOf(Task call)
        {
            if (call.Exception?.InnerException is DunlinException error) return error.Reason ?? error.CodeText;
            return call.IsCompletedSuccessfully ? "done" : call.Status.ToString();
        }

        /// <summary>A client in a room, which has a new token for each login.</summary>
        private sealed class Shop
        {
            private int _tokens;

            public Shop(string tag)
            {
                Gate.Options.Random = () => 0.5;
                Gate.Options.User = _ => FetchToken();
                Client = Gate.Admit(new DunlinClient(FakeGate.Url, Gate.Options), Admission(tag, null));

                Room = Client.Sync("Table.join", "pond");
                Gate.Enter(Parts);
            }

            public FakeGate Gate { get; } = new();

            public DunlinClient Client { get; }

            public Synced Room { get; }

            public Task<JsonValue>? NextToken { get; set; }

            /// <summary>Runs once the next session is in the room.</summary>
            public Action? Later { get; set; }

            public JsonValue Sys => Gate.Received.Last(seen => seen["client"].IsText("handshake"))["sys"];

            /// <summary>The number of purchases on the latest connection.</summary>
            public int Purchases =>
                Gate.Received.Count(seen => seen["body"].IsText("buy") || seen["body"]["user"].IsText("buy"));

            public static Shop WithHandlerLogin()
            {
                var shop = new Shop("");
                shop.LogIn("ann");
                return shop;
            }

            public void LogIn(string tag) => Gate.Push("$login.user", $"{{'user_tag':'{tag}','by_handler':true,'serial':1}}");

            public Task<JsonValue> Buy() => Client.RequestAsync("Shop.buy", "buy");

            public void Lose()
            {
                Gate.Socket.State = SocketState.Closed;
                Client.Update();
            }

            public void SendAway(int withinMs = 0) =>
                Gate.Send(Wire.Packet(Wire.Kick, Wire.Bytes($"{{\"away_ms\":{withinMs}}}")));

            public void Advance(double ms)
            {
                Gate.Now += ms;
                Client.Update();
            }

            public void Reconnect(string? tag, JsonObject? resume = null)
            {
                Gate.Received.Clear();
                _ = Client.CheckAsync();
                Gate.Admit(Client, Admission(tag, resume));
            }

            /// <summary>Lets the client enter its room and finish its waits.</summary>
            public void Settle()
            {
                int answered = AnswerFrom(0);
                Gate.Snapshot(Parts);
                Later?.Invoke();
                Advance(1_000);
                AnswerFrom(answered);
            }

            private static string Admission(string? tag, JsonObject? resume)
            {
                resume ??= new JsonObject();
                resume["token"] = "T";
                var sys = new JsonObject { ["resume"] = resume };
                if (tag != null) sys["login"] = new JsonObject { ["user_tag"] = tag, ["serial"] = 0 };
                return new JsonObject { ["code"] = 200, ["sys"] = sys }.ToString();
            }

            private int AnswerFrom(int index)
            {
                for (; index < Gate.Received.Count; index++)
                {
                    var id = Gate.Received[index]["id"];
                    if (id.HasValue) Gate.Send(Wire.Response(id.AsInt64(), Wire.Bytes("{}"), 0));
                }
                return index;
            }

            private Task<JsonValue> FetchToken()
            {
                var token = NextToken ?? Task.FromResult<JsonValue>(++_tokens);
                NextToken = null;
                return token;
            }
        }
    }
}
