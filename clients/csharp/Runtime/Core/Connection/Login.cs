// Gets the application's data for handshakes, and renews a login before it expires. See
// docs/protocol/handshake.md.
using System;
using System.Threading;
using System.Threading.Tasks;

namespace Dunlin
{
    internal sealed class Login : IDisposable
    {
        public const string RefreshRoute = "$login.refresh";
        public const string UserCapability = "user/1";
        public const string ReportsCapability = "user/2";
        public const string ConfirmCapability = "user/3";
        public const string ConfirmRoute = "$login.confirm";

        /// <summary>A login is renewed at most this long before it expires.</summary>
        private const double RenewAheadMs = 120_000;
        private const double RenewPauseMinMs = 250;
        /// <summary>Two reports of one login's expiry differ by less than this.</summary>
        private const double ExpirySkewMs = 5_000;

        private readonly DunlinClient _client;
        private readonly ClientOptions _options;
        private readonly Scheduler.Alarm _renewal;
        private readonly CancellationTokenSource _closing = new();
        /// <summary>
        /// The pending call to the application's callback. Polled, because it may complete on another thread.
        /// </summary>
        private (Task<JsonValue> Task, Action<JsonValue> Done, Action<Exception> Failed)? _fetch;
        private double? _expiresAt;
        /// <summary>The next attempt. Unlike its alarm, it outlasts a connection.</summary>
        private (double AttemptAt, double ExpiresAt)? _plan;
        /// <summary>
        /// Changes with each connection, so that the result of an earlier renewal is ignored.
        /// </summary>
        private int _generation;

        public Login(DunlinClient client, ClientOptions options)
        {
            (_client, _options) = (client, options);
            _renewal = new(client.Scheduler, Renew);
        }

        /// <summary>
        /// Gets the data. The callbacks run immediately, in a later <see cref="Poll"/>, or never after
        /// <see cref="Stop"/>.
        /// </summary>
        public void Fetch(Action<JsonValue> done, Action<Exception> failed)
        {
            int generation = _generation;
            var task = CallSource();
            if (generation != _generation) return;
            _fetch = (task, done, failed);
            Poll();
        }

        /// <summary>Calls the application's function, or returns the fixed data. It never throws.</summary>
        public Task<JsonValue> CallSource()
        {
            try
            {
                return _options.User?.Invoke(_closing.Token)
                    ?? Task.FromResult(_options.UserData ?? JsonValue.Missing);
            }
            catch (Exception error)
            {
                return Task.FromException<JsonValue>(error);
            }
        }

        /// <summary>The request that renews the login with this data.</summary>
        public static Request RenewalOf(JsonValue user)
        {
            var sys = new JsonObject { ["caps"] = new JsonArray(UserCapability, ReportsCapability) };
            var body = new JsonObject { ["user"] = user, ["sys"] = sys };
            return new Request(RefreshRoute, body);
        }

        public void Poll()
        {
            if (_fetch is not { Task: { IsCompleted: true } } fetch) return;
            _fetch = null;
            if (fetch.Task.IsCompletedSuccessfully) fetch.Done(fetch.Task.Result ?? JsonValue.Missing);
            else fetch.Failed(fetch.Task.Exception?.InnerException ?? new TaskCanceledException(fetch.Task));
        }

        /// <summary>Handles the <c>$login.expires</c> push.</summary>
        public void HandleExpiry(JsonValue push)
        {
            if (!_client.CanRenew || _client.State != ClientState.Connected) return;
            _expiresAt = push["in_ms"].Kind == JsonKind.Number ? _client.Scheduler.Now + push["in_ms"].AsDouble() : null;
            PlanRenewal();
        }

        /// <summary>The connection or attempt has ended.</summary>
        public void Stop()
        {
            _generation++;
            _renewal.Clear();
            (_fetch, _expiresAt) = (null, null);
        }

        public void Dispose()
        {
            _client.Scheduler.Call(_closing.Cancel);
            _closing.Dispose();
        }

        /// <summary>
        /// Each attempt halves the remaining time, because a token provider may return the old token until
        /// shortly before it expires.
        /// </summary>
        private void PlanRenewal()
        {
            _renewal.Clear();
            var pending = _plan;
            _plan = null;
            if (_expiresAt is not double expiresAt) return;

            double now = _client.Scheduler.Now;
            double left = expiresAt - now;
            double delay = Math.Max(Math.Max(left / 2, left - RenewAheadMs), RenewPauseMinMs);
            // Each resume repeats the expiry, which must not postpone the attempt.
            if (pending is { } plan && expiresAt < plan.ExpiresAt + ExpirySkewMs) delay = Math.Min(delay, plan.AttemptAt - now);
            if (delay >= left) return;

            _plan = (now + delay, expiresAt);
            _renewal.Set(delay);
        }

        private void Renew()
        {
            _plan = null;
            Fetch(Refresh, HandleFailure);
        }

        private void Refresh(JsonValue user)
        {
            _client.ReconnectForRenewal();

            int generation = _generation;
            _client.Call(RenewalOf(user), (_, error) =>
            {
                if (generation != _generation || error?.Reason == ErrorReasons.OtherUser) return;
                if (error == null) PlanRenewal();
                else HandleFailure(error);
            });
        }

        private void HandleFailure(Exception cause)
        {
            _client.RaiseError(new DunlinException(ErrorKind.Renewal, $"failed to renew the login: {cause.Message}", cause: cause));
            if (cause is not DunlinException { Kind: ErrorKind.Server, IsTemporary: false, NeedsNewToken: false }) PlanRenewal();
        }
    }
}
