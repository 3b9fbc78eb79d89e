// Keeps one user's calls out of the next user's session. See "User tags" in docs/protocol/handshake.md.
//
// Invariant: a change of user ends all calls before the next session sends a message or is reported.
using System;

namespace Dunlin
{
    public partial class DunlinClient
    {
        /// <summary>The latest user tag. It's empty for a guest, and while the user is unknown.</summary>
        private string _userTag = "";
        /// <summary>Whether the next handshake is a user's login, and not an automatic reconnect.</summary>
        private bool _isManual = true;

        /// <summary>Counts the changes of user, for calls that wait outside the queue.</summary>
        internal int UserEpoch { get; private set; }

        /// <exception cref="DunlinException">The user has changed since this epoch.</exception>
        internal void RequireUser(int epoch)
        {
            if (epoch != UserEpoch) throw DunlinException.FromDisconnect(OtherUser());
        }

        /// <summary>Starts a call that has waited since this epoch.</summary>
        /// <exception cref="DunlinException">The user has changed.</exception>
        internal T StartAsUser<T>(int epoch, Func<T> start)
        {
            if (_options.Legacy.IgnoresUserChanges) return start();

            // Without the lock, an update on another thread could change the user after the check.
            lock (SyncRoot)
            {
                RequireUser(epoch);
                return start();
            }
        }

        private static DunlinException OtherUser() => new(ErrorKind.OtherUser, "the user has changed");

        /// <summary>An older gate sends no tag, and a guest who logs in keeps their calls.</summary>
        private void HandleUserTag(string? tag, bool isSameSession)
        {
            if (tag == null || _options.Legacy.IgnoresUserChanges) return;

            if (!isSameSession && _userTag.Length > 0 && tag != _userTag) ForgetUser();
            _userTag = tag;
        }

        /// <summary>Fails a request, and ends the session if it was another user's renewal.</summary>
        private void HandleErrorResponse(PendingCall call, DunlinException error)
        {
            bool isConflict = call.IsRenewal && error.Code == 409 && call.SentOn == _link;
            if (!isConflict || _options.Legacy.IgnoresUserChanges || _options.User == null)
            {
                _calls.Fail(call, error);
                return;
            }

            // On a stopping server, the end of the last call would disconnect with another reason.
            _away = null;
            _calls.Fail(call, error);
            ForgetUser();

            var reason = OtherUser();
            _session.End(reason.CodeText);
            _isManual = true;
            Disconnect(reason, 0);
        }

        private void ForgetUser()
        {
            UserEpoch++;
            _userTag = "";

            _queued.Clear();
            _queuedLength = 0;
            _calls.Drop(OtherUser(), static _ => true);
            EndAbandonedBackoffs();
        }
    }
}
