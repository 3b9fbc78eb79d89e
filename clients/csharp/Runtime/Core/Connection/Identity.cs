// Tracks who the gate says that the client is, without I/O. See "User tags" in docs/protocol/handshake.md.
//
// Invariant: only a tag changes the user. A new session or another token doesn't.
namespace Dunlin
{
    /// <summary>What a tag means for the calls that the client hasn't sent yet.</summary>
    internal enum Verdict
    {
        /// <summary>The user is the same, or was a guest.</summary>
        Keep,
        /// <summary>A handler logged in the previous session, and has yet to log in this one.</summary>
        Hold,
        /// <summary>The session belongs to another user or to a guest.</summary>
        Discard,
    }

    internal sealed class Identity
    {
        /// <summary>Empty for a guest, and while the user is unknown.</summary>
        private string _tag = "";
        private bool _isByHandler;
        private double _serial;

        /// <summary>Set from <see cref="Verdict.Hold"/> until the next tag.</summary>
        public bool IsUndecided { get; private set; }

        /// <summary>How many sessions have begun with <see cref="Verdict.Hold"/>.</summary>
        public int HoldCount { get; private set; }

        /// <summary>Whether the credentials are in the connection's headers.</summary>
        public bool RenewsByReconnect { get; private set; }

        /// <summary>Whether another user's login in this session makes the gate end it.</summary>
        public bool IsByHandler => _isByHandler && !IsUndecided;

        public Verdict HandleHandshake(JsonValue report, bool isNew)
        {
            RenewsByReconnect = report["renew"].IsText("reconnect");
            _serial = report["serial"].NumberOr(0);

            if (report["user_tag"].IsText("") && _isByHandler && (isNew || IsUndecided))
            {
                IsUndecided = true;
                if (isNew) HoldCount++;
                return isNew ? Verdict.Hold : Verdict.Keep;
            }
            return Adopt(report);
        }

        public Verdict HandlePush(JsonValue report)
        {
            // A resume replays pushes that its handshake has already covered.
            double serial = report["serial"].NumberOr(0);
            if (serial <= _serial) return Verdict.Keep;

            _serial = serial;
            return Adopt(report);
        }

        /// <summary>
        /// Handles the handshake of a nano, pomelo or pitaya server. It can't confirm the previous session's
        /// user, so this one counts as a guest's.
        /// </summary>
        public Verdict HandleNoReport()
        {
            RenewsByReconnect = false;
            return Adopt(JsonValue.Missing);
        }

        public void Forget() => Adopt(JsonValue.Missing);

        private Verdict Adopt(JsonValue report)
        {
            string previous = _tag;
            _tag = report["user_tag"].Text ?? "";
            _isByHandler = report["by_handler"].DeepEquals(true);
            IsUndecided = false;
            return previous.Length == 0 || previous == _tag ? Verdict.Keep : Verdict.Discard;
        }
    }
}
