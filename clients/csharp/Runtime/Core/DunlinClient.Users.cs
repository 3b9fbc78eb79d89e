// Keeps one user's calls out of the next user's session. See "User tags" in docs/protocol/handshake.md.
//
// Invariant: a change of user ends all calls before the next session sends a message or is reported.
using System;
using System.Collections.Generic;
using System.Threading.Tasks;

namespace Dunlin
{
    public partial class DunlinClient
    {
        private readonly Identity _identity = new();
        /// <summary>Queued messages that wait until a handler has logged in their user.</summary>
        private readonly List<(string Route, byte[] Body, PendingCall? Call)> _held = new();
        /// <summary>The request that logs in the next session.</summary>
        private PendingCall? _nextLogin;
        /// <summary>Whether the next handshake is a user's login, and not an automatic reconnect.</summary>
        private bool _isManual = true;

        /// <summary>Counts the changes of user, for calls that wait outside the queue.</summary>
        internal int UserEpoch { get; private set; }

        internal int HoldCount => _identity.HoldCount;

        /// <summary>
        /// Whether a call that began at this <see cref="HoldCount"/> must wait for its user's login. A call
        /// that began in this session never has to, because it may be that login.
        /// </summary>
        internal bool IsHeld(int holdCount) => _identity.IsUndecided && holdCount != HoldCount && State != ClientState.Closed;

        /// <exception cref="DunlinException">The user has changed since this epoch.</exception>
        internal void RequireUser(int epoch)
        {
            if (epoch != UserEpoch) throw DunlinException.FromDisconnect(OtherUser());
        }

        /// <summary>Starts a call that has waited since this epoch.</summary>
        /// <exception cref="DunlinException">The user has changed.</exception>
        internal T StartAsUser<T>(int epoch, Func<T> start)
        {
            // Without the lock, an update on another thread could change the user after the check.
            lock (SyncRoot)
            {
                RequireUser(epoch);
                return start();
            }
        }

        /// <summary>Same as <see cref="StartAsUser"/>, but returns <c>null</c> while the call is held.</summary>
        internal T? StartUnlessHeld<T>(int epoch, int holdCount, Func<T> start) where T : Task =>
            StartAsUser(epoch, () => IsHeld(holdCount) ? null : start());

        private static DunlinException OtherUser() => new(ErrorKind.OtherUser, "the user has changed");

        private void HandleUserOfHandshake(JsonValue sys, bool isNew)
        {
            var report = sys["login"];
            var verdict = report["user_tag"].Text != null ? _identity.HandleHandshake(report, isNew) : _identity.HandleNoReport();
            SortCalls(verdict, isNew);
            if (verdict == Verdict.Discard) EndStays(isNew ? UserLoss.Session : UserLoss.Seats);
        }

        private void HandleUserPush(JsonValue push)
        {
            if (push["user_tag"].Text == null) return;

            // This comes first, because listeners may call as the next user. The queue is sent last.
            if (State == ClientState.Connected && !_isSwitching) ConfirmLogout(push);

            var loss = _identity.IsUndecided ? UserLoss.Nothing : UserLoss.Seats;
            var verdict = _identity.HandlePush(push);
            SortCalls(verdict, isNew: false);
            if (verdict == Verdict.Discard) EndStays(loss);
            if (State == ClientState.Connected && !_isSwitching && _away == null) SendQueued();
        }

        /// <summary>Tells the gate that the next calls follow a logout, if it has asked.</summary>
        private void ConfirmLogout(JsonValue report)
        {
            var logout = report["confirm"];
            if (logout.IsInteger) SendLate(Login.ConfirmRoute, Serialize(new JsonObject { ["logout"] = logout }), null);
        }

        private void SortCalls(Verdict verdict, bool isNew)
        {
            if (verdict == Verdict.Discard)
            {
                // Within a session, requests that were sent, such as the logout, still receive their responses.
                DiscardCalls(call => isNew || call.SentOn == null);
            }
            else if (verdict == Verdict.Hold)
            {
                _held.AddRange(_queued);
                _queued.Clear();
            }
            else if (!_identity.IsUndecided)
            {
                _queued.InsertRange(0, _held);
                _held.Clear();
            }
        }

        /// <summary>Fails a request, and ends the session if it has presented another user's login.</summary>
        private void HandleErrorResponse(PendingCall call, DunlinException error)
        {
            bool isRenewal = call.Route == Login.RefreshRoute;
            bool isConflict = error.Code == 409 && call.SentOn == _link;
            if (isRenewal) CheckForStaleToken(error, error.Details);

            if (isConflict && isRenewal) HandleRenewalConflict(call, error);
            else if (isConflict && error.Reason == "already_bound" && _identity.IsByHandler && _options.Reconnect) HandleHandlerConflict(call);
            else _calls.Fail(call, error);
        }

        private void HandleRenewalConflict(PendingCall renewal, DunlinException error)
        {
            if (_options.User == null) _options.UserData = JsonValue.Parse(renewal.Body)["user"];

            // On a stopping server, the end of the last call would disconnect with another reason.
            _away = null;
            _calls.Fail(renewal, error);
            _identity.Forget();
            StartNextUser();
            EndStays(UserLoss.Session);
        }

        private void HandleHandlerConflict(PendingCall login)
        {
            _away = null;
            login.SentOn = null;
            if (login.Displaced == null) _nextLogin = login;
            StartNextUser();
            login.Displaced?.Invoke();
            EndStays(UserLoss.Session);
        }

        private void StartNextUser()
        {
            DiscardCalls(call => call != _nextLogin);

            var reason = OtherUser();
            _session.End(reason.CodeText);
            _isManual = true;
            Disconnect(reason, 0);
        }

        private void EndStays(UserLoss loss)
        {
            foreach (var seat in ChannelSeats.Values) seat.ForgetInfo();
            foreach (var stay in Stays.ToArray()) stay.HandleUserChange(loss);
        }

        private void SendNextLogin()
        {
            var login = _nextLogin;
            _nextLogin = null;
            if (login != null && _calls.Find(login.Id) == login) SendLate(login.Route, login.Body, login);
        }

        private void DiscardCalls(Predicate<PendingCall> isAffected)
        {
            UserEpoch++;

            _queued.Clear();
            _held.Clear();
            _queuedLength = 0;
            _calls.Drop(OtherUser(), isAffected);
            EndAbandonedBackoffs();
        }
    }
}
