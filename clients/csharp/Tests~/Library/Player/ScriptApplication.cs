// The application side of a client script. Calls the client's public API and translates the results into
// events.
using System;
using System.Collections.Generic;
using System.Threading;
using System.Threading.Tasks;

namespace Dunlin.Tests
{
    internal sealed class ScriptApplication : IDisposable
    {
        private readonly Action<JsonObject> _observe;
        /// <summary>Results of the steps with <c>as</c>.</summary>
        private readonly Dictionary<string, IDisposable?> _handles = new();

        /// <param name="script">The options of the script.</param>
        /// <param name="options">The socket, the clock and the random numbers.</param>
        /// <param name="observe">Receives the events.</param>
        public ScriptApplication(JsonValue script, ClientOptions options, Action<JsonObject> observe)
        {
            var (reconnect, users, calls) = (script["reconnect"], script["users"], 0);
            options.ConnectTimeout = Duration(script["connect_timeout_ms"]) ?? options.ConnectTimeout;
            options.Timeout = Duration(script["request_timeout_ms"]) ?? options.Timeout;
            (options.Reconnect, options.Resume, options.UserData) = (reconnect.HasValue, reconnect.HasValue && script["resume"].AsBoolean(), script["user"]);
            (options.ReconnectMinDelay, options.ReconnectMaxDelay) = (Duration(reconnect["min_ms"]) ?? default, Duration(reconnect["max_ms"]) ?? default);
            if (reconnect["attempts"].HasValue) options.ReconnectAttempts = reconnect["attempts"].AsInt32();
            if (script["receive_limit"].HasValue) options.ReceiveLimit = script["receive_limit"].AsInt32();
            if (users.HasValue) options.User = _ => Task.FromResult(users[Math.Min(calls++, users.Count - 1)]);
            options.Gather = !script["gather"].DeepEquals(false);
            options.Api = script["api"].Text;
            (_observe, Client) = (observe, new DunlinClient(script["url"].AsString(), options));
            Client.StateChanged += HandleState;
            Client.ApiOutdated += current => observe(new() { ["event"] = "outdated", ["current"] = current });
            Client.Error += HandleError;
            foreach (var route in script["pushes"].Items) Client.On(route.AsString(), body => observe(new() { ["event"] = "push", ["route"] = route, ["body"] = body }));
        }

        private delegate void Report(string name, JsonObject? fields = null);

        public DunlinClient Client { get; }

        public void Dispose() => Client.Dispose();

        public void Act(JsonValue step)
        {
            var name = step["as"].HasValue ? step["as"] : step["of"];
            _handles.TryGetValue(step["of"].AsString(), out var handle);
            var result = Call(step, handle, (kind, fields) => _observe(new JsonObject { ["event"] = kind, ["of"] = name }.With(fields ?? new())));
            if (step["as"].HasValue) _handles[name.AsString()] = result;
        }

        private static TimeSpan? Duration(JsonValue milliseconds) =>
            milliseconds.HasValue ? TimeSpan.FromMilliseconds(milliseconds.AsDouble()) : null;

        private async Task<JsonValue> LeaveAsync(JsonValue step)
        {
            await Client.LeaveRoomAsync(step["service"].Text!, step["room"].Text);
            return JsonValue.Null;
        }

        private static async Task ReportOutcomeAsync<T>(Task<T> call, Action<T> answered, Report report)
        {
            try
            {
                answered(await call);
            }
            catch (DunlinException error)
            {
                ReportFailure(error, report);
            }
        }

        private static void ReportFailure(DunlinException error, Report report)
        {
            string reason = error.Kind switch
            {
                ErrorKind.Dropped or ErrorKind.Closed or ErrorKind.Kicked => "disconnected",
                ErrorKind.NotConnected => "unsent",
                ErrorKind.Server => "server",
                _ => error.CodeText,
            };
            JsonValue code = error.Code != 0 ? error.Code : (JsonValue)error.CodeText;
            report("failure", new() { ["reason"] = reason, ["code"] = code, ["message"] = error.Message, ["details"] = error.Details });
        }

        private static Synced ReportValues(Synced synced, Report report)
        {
            // The value changes in place, so an observation needs a copy.
            synced.Updated += () => report("value", new() { ["value"] = JsonValue.Parse(synced.Value.ToString()) });
            ReportEnd(synced, report);
            return synced;
        }

        private static Channel ReportItems(Channel channel, Report report)
        {
            channel.Received += item => report("item", new() { ["position"] = item.Position, ["name"] = item.Event, ["body"] = item.Body, ["from"] = item.From });
            channel.Reset += () => report("reset");
            channel.HistoryCut += () => report("cut");
            channel.ItemsErased += erasure => report("erased", new() { ["positions"] = JsonArray.From(erasure.Positions, static at => at), ["all"] = erasure.IsAll });
            void ReportPassing(ChannelItem item)
            {
                if (item.IsPassing) report("passing", new() { ["name"] = item.Event, ["body"] = item.Body, ["from"] = item.From });
            }
            channel.On("typing", ReportPassing);
            channel.OnClient("typing", ReportPassing);
            ReportEnd(channel, report);
            return channel;
        }

        private static void ReportEnd(Membership handle, Report report) => handle.StatusChanged += status =>
        {
            if (status.Reason is null or EndReasons.Left or EndReasons.Disconnected) return;
            report("ended", new() { ["reason"] = status.Reason, ["code"] = status.Error?.Code ?? JsonValue.Missing });
        };

        private static JsonObject StatusOf(Membership handle) => new()
        {
            ["live"] = handle.IsLive,
            ["position"] = (handle as Channel)?.Position,
            ["now"] = handle is Synced synced ? (JsonValue)(long)synced.Now.TotalMilliseconds : JsonValue.Null,
            ["undone"] = handle.Status.Undone is { } undone ? (JsonValue)(long)undone.TotalMilliseconds : JsonValue.Null,
            ["undone_calls"] = handle.Status.HasUndoneCalls,
            ["started_over"] = handle.Status.HasStartedOver,
            ["has_value"] = handle is Synced { Value: { HasValue: true } },
        };

        private IDisposable? Call(JsonValue step, IDisposable? handle, Report report)
        {
            var (route, body, timeout) = (step["route"].AsString(), step["body"].Kind == JsonKind.Missing ? null : step["body"], Duration(step["timeout_ms"]));
            switch (step["app"].AsString())
            {
                case "request":
                    var source = new CancellationTokenSource();
                    _ = ReportOutcomeAsync(Client.RequestAsync(route, body, timeout, source.Token), answer => report("answer", new() { ["body"] = answer }), report);
                    return source;
                case "leave":
                    _ = ReportOutcomeAsync(LeaveAsync(step), answer => report("answer", new() { ["body"] = answer }), report);
                    return null;
                case "retry_while_full":
                    var cancellation = new CancellationTokenSource();
                    var retries = Client.RetryWhileFullAsync(
                        () => Client.RequestAsync(route, body, null, cancellation.Token),
                        (error, _) => report("waiting", new() { ["code"] = error.Code }),
                        timeout,
                        cancellation.Token);
                    _ = ReportOutcomeAsync(retries, answer => report("answer", new() { ["body"] = answer }), report);
                    return cancellation;
                case "stay":
                    return Client.Stay(route, body, answer => report("entered", new() { ["body"] = answer }), new()
                    {
                        Ended = reason =>
                        {
                            if (reason != EndReasons.Left) report("ended", new() { ["reason"] = reason });
                        },
                        Failed = (error, _) => ReportFailure(error, report),
                    });
                case "sync":
                    var settings = new SyncOptions<JsonValue> { Room = step["room"].Text, IsTied = step["tied"].HasValue, StartsOver = step["starts_over"].HasValue };
                    return ReportValues(Client.Sync(route, body, settings), report);
                case "presence": return ReportValues(((Channel)handle!).Presence(), report);
                case "subscribe":
                    var options = new SubscribeOptions { Since = step["position"].Text, Last = step["last"].HasValue ? step["last"].AsInt32() : null };
                    options.RetryDenied = step["retry_denied"].HasValue;
                    return ReportItems(Client.Subscribe(step["channel"].AsString(), options), report);
                case "notify":
                    if (!Client.Notify(route, body)) report("failure", new() { ["reason"] = "unsent" });
                    break;
                case "send":
                    _ = ReportOutcomeAsync(((Channel)handle!).SendAsync(step["name"].AsString(), body), position => report("answer", new() { ["body"] = position }), report);
                    break;
                case "renew":
                    var renewal = Client.RenewLoginAsync(step["user"].HasValue ? step["user"] : null);
                    _ = ReportOutcomeAsync(renewal, answer => report("answer", new() { ["body"] = answer }), report);
                    break;
                case "pass": _ = ((Channel)handle!).PassAsync(step["name"].AsString(), body); break;
                case "set_info": ((Channel)handle!).SetInfo(step["body"]); break;
                case "update_info": ((Channel)handle!).UpdateInfo(step["body"]); break;
                case "history":
                    var page = step["after"].Text is string after ? ((Channel)handle!).HistoryAfterAsync(after, 10) : ((Channel)handle!).HistoryAsync(null, 10);
                    _ = ReportOutcomeAsync(page, read => report("page", new()
                    {
                        ["positions"] = JsonArray.From(read.Items, static item => item.Position), ["next"] = read.Next, ["cut"] = read.IsCut,
                    }), report);
                    break;
                case "check": _ = ReportOutcomeAsync(Client.CheckAsync(timeout), isAlive => report("checked", new() { ["alive"] = isAlive }), report); break;
                case "inspect": report("status", StatusOf((Membership)handle!)); break;
                case "cancel": ((CancellationTokenSource)handle!).Cancel(); break;
                case "release": handle!.Dispose(); break;
                case "close": Client.Dispose(); break;
                default: throw new AssertionException("unknown action of the application");
            }
            return null;
        }

        /// <summary>
        /// No script expects this event, so an exception in the player or in the client fails it.
        /// </summary>
        private void HandleError(DunlinException error)
        {
            if (error.Kind == ErrorKind.Listener) _observe(new() { ["event"] = "exception", ["error"] = error.ToString() });
        }

        private void HandleState(StateChange change)
        {
            if (change.State == ClientState.Connected)
            {
                string session = change.Resume?.Outcome.ToString().ToLowerInvariant() ?? "new";
                JsonValue lost = change.Resume?.Lost ?? JsonValue.Missing;
                _observe(new() { ["event"] = "connected", ["session"] = session, ["lost"] = lost, ["user"] = Client.Handshake["user"], ["outdated"] = Client.IsApiOutdated });
            }
            else if (change.Reason is { } error && (change.State == ClientState.Closed || change.Previous == ClientState.Connected))
            {
                string reason = error.Kind switch
                {
                    ErrorKind.Closed => "application",
                    ErrorKind.ConnectTimeout => "timeout",
                    ErrorKind.Expired => "kicked",
                    ErrorKind.Unreachable => "lost",
                    _ => error.CodeText,
                };
                string name = change.State == ClientState.Closed ? "closed" : "reconnecting";
                _observe(new() { ["event"] = name, ["reason"] = reason, ["code"] = error.Details["code"], ["message"] = error.Message });
            }
        }
    }
}
