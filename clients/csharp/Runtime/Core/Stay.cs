// A join request that is resent whenever the session may have left the room or missed pushes.
//
// Invariant: a stay has at most one request in flight.
using System;
using System.Collections.Generic;
using System.Linq;

namespace Dunlin
{
    /// <summary>Optional callbacks of a <see cref="Stay"/>.</summary>
    public sealed class StayOptions
    {
        /// <summary>
        /// Runs when the request is due, and so before each attempt. Until the next response the session may
        /// not be a member.
        /// </summary>
        public Action? Entering { get; set; }

        /// <summary>
        /// Runs when the server ends the stay, with the reason <c>closed</c>, <c>removed</c>,
        /// <c>replaced</c> or <c>logged_out</c>. A finished room is <c>closed</c>, and
        /// <see cref="DunlinClient.LeaveRoomAsync"/> ends it with <c>left</c>. If the room is gone and the
        /// route can't open another, as with <c>create</c>, the error is reported and it ends with <c>lost</c>.
        /// </summary>
        public Action<string>? Ended { get; set; }

        /// <summary>
        /// Receives permanent errors, transient errors that persist, and the rejection by full servers. The
        /// second argument is whether the request will be retried.
        /// </summary>
        public Action<DunlinException, bool>? Failed { get; set; }

        /// <summary>
        /// The room's key, if the body doesn't contain it as a string. Room pushes and
        /// <see cref="DunlinClient.LeaveRoomAsync"/> go by it.
        /// </summary>
        public string? Room { get; set; }

        /// <summary>Whether to ignore the room pushes that would trigger a rejoin or end the stay.</summary>
        public bool IgnoresRooms { get; set; }

        /// <summary>
        /// Whether errors only go to <see cref="Failed"/>, and not to <see cref="DunlinClient.Error"/>.
        /// </summary>
        public bool IsSilent { get; set; }

        /// <summary>
        /// Runs before <see cref="Ended"/> if the request finds its room finished, and gets the room's key if
        /// the server names it.
        /// </summary>
        internal Action<string?>? Finished { get; set; }

        /// <summary>Receives the <c>$room.opened</c> pushes, except those of other stays.</summary>
        internal Action<JsonValue>? Opened { get; set; }

        /// <summary>
        /// Whether each request asks the room to send its state right away, ahead of its next round's events.
        /// </summary>
        internal bool Follows { get; set; }

        /// <summary>
        /// Whether another room may replace a lost one. A plain stay shows no state that it could contradict.
        /// </summary>
        internal bool Opens { get; set; } = true;
    }

    /// <summary>What has ended with the previous user.</summary>
    internal enum UserLoss
    {
        Session,
        Seats,
        /// <summary>This session began as a guest's, who keeps its seats.</summary>
        Nothing,
    }

    /// <summary>
    /// Keeps the session in a room. Disposing it ends the retries; the session remains in the room.
    /// </summary>
    public sealed class Stay : IDisposable
    {
        /// <summary>
        /// Backoff after transient errors. A cluster needs a few seconds before it can reopen a lost node's
        /// room.
        /// </summary>
        internal const double PauseMinMs = 500;
        internal const double PauseMaxMs = 10_000;
        /// <summary>
        /// How long the backoff stays short during a failover, so a match resumes as soon as possible.
        /// </summary>
        private const double FailoverMs = 4_000;
        private const double FailoverPauseMaxMs = 400;
        /// <summary>
        /// Transient errors are reported once they persist this long, which is longer than a cluster takes to
        /// replace a node.
        /// </summary>
        private const double ReportAfterMs = 10_000;
        /// <summary>Length of the key of a created room: 128 random bits in hexadecimal.</summary>
        private const int CreatedKeyLength = 32;

        private readonly DunlinClient _client;
        private readonly Action<JsonValue> _entered;
        private readonly StayOptions _options;
        private readonly Scheduler.Alarm _pause;
        private readonly Request _request;
        private readonly int _id;
        /// <summary>Names the room that the stay has entered, so that later requests return to it.</summary>
        private string? _ticket;
        /// <summary>That room's key.</summary>
        private string? _key;
        /// <summary>The last response; <c>null</c> before the first.</summary>
        private JsonValue? _answer;
        /// <summary>The current series of transient errors.</summary>
        private (int Count, double? Since, Notice Reported) _failures;
        private bool _isCalling;
        private bool _hasCalled;
        /// <summary>
        /// Whether the user has changed since the last request began. Unless it succeeds, there is no other.
        /// </summary>
        private bool _isOutdated;
        private bool _isRepeatDeferred;
        private bool _isEnded;

        /// <summary>The first <see cref="Repeat"/> starts it.</summary>
        internal Stay(DunlinClient client, Request request, Action<JsonValue> entered, StayOptions options)
        {
            (_client, _request, _entered, _options) = (client, request, entered, options);
            _id = client.NextStayId();
            _pause = new(client.Scheduler, Repeat);
            if (client.State != ClientState.Closed) client.Stays.Add(this);
        }

        /// <summary>
        /// What the application should know about a series of errors, from the least to the most specific.
        /// </summary>
        private enum Notice
        {
            Nothing,
            Delay,
            NodeFull,
        }

        /// <summary>
        /// Whether the next connection has to repeat the request, even if it resumes the session without a
        /// gap. That cuts a backoff short, because the previous gate may have caused the errors.
        /// </summary>
        internal bool IsDue => _isRepeatDeferred || _pause.IsSet;

        /// <summary>
        /// The longest wait that still lets the client return within the room's <c>rejoin</c>.
        /// </summary>
        internal double PaceMs { get; private set; } = double.PositiveInfinity;

        /// <summary>Resends the request now, after the in-flight one, or on the next connection.</summary>
        public void Repeat()
        {
            lock (_client.SyncRoot)
            {
                _pause.Clear();
                if (_isOutdated && !_isCalling && !_isEnded) End(EndReasons.LoggedOut);
                _isRepeatDeferred = true;
                if (!_isEnded) _client.Scheduler.Call(_options.Entering);
                if (_isEnded || _isCalling || _client.State != ClientState.Connected) return;
                (_isRepeatDeferred, _isCalling, _hasCalled) = (false, true, true);
                // If the previous user's stay displaced the next user, two logins could replace each other forever.
                _client.Call(_request, HandleResult, _answer == null ? null : () => HandleLeft(EndReasons.Replaced), Announcements);
            }
        }

        /// <summary>Ends the stay without notifying the server.</summary>
        public void Dispose()
        {
            lock (_client.SyncRoot)
            {
                _isEnded = true;
                _pause.Clear();
                _client.Stays.Remove(this);
            }
        }

        internal void HandleOpened(JsonValue push)
        {
            if (_options.IgnoresRooms || _isEnded) return;
            // All rooms of a service have the same pace, so the key doesn't matter.
            double pace = push["pace_ms"].NumberOr(0);
            if (push["service"].IsText(_request.Service)) PaceMs = pace > 0 ? pace : double.PositiveInfinity;
            if (push["stay"].NumberOr(_id) != _id) return;

            if (push["stay"].HasValue && push["ticket"].Text is string ticket)
            {
                _ticket = ticket;
                _key = push["room"].Text;
            }
            _client.Scheduler.Call(_options.Opened, push);
        }

        /// <summary>Keeps the previous user's stay from entering as the next one.</summary>
        internal void HandleUserChange(UserLoss loss)
        {
            // Within a session, a running request may be the next user's login.
            bool continues = _isCalling ? loss != UserLoss.Session : loss == UserLoss.Nothing && !_pause.IsSet;
            if (_options.IgnoresRooms) return;
            if (!continues) HandleLeft(EndReasons.LoggedOut);
            _isOutdated = _isCalling || (_hasCalled && _answer == null);
        }

        /// <summary>Rejoins or ends the stays that a room push affects.</summary>
        internal static void HandleRoomEvent(Stay[] stays, string route, JsonValue push)
        {
            var ofService = Array.FindAll(stays, stay => !stay._options.IgnoresRooms && push["service"].IsText(stay._request.Service));
            if (route == "$room.left" || push["reason"].IsText("closed"))
            {
                foreach (var stay in OfRoom(ofService, push["room"].Text)) stay.HandleLeft(push["reason"].Text ?? "");
                return;
            }

            var ofRoom = Array.FindAll(ofService, stay => push["room"].Text is string key && stay.HasKey(key));
            // The server may derive the key from the body in its own way, and a redundant request is safer
            // than a missed one.
            foreach (var stay in ofRoom.Length > 0 ? ofRoom : ofService) stay.Repeat();
        }

        /// <summary>Ends the stays of a service, or of one of its rooms.</summary>
        internal static void Leave(Stay[] stays, string service, string? room)
        {
            var ofService = Array.FindAll(stays, stay => !stay._options.IgnoresRooms && stay._request.Service == service);
            foreach (var stay in room == null ? ofService : OfRoom(ofService, room))
            {
                if (!stay._isEnded) stay.End(EndReasons.Left);
            }
        }

        /// <summary>
        /// Selects the stays that end with a room. An integer in a body may be a level or a position that
        /// only happens to equal the key, so it counts only if no other stay matches.
        /// </summary>
        private static Stay[] OfRoom(Stay[] stays, string? key)
        {
            if (key == null) return Array.Empty<Stay>();

            var named = Array.FindAll(stays, stay => stay.HasKey(key));
            var numbered = Array.FindAll(stays, stay => stay.HasIntegerKey(key));
            return named.Length == 0 && numbered.Length == 1 ? numbered : named;
        }

        /// <summary>
        /// Whether a previously successful request may just be early: the old session still holds the seat,
        /// the new one hasn't logged in or joined its room yet, or the only node serving the route is
        /// restarting.
        /// </summary>
        private static bool IsTooEarly(DunlinException error) =>
            (error.Code, error.Reason) is (401, _) or (404, not ErrorReasons.NoRoom) or (409, ErrorReasons.Full or ErrorReasons.NotInRoom);

        /// <summary>
        /// A join request's key is its body or one of its fields. A newly created room's key can only be in
        /// the response and in <c>$room.opened</c>.
        /// </summary>
        private bool HasKey(string key) =>
            _options.Room == key || _key == key || _request.Body.IsText(key) || _request.Body.Items.Any(field => field.IsText(key))
            || (key.Length == CreatedKeyLength && _answer != null && _answer.ToString().Contains(key, StringComparison.Ordinal));

        private bool HasIntegerKey(string key) =>
            _options.Room == null && _request.Body.Items.Append(_request.Body).Any(field => field.IsInteger && field.ToString() == key);

        /// <summary>The notifications that precede a request.</summary>
        private IEnumerable<Request> Announcements()
        {
            if (!_options.IgnoresRooms && !_request.Route.StartsWith('$') && _client.TakesTickets)
            {
                var body = new JsonObject { ["id"] = _id, ["route"] = _request.Route };
                if (_ticket != null) body["ticket"] = _ticket;
                if (_options.Opens) body["opens"] = true;
                yield return new Request("$member.stay", body);
            }
            if (_options.Follows && _client.TakesMemberCalls) yield return new Request("$member.follow", new JsonObject());
        }

        private void HandleLeft(string reason)
        {
            // An event that precedes the first response belongs to a previous visit.
            if (_answer != null && !_isEnded) End(reason);
        }

        private void End(string reason)
        {
            Dispose();
            _client.Scheduler.Call(_options.Ended, reason);
        }

        private void HandleResult(byte[] bytes, DunlinException? error)
        {
            _isCalling = false;
            if (_isEnded) return;
            var answer = JsonValue.Missing;
            try
            {
                answer = JsonParser.ParseMessage(_request.Route, bytes);
            }
            catch (FormatException cause)
            {
                error = DunlinException.Malformed($"response to {_request.Route}", cause);
            }
            if (error == null) HandleAnswer(answer);
            else HandleError(error);
            if (_isRepeatDeferred) Repeat();
        }

        private void HandleAnswer(JsonValue answer)
        {
            (_answer, _failures, _isOutdated) = (answer, default, false);
            _client.Scheduler.Call(_entered, answer);
        }

        private void HandleError(DunlinException error)
        {
            // The details of a protobuf error are all strings.
            var finished = error.Details["finished"];
            bool isAbsent = (error.Code, error.Reason) is (404, ErrorReasons.NoRoom);
            if (isAbsent && (finished.DeepEquals(true) || finished.IsText("true")))
            {
                _client.Scheduler.Call(_options.Finished, error.Details["room"].Text);
                End(EndReasons.Closed);
                return;
            }
            if (isAbsent && _ticket != null)
            {
                Report(error, false);
                if (!_isEnded) End(EndReasons.Lost);
                return;
            }
            if ((error.Code, error.Reason) is (409, EndReasons.LoggedOut))
            {
                End(EndReasons.LoggedOut);
                return;
            }
            if (error.Kind == ErrorKind.Dropped || _client.State != ClientState.Connected)
            {
                // The client's state already reports this.
                (_isRepeatDeferred, _failures) = (true, default);
                return;
            }
            // An internal service error may be permanent.
            bool isRetried = error.Kind is ErrorKind.Timeout or ErrorKind.Overflow || (error.IsTemporary && error.Code != 500)
                || (_answer != null && IsTooEarly(error));
            if (!isRetried)
            {
                _failures = default;
                Report(error, false);
                return;
            }
            double now = _client.Scheduler.Now;
            double lasted = now - (_failures.Since ??= now);
            bool isFailover = (error.Code, error.Reason) is (503, ErrorReasons.Lost or ErrorReasons.NoHost) && lasted < FailoverMs;
            _pause.Set(isFailover ? _client.Scheduler.RandomUpTo(FailoverPauseMaxMs) : _client.Scheduler.Backoff(_failures.Count++, PauseMinMs, Math.Min(PauseMaxMs, PaceMs)));

            var notice = NoticeOf(error, lasted);
            if (notice <= _failures.Reported) return;
            _failures.Reported = notice;
            Report(error, true);
        }

        private static Notice NoticeOf(DunlinException error, double lasted)
        {
            if (error.IsNodeFull) return Notice.NodeFull;
            return error.Code == 429 || lasted >= ReportAfterMs ? Notice.Delay : Notice.Nothing;
        }

        private void Report(DunlinException error, bool isRetried)
        {
            _client.Scheduler.Call(() => _options.Failed?.Invoke(error, isRetried));
            if (!_options.IsSilent) _client.RaiseError(error);
        }
    }
}
