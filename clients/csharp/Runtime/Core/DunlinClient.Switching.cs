// Switching to a room's host. The session resumes on a probe's link, and the application only notices if that
// fails or is slow. Connection/Gatherer.cs finds the link.
using System;

namespace Dunlin
{
    public partial class DunlinClient
    {
        /// <summary>A switch is reported as a lost connection when it lasts this long.</summary>
        private const double SwitchQuietMs = 1_000;

        private readonly Scheduler.Alarm _slowSwitch;
        /// <summary><c>null</c> unless the client resumes over WebSocket, and gathers.</summary>
        private readonly Gatherer? _gatherer;
        /// <summary>Whether the state is connected although the handshake of a switch is pending.</summary>
        private bool _isSwitching;

        internal Link OpenProbe(string hint, string? url) =>
            new(OpenSocket(_session.AddressOf(url, _address, hint)), null);

        internal void SwitchTo(Link link, JsonValue user)
        {
            ReleaseLink(new DunlinException(ErrorKind.Away, "the session is moving to its room's node"));
            (_link, link.User, _isSwitching) = (link, user, true);
            (_lostAt, _movingUntil) = (Scheduler.Now, Scheduler.Now + MoveMs);
            _slowSwitch.SetDeadline(SwitchQuietMs);
            _connectDeadline.SetDeadline(_options.ConnectTimeout.TotalMilliseconds);
            // This sends the handshake now, and not a frame later.
            Read(link);
        }

        /// <summary>Turns a switch into an ordinary reconnect, whose attempt is already running.</summary>
        private void ReportSwitch()
        {
            _slowSwitch.Clear();
            _isSwitching = false;
            const string Text = "connection lost during the switch to another one";
            var error = new DunlinException(ErrorKind.Lost, Text);
            var change = SetState(ClientState.Dropped, error, TimeSpan.Zero);
            // A listener may have closed or reconnected the client.
            if (Reason == error) _dropped.Raise(change);
            if (Reason == error) SetState(ClientState.Connecting);
        }
    }
}
