// Presents the credentials on a new connection, for a recheck or to renew a cookie. As in a switch, the
// application only notices if that fails or is slow.
namespace Dunlin
{
    public partial class DunlinClient
    {
        /// <summary>The wait after a token was rejected as older than a recheck. Tokens count whole seconds.</summary>
        private const double StaleTokenMs = 1_000;
#if UNITY_WEBGL && !UNITY_EDITOR
        /// <summary>A recheck overtakes the logout response that deletes the browser's cookie.</summary>
        private const double CookieWaitMs = 500;
#else
        private const double CookieWaitMs = 0;
#endif

        private readonly Scheduler.Alarm _redial;
        /// <summary>Whether a token was rejected as stale since the last admission.</summary>
        private bool _wasStale;

        /// <summary>Whether the client has credentials that can extend its login: a callback's, or a cookie.</summary>
        internal bool CanRenew => _options.User != null || _identity.RenewsByReconnect;

        /// <summary>Only a new connection carries the current cookie. Requests wait for it.</summary>
        internal void ReconnectForRenewal()
        {
            if (_identity.RenewsByReconnect && _session.CanResume && State == ClientState.Connected && _link != null) Redial(0);
        }

        private void HandleRecheck()
        {
            Redial(_identity.RenewsByReconnect ? CookieWaitMs : 0);
            // The user may have gained rights. These calls wait for the next connection.
            LoginRenewed?.Invoke();
        }

        private void HandleRejectedLogin(JsonValue answer)
        {
            var error = DunlinException.FromRefusal(answer);
            CheckForStaleToken(error, answer["user"]);

            // Even a new token looks stale within the second of the recheck, so one such rejection is expected.
            bool isExpected = error.NeedsNewToken && _isSwitching && !_wasStale;
            _wasStale |= error.NeedsNewToken;
            if (isExpected) Redial(StaleTokenMs);
            else Disconnect(error);
        }

        private void CheckForStaleToken(DunlinException error, JsonValue details)
        {
            error.NeedsNewToken = details["reason"].IsText("stale_token") && _options.User != null;
            if (error.NeedsNewToken) Scheduler.Defer(() => Scheduler.Call(_options.StaleToken));
        }

        private void Redial(double delay)
        {
            ReleaseLink(new DunlinException(ErrorKind.Away, "the login is renewed on a new connection"));
            _isSwitching = true;
            _lostAt ??= Scheduler.Now;

            _redial.Set(delay);
            _slowSwitch.SetDeadline(delay + SwitchQuietMs);
            _connectDeadline.SetDeadline(delay + _options.ConnectTimeout.TotalMilliseconds);
        }
    }
}
