// The synchronized state of a room: which pushes belong to it, and when it asks for a snapshot. See docs/protocol/state.md.
//
// Invariant: a handle has at most one `$sync` in flight.
using System;

namespace Dunlin
{
    /// <summary>
    /// The state of a room as this member sees it. It keeps its value while the client is away, and after its end. Without
    /// <see cref="SyncOptions{TAnswer}.IsTied"/> or <see cref="SyncOptions{TAnswer}.Leave"/>, the session remains in the room when the handle is disposed.
    /// </summary>
    public class Synced : Membership
    {
        /// <summary>A room sends a member at most one snapshot in this time.</summary>
        private const double SyncIntervalMs = 1_000;
        /// <summary>
        /// Time from the answer of <c>$sync</c> to its retry. It doubles, because a long snapshot on a slow link must not be requested
        /// again and again.
        /// </summary>
        private const double SnapshotWaitMs = 3_000;
        private const double SnapshotWaitMaxMs = 30_000;
        /// <summary>Number of refusals of <c>$sync</c> that may precede the notice of a lost room.</summary>
        private const int NotInRoomMax = 2;
        /// <summary>How much each push may set the estimate of the room's clock back, so that it follows a slower clock.</summary>
        private const double ClockDriftMs = 1;

        private readonly string _service;
        private readonly SyncOptions<JsonValue> _options;
        private readonly Replica _replica;
        private readonly PushAcks _acks;
        private readonly Scheduler.Alarm _retry;
        private readonly Listeners<Action> _updated;
        /// <summary>The entering request and its answer as JSON; <c>null</c> while the session has to enter.</summary>
        private string? _entry;
        /// <summary>Key of the room, from the last snapshot.</summary>
        private string? _key;
        /// <summary>Whether no other handle for this service, or with <c>many</c> for this room, has entered later.</summary>
        private bool _isLastEntered;
        /// <summary>
        /// Whether the snapshot has replaced a current one of another stream. Either may be a late one of a lost room, and the next one
        /// decides.
        /// </summary>
        private bool _isInDoubt;
        /// <summary>Identifies the <c>$sync</c> in flight.</summary>
        private object? _request;
        private double _requestedAt = double.NegativeInfinity;
        /// <summary>Calls of <c>$sync</c> since the last snapshot, and those of them that found no membership.</summary>
        private (int All, int NotInRoom) _attempts;
        /// <summary>The room's clock minus the client's, by the push with the least delay.</summary>
        private double _clockOffsetMs;

        /// <summary>Enters a room, and follows its state. Generated classes call this; other code calls <see cref="DunlinClient.Sync"/>.</summary>
        protected internal Synced(DunlinClient client, Request request, SyncOptions<JsonValue>? options) : this(client, request.Service, options ?? new())
        {
            lock (client.SyncRoot)
            {
                if (IsEnded) return;
                // A stay recognizes its room only if the request or the answer contains the key.
                Owned.Add(client.On("$room.left", HandleLeft));
                Owned.Add(client.On("$room.ended", push => HandleLeft(push["reason"].IsText(EndReasons.Closed) ? push : JsonValue.Missing)));
                var hooks = new StayOptions<JsonValue>
                {
                    Again = _options.Again,
                    Entering = () =>
                    {
                        HandleEntering();
                        client.FollowNext();
                    },
                    Failed = HandleFailure,
                    Ended = reason => End(reason),
                };
                Owned.Add(client.Stay(request.Route, request.Body, answer => HandleEntered(request.Body, answer), hooks));
            }
        }

        /// <summary>Follows a room that the caller enters.</summary>
        internal Synced(DunlinClient client, string service, SyncOptions<JsonValue> options) : base(client)
        {
            (_service, _options, _replica, IsTied) = (service, options, new Replica(client.Scheduler), options.IsTied);
            (_acks, _retry, _updated) = (new(client, service, options.Room), new(client.Scheduler, RequestSnapshot), new(client.Scheduler));
            lock (client.SyncRoot)
            {
                client.SyncedRooms.Add(this);
                Owned.Add(client.OnBytes("$patch", HandlePush));
                Start();
            }
        }

        /// <summary>A push has changed the value. Raised once, after the events of the nodes.</summary>
        public event Action Updated { add => _updated.Add(value); remove => _updated.Remove(value); }

        /// <summary>An object with a field for each part; missing before the first snapshot.</summary>
        public StateNode Value => _replica.Root;

        /// <summary>The room's clock at the last push. It can go back when the room is lost and opened again.</summary>
        public TimeSpan Time => TimeSpan.FromTicks(unchecked(_replica.Time * TimeSpan.TicksPerMillisecond));

        /// <summary>
        /// An estimate of the room's clock at this moment, for a countdown; zero before the first snapshot. It is late by the time that
        /// a push takes to arrive.
        /// </summary>
        public TimeSpan Now => TimeSpan.FromTicks(Value.HasValue ? (long)((Client.Scheduler.Now + _clockOffsetMs) * TimeSpan.TicksPerMillisecond) : 0);

        /// <summary>Whether the session leaves the room with the last handle.</summary>
        internal bool IsTied { get; set; }

        private protected override bool HasBegun => Value.HasValue;

        internal override void HandleEntering() => Reset(null);

        internal void HandleEntered(JsonValue body, JsonValue answer)
        {
            foreach (var room in Client.SyncedRooms.FindAll(HasSameSeat)) room._isLastEntered = room == this;
            Reset($"{body}{answer}");
            // The callback runs first, so that it can dispose the handle.
            Client.Scheduler.Call(_options.Entered, answer);
            RequestSnapshot();
        }

        private protected override void Release()
        {
            Forget(null);
            Client.SyncedRooms.Remove(this);
            Value.Watchers.Clear();
            _updated.Clear();
            if (IsTied) Client.Release(_service, _options.Room);
            if (Status.Reason == EndReasons.Left && !Client.SyncedRooms.Exists(HasSameSeat)) Client.Scheduler.Call(_options.Leave);
        }

        internal bool HasSeat(string service, string? room) => service == _service && room == _options.Room;

        private bool HasSameSeat(Synced other) => other.HasSeat(_service, _options.Room);

        private void HandleLeft(JsonValue push)
        {
            // While the session enters, the push may be about an earlier visit.
            if (_entry != null && _key != null && push["service"].IsText(_service) && push["room"].IsText(_key)) End(push["reason"].Text ?? "");
        }

        private void HandlePush(ReadOnlySpan<byte> push)
        {
            // Until the session has entered, pushes may be those of another room.
            if (_entry == null) return;
            try
            {
                var reader = new ByteReader(push);
                var head = new PushHead(ref reader);
                bool isOwn = head.IsSnapshot ? TakesSnapshot(head) : IsCurrent && head.Stream == _replica.Stream && head.Time > _replica.Time;
                bool isRival = IsCurrent && head.Stream != _replica.Stream;
                if (!isOwn) return;
                if (_replica.TryApply(push, out bool isChanged)) HandleApplied(head, push.Length, isRival, isChanged);
                else Resync(null);
            }
            catch (FormatException cause)
            {
                Resync(DunlinException.Malformed("push of $patch", cause));
            }
        }

        /// <summary>
        /// Whether a snapshot is that of this room. Without <c>many</c>, one of another room shows that the session has changed rooms.
        /// </summary>
        private bool TakesSnapshot(PushHead head)
        {
            if (head.Service != _service) return false;
            if (_options.Room != null) return head.Key == _options.Room;
            if (head.Key == _key) return true;
            if (!IsCurrent && (_isLastEntered || _entry!.Contains(((JsonValue)head.Key).ToString(), StringComparison.Ordinal))) return true;
            // One of the two snapshots was a late one of the previous room, and the next one decides.
            if (_isLastEntered) Resync(null);
            else End(EndReasons.Switched);
            return false;
        }

        private void HandleApplied(PushHead head, int length, bool isRival, bool isChanged)
        {
            if (head.IsSnapshot)
            {
                (_key, IsCurrent, _isInDoubt, _attempts) = (head.Key, true, isRival, default);
                _retry.Clear();
                if (isRival) PlanRequest();
            }
            // A snapshot may be that of another clock.
            _clockOffsetMs = Math.Max(head.Time - Client.Scheduler.Now, head.IsSnapshot ? double.NegativeInfinity : _clockOffsetMs - ClockDriftMs);
            _acks.HandleApplied(head.Time, length);
            UpdateStatus(null);
            if (!isChanged) return;
            Value.Watchers.Raise();
            _updated.Raise();
        }

        /// <summary>A push is missing, or cannot be applied.</summary>
        private void Resync(DunlinException? error)
        {
            IsCurrent = false;
            PlanRequest();
            UpdateStatus(error ?? Status.Error);
        }

        private void PlanRequest()
        {
            if (!_retry.IsSet && _request == null) _retry.SetOrFire(_requestedAt + SyncIntervalMs - Client.Scheduler.Now);
        }

        /// <summary>Calls <c>$sync</c>, and plans its retry until a snapshot has arrived, which may be before or after the answer.</summary>
        private void RequestSnapshot()
        {
            if (_entry == null) return;
            object request = _request = new object();
            _requestedAt = Client.Scheduler.Now;
            Client.Call(new Request($"{_service}.$sync", new JsonObject { ["room"] = _options.Room ?? JsonValue.Missing }), (_, error) =>
            {
                if (_request == request) HandleSyncResult(error);
            });
        }

        private void HandleSyncResult(DunlinException? error)
        {
            _request = null;
            if (IsCurrent && !_isInDoubt) return;
            bool isFinal = error?.Reason is ErrorReasons.NotInRoom or ErrorReasons.NoRoom
                ? ++_attempts.NotInRoom > NotInRoomMax
                : error is { Kind: ErrorKind.Server, IsTemporary: false };
            if (isFinal)
            {
                End(EndReasons.Refused, error);
                return;
            }
            _retry.Set(Math.Min(SnapshotWaitMs * Math.Pow(2, _attempts.All), SnapshotWaitMaxMs));
            // The first failure is not reported, because the retry usually succeeds.
            if (++_attempts.All > 1) UpdateStatus(error ?? Status.Error ?? new DunlinException(ErrorKind.Timeout, $"no snapshot from {_service}"));
        }

        private void Reset(string? entry)
        {
            if (IsEnded) return;
            Forget(entry);
            UpdateStatus(entry == null ? Status.Error : null);
        }

        /// <summary>Forgets the previous membership, except for its value.</summary>
        private void Forget(string? entry)
        {
            (_entry, IsCurrent, _request, _attempts) = (entry, false, null, default);
            _retry.Clear();
            _acks.Stop();
        }
    }
}
