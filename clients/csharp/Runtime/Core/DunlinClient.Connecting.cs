// The connection lifecycle: attempts, handshakes, kicks, leaving a draining server, and disconnects with or
// without a reconnect.
using System;
using System.Collections.Generic;
using System.Linq;

namespace Dunlin
{
    public partial class DunlinClient
    {
        /// <summary>
        /// Upper bounds for the delays that a stopping server and a rejected login may ask for.
        /// </summary>
        private const double AwayMaxMs = 60_000;
        private const double RetryAfterMaxSeconds = 600;
        /// <summary>
        /// How long a load balancer may keep routing a moving client back to the draining gate, and the
        /// maximum retry delay.
        /// </summary>
        private const double MoveMs = 3_000;
        /// <summary>How long after an attempt's timeout a stalled gate may still act on its handshake.</summary>
        private const double LateHandshakeMs = 60_000;
        private const double MoveDelayMaxMs = 200;

        private readonly Scheduler.Alarm _retry;
        private readonly Scheduler.Alarm _connectDeadline;
        private readonly Scheduler.Alarm _leave;
        /// <summary>Links to draining servers that still owe responses.</summary>
        private readonly List<Link> _draining = new();
        private Link? _link;
        /// <summary>Set while the client has to change to another server, with a new session.</summary>
        private (DunlinException Error, double ReconnectAt)? _away;
        /// <summary>The reason with which <see cref="_leave"/> ends the connection.</summary>
        private DunlinException? _leaveReason;
        /// <summary>
        /// Until this time the session is moving to another gate: failed attempts are expected, and do not
        /// count.
        /// </summary>
        private double? _movingUntil;
        private double _connectedAt;
        private double? _lostAt;
        private int _failures;
        private int _timeouts;
        /// <summary>When an attempt last timed out, unless that has already explained a kick.</summary>
        private double? _timedOutAt;

        /// <summary>The shortest pace that the client's rooms have asked for, or infinity.</summary>
        private double PaceMs => Stays.Aggregate(double.PositiveInfinity, (pace, stay) => Math.Min(pace, stay.PaceMs));

        /// <summary>
        /// An attempt can reach the dead gate again. Each timeout adds a pace, for slow networks.
        /// </summary>
        private double AttemptMs =>
            Math.Min(_options.ConnectTimeout.TotalMilliseconds, _isSwitching ? double.PositiveInfinity : PaceMs * (_timeouts + 2));

        private void Open()
        {
            _retry.Clear();
            _redial.Clear();
            _connectDeadline.SetDeadline(AttemptMs);
            SetState(ClientState.Connecting);
            // Fetch the data first, because opening the socket starts the gate's handshake timeout.
            if (State == ClientState.Connecting) _login.Fetch(OpenLink, FailAttempt);
        }

        private void OpenLink(JsonValue user)
        {
            try
            {
                string? hint = _session.CanResume ? _gatherer?.TakeHint() : null;
                _link = new Link(OpenSocket(_session.NextAddress(_address, hint)), user);
            }
            catch (Exception cause)
            {
                FailAttempt(cause);
            }
        }

        private ISocket OpenSocket(Uri address) =>
            _options.OpenSocket?.Invoke(address) ?? OpenDefaultSocket(address);

        private void FailAttempt(Exception cause) =>
            Disconnect(new DunlinException(ErrorKind.Unreachable, $"failed to connect: {cause.Message}", cause: cause));

        private void HandleConnectTimeout() =>
            Disconnect(new DunlinException(ErrorKind.ConnectTimeout, $"no handshake within {AttemptMs:0} ms"));

        private void SendHandshake(Link link, JsonValue user)
        {
            link.User = null;
            Packet.Begin(_output, PacketType.Handshake);
            _output.Append(Serialize(new JsonObject { ["sys"] = _session.NextHandshake(_isManual), ["user"] = user }));
            link.Socket.Send(Packet.Finish(_output));
        }

        private void HandleHandshake(Link link, JsonValue answer)
        {
            if (answer["code"].NumberOr(0) != 200)
            {
                HandleRefusal(answer);
                return;
            }
            var sys = answer["sys"];
            if (_isSwitching && !sys["resume"]["outcome"].IsText("resumed")) ReportSwitch();
            // A listener may have closed the client.
            if (_link != link) return;
            if (!_isSwitching) _connectedAt = _heartbeats.ReceivedAt;
            _isSwitching = false;
            _slowSwitch.Clear();
            var resume = _session.Begin(sys["resume"], id => _calls.Find(id) != null);
            bool isSame = resume is { Outcome: not ResumeOutcome.New };
            _connectDeadline.Clear();
            (_away, _movingUntil) = (null, null);
            _isManual = false;
            _draining.ForEach(previous => previous.IsReplaced = true);
            _wasStale = false;
            HandleUserOfHandshake(sys, isNew: !isSame);
            ContinueCalls(link, isSame);
            Handshake = isSame && !answer["user"].HasValue ? new JsonObject { ["user"] = Handshake["user"] }.With(answer) : answer;
            _routes = link.Routes = new RouteDictionary(sys["dict"]);
            ReadSendLimit(sys);
            link.SendControl(PacketType.HandshakeAck);
            _session.Replay(link.Socket);
            ConfirmLogout(sys["login"]);
            SendNextLogin();
            _gatherer?.HandleConnected(sys["resume"]["gate"].Text, isSame);
            _heartbeats.Start(sys["heartbeat"].NumberOr(0) * 1000);
            string? current = sys["outdated"]["current"].Text;
            bool wasOutdated = IsApiOutdated;
            IsApiOutdated = current != null;
            Announce(link, resume, isSame);
            _heartbeats.KeepPace();
            // During a deployment a client may change between old and new nodes several times.
            if (current == null || wasOutdated || current == _reportedApi) return;
            _reportedApi = current;
            if (State != ClientState.Closed) _apiOutdated.Raise(current);
        }

        /// <summary>
        /// The previous connection's requests carry over if the session resumed, and fail otherwise.
        /// </summary>
        private void ContinueCalls(Link link, bool isSameSession)
        {
            bool IsOld(PendingCall call) => call.SentOn is { DrainReason: null } && call.SentOn != link;
            if (isSameSession) _calls.FindAll(IsOld).ForEach(call => call.SentOn = link);
            else _calls.Drop(new DunlinException(ErrorKind.Lost, "the session was not resumed"), IsOld);
        }

        /// <summary>Reports a new connection to the application. Each listener may end it.</summary>
        private void Announce(Link link, ResumeReport? resume, bool isSameSession)
        {
            bool isReconnect = !isSameSession && _lostAt != null, isResumed = resume?.Outcome == ResumeOutcome.Resumed;
            if (resume != null) resume.Downtime = TimeSpan.FromMilliseconds(_connectedAt - _lostAt ?? 0);
            var stays = Stays.ToArray();
            _lostAt = null;
            SendReleases(isSameSession);
            if (_link != link) return;
            // Unless the session just continues, listeners and stays come first, so that they can join rooms
            // before queued messages need them.
            if (isResumed) SendQueued();
            if (_link != link) return;
            SetState(ClientState.Connected, resume: resume);
            if (_link == link && resume?.Outcome == ResumeOutcome.Gap) _gap.Raise(resume.Reason);
            foreach (var stay in stays)
            {
                if (!isResumed || stay.IsDue) stay.Repeat();
            }
            if (_link == link && isReconnect) _reconnected.Raise();
            if (_link == link) SendQueued();
        }

        private void HandleRefusal(JsonValue answer)
        {
            var resume = answer["sys"]["resume"];
            if (resume["outcome"].IsText("ended")) _session.End(resume["kick"]["code"].Text ?? resume["reason"].Text);
            if (resume["kick"].HasValue) HandleSessionEnd(resume["kick"]);
            else HandleRejectedLogin(answer);
        }

        private void HandleKick(Link link, JsonValue kick)
        {
            if (!kick["away_ms"].IsInteger || kick["away_ms"].AsDouble() < 0)
            {
                HandleSessionEnd(kick);
                return;
            }
            if (kick["code"].IsText("recheck") && _session.CanResume && State == ClientState.Connected)
            {
                HandleRecheck();
                return;
            }
            // The server is draining and wants the client to reconnect within this time. It still responds to
            // in-flight requests.
            double delay = Scheduler.RandomUpTo(Math.Min(kick["away_ms"].AsDouble(), AwayMaxMs));
            _leaveReason = new DunlinException(ErrorKind.Away, kick["reason"].Text ?? "the server is shutting down", kick);
            if (_options.Reconnect) _leave.Set(delay);
            _gatherer?.HandleAway();
            // If another gate continues the session, the client uses this one until it leaves.
            if (kick["resume"].DeepEquals(true) && _session.CanResume)
            {
                _movingUntil = _heartbeats.ReceivedAt + delay + MoveMs;
                return;
            }
            _session.End("stopped");
            _gatherer?.HandleDisconnected();
            _away = (_leaveReason, _heartbeats.ReceivedAt + delay);
            CloseIfAnswered(link);
        }

        private void HandleSessionEnd(JsonValue kick)
        {
            string? code = kick["code"].Text;
            bool canLogIn = code == "expired" && _options.Reconnect && CanRenew;
            _session.End(code ?? "kicked");
            // An attempt that this client has given up may have replaced or taken its session. If the user has
            // really logged in elsewhere, the server rejects the next attempt.
            if (code is "replaced" or "moved" && Scheduler.Now < _timedOutAt + LateHandshakeMs)
            {
                _timedOutAt = null;
                Disconnect(new DunlinException(ErrorKind.Lost, $"the session has ended: {code}"));
                return;
            }
            Disconnect(new DunlinException(canLogIn ? ErrorKind.Expired : ErrorKind.Kicked, kick["reason"].Text ?? "kicked by the server", kick));
        }

        /// <summary>
        /// Leaves a draining server. If the session ends there, the link stays open for pending responses.
        /// </summary>
        private void LeaveServer()
        {
            if (_leaveReason == null || _link == null) return;
            if (_away != null)
            {
                _link.DrainReason = _leaveReason;
                _draining.Add(_link);
                _link = null;
            }
            Disconnect(_leaveReason, 0);
        }

        /// <summary>Closes the link to a stopping server when no request on it is pending.</summary>
        private void CloseIfAnswered(Link link)
        {
            var reason = link.DrainReason ?? (link == _link ? _away?.Error : null);
            if (reason == null || _calls.FindAll(call => call.SentOn == link).Count > 0) return;
            if (_draining.Remove(link)) link.Close(reason);
            else if (link == _link) Disconnect(reason);
        }

        /// <summary>
        /// Ends the connection or attempt, then either closes the client or schedules the next attempt, using
        /// the delay if given.
        /// </summary>
        private void Disconnect(DunlinException error, double? delay = null)
        {
            bool wasConnected = State == ClientState.Connected;
            double now = Scheduler.Now;
            // Once the server has sent the client away, report that as the reason for the disconnect.
            if (wasConnected && _away != null && !error.IsFinal) error = _away.Value.Error;
            ReleaseLink(error);
            if (wasConnected && now - _connectedAt >= _options.ReconnectMinUptime.TotalMilliseconds) _failures = 0;
            if (wasConnected) (_lostAt, _timeouts) = (now, 0);
            if (error.Kind == ErrorKind.ConnectTimeout)
            {
                _timeouts++;
                _timedOutAt = now;
            }
            bool isMoving = now < _movingUntil && !error.IsFinal;
            bool isFinal = error.IsFinal || !_options.Reconnect || (!isMoving && _failures >= _options.ReconnectAttempts);
            TimeSpan? retryIn = isFinal ? null : PlanRetry(error, delay, isMoving);
            if (wasConnected || !isMoving) _failures++;
            // Queued requests wait for the next connection, and others may still complete on a draining link.
            _calls.Drop(error, call => isFinal || (!_session.CanResume && call.SentOn is { DrainReason: null }));
            if (isFinal) ReleaseAll();
            var change = SetState(isFinal ? ClientState.Closed : ClientState.Dropped, error, retryIn);
            if (isFinal) _login.Dispose();
            // A listener may have closed the client.
            if (Reason != error || error.Kind == ErrorKind.Closed) return;
            if (error.Kind == ErrorKind.Kicked) _kicked.Raise(error);
            else if (wasConnected) _dropped.Raise(change);
            else if (!isMoving) RaiseError(error);
        }

        private TimeSpan PlanRetry(DunlinException error, double? delay, bool isMoving)
        {
            if (_away is var (reason, reconnectAt) && reason == error) delay = Math.Max(0, reconnectAt - Scheduler.Now);
            double asked = error.Kind == ErrorKind.Refused ? error.Details["user"]["retry_after_s"].NumberOr(0) : 0;
            if (error.NeedsNewToken) asked = Math.Max(asked, StaleTokenMs / 1000);
            delay ??= (Math.Clamp(asked, 0, RetryAfterMaxSeconds) * 1000) + (isMoving
                ? Scheduler.RandomUpTo(MoveDelayMaxMs)
                : Scheduler.Backoff(_failures, _options.ReconnectMinDelay.TotalMilliseconds, Math.Min(_options.ReconnectMaxDelay.TotalMilliseconds, PaceMs)));
            _retry.Set(delay.Value);
            return TimeSpan.FromMilliseconds(delay.Value);
        }

        private void ReleaseLink(DunlinException reason)
        {
            var link = _link;
            (_link, _isSwitching) = (null, false);
            _gatherer?.HandleDisconnected();
            _login.Stop();
            _heartbeats.Stop();
            foreach (var alarm in new[] { _retry, _connectDeadline, _leave, _ack, _slowSwitch, _redial }) alarm.Clear();
            // TCP has no close code, so send a kick to end the session.
            bool endsSession = reason.Kind is ErrorKind.Closed or ErrorKind.OtherUser;
            bool needsKick = endsSession && _address.Scheme is "tcp" or "tls" && _session.IsGranted;
            if (needsKick && State == ClientState.Connected) link?.SendControl(PacketType.Kick);
            link?.Close(reason);
        }

        private void ReleaseAll()
        {
            _session.End(null);
            _queued.Clear();
            _held.Clear();
            foreach (var stay in Stays.ToArray()) stay.Dispose();
        }
    }
}
