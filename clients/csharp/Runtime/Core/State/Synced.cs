// A room's synchronized state. Decides which pushes belong to it and when to request a snapshot. See
// docs/protocol/state.md.
//
// Invariant: a handle has at most one `$sync` in flight.
using System;
using System.Linq;
using System.Threading;
using System.Threading.Tasks;

namespace Dunlin
{
    /// <summary>
    /// A room's state as this member sees it. The value remains available while disconnected and after the
    /// handle ends. Disposing the handle only leaves the room if <see cref="SyncOptions{TAnswer}.IsTied"/> or
    /// <see cref="SyncOptions{TAnswer}.Leave"/> is set.
    /// </summary>
    public class Synced : Membership
    {
        /// <summary>A room sends a member at most one snapshot in this time.</summary>
        private const double SyncIntervalMs = 1_000;
        /// <summary>
        /// Delay between a <c>$sync</c> response and its retry. It doubles, so that a large snapshot on a
        /// slow link isn't requested over and over.
        /// </summary>
        private const double SnapshotWaitMs = 3_000;
        private const double SnapshotWaitMaxMs = 30_000;
        /// <summary>
        /// How many <c>$sync</c> rejections may arrive before the notice that the room was lost.
        /// </summary>
        private const int NotInRoomMax = 2;
        /// <summary>
        /// How much each push may set the estimate of the room's clock back, so that it follows a slower
        /// clock.
        /// </summary>
        private const double ClockDriftMs = 1;
        /// <summary>
        /// A device is assumed to have slept if its wall clock gains this much on its monotonic clock.
        /// </summary>
        private const double SleepMinMs = 500;
        /// <summary>How many of its previous rooms a client recognizes late snapshots from.</summary>
        private const int RecentRoomsMax = 16;
        /// <summary>
        /// How long a request waits for the handle to be live. A cluster replaces a lost node sooner.
        /// </summary>
        private const double LiveWaitMaxMs = 15_000;
        private const double LiveRetryMs = 200;

        private readonly string _service;
        private readonly SyncOptions<JsonValue> _options;
        private readonly Replica _replica;
        private readonly PushAcks _acks;
        private readonly LiveQueue _liveQueue;
        private readonly Scheduler.Alarm _retry;
        private readonly Listeners<Action> _updated;
        /// <summary>
        /// The join request and its response as JSON; <c>null</c> while the session has to enter.
        /// </summary>
        private string? _entry;
        /// <summary>The same, but kept while the session enters again.</summary>
        private string? _lastEntry;
        private double _enteredAt;
        /// <summary>Key of the room, from the last snapshot.</summary>
        private string? _key;
        /// <summary>
        /// Whether this is the most recent handle to join this service (or, with <c>many</c>, this room).
        /// </summary>
        private bool _isLastEntered;
        /// <summary>
        /// Whether the session may have left the room since it entered. A gap between nodes alone does not
        /// mean that.
        /// </summary>
        private bool _mayBeOut;
        /// <summary>
        /// Whether the current value needs a snapshot to confirm it: after a gap, after sleep, or after what
        /// may be a lost room's late snapshot.
        /// </summary>
        private bool _isInDoubt;
        /// <summary>
        /// The last snapshot of an unknown room during the join request. It is this handle's if the request
        /// finds that room finished.
        /// </summary>
        private byte[]? _lastState;
        /// <summary>From the last <c>$room.opened</c>.</summary>
        private (string? Room, string? Id, double Time, string? Ticket) _opened;
        /// <summary>Decides whether the value is final when the room closes.</summary>
        private LastPush _lastPush;
        /// <summary>The time of the last push, or 0 if it came from a previous room with this key.</summary>
        private double _pushedAt;
        /// <summary>The time of the last <c>$room.called</c> since the room opened, or 0.</summary>
        private double _calledAt;
        /// <summary>Set while the room's tick keeps failing.</summary>
        private DunlinException? _tickError;
        /// <summary>Identifies the <c>$sync</c> in flight.</summary>
        private object? _request;
        private double _requestedAt = double.NegativeInfinity;
        /// <summary>
        /// The number of <c>$sync</c> calls since the last snapshot, and how many found no membership.
        /// </summary>
        private (int All, int NotInRoom) _attempts;
        /// <summary>The room's clock minus the client's, estimated from the lowest-latency push.</summary>
        private double _clockOffsetMs;
        /// <summary>The wall clock minus the client's clock, when they were last compared.</summary>
        private double _dayOffsetMs;

        /// <summary>
        /// Enters a room, and follows its state. Generated classes call this; other code calls
        /// <see cref="DunlinClient.Sync"/>.
        /// </summary>
        protected internal Synced(DunlinClient client, Request request, SyncOptions<JsonValue>? options) : this(client, request.Service, options ?? new())
        {
            lock (client.SyncRoot)
            {
                if (IsEnded) return;
                // A stay doesn't know the key from a snapshot.
                Owned.Add(client.On("$room.left", HandleLeft));
                Owned.Add(client.On("$room.ended", push => HandleLeft(push["reason"].IsText(EndReasons.Closed) ? push : JsonValue.Missing)));
                Owned.Add(client.On("$room.ended", HandleLoss));
                Owned.Add(client.On("$room.lost", HandleLoss));
                Owned.Add(client.On("$room.called", HandleReceipt));
                // The request enters its room even if the handle is disposed before the response.
                Remember(string.Concat(request.Body.Items.Append(request.Body).Where(static field => field.Text != null)));
                var hooks = new StayOptions
                {
                    Room = _options.Room,
                    Follows = true,
                    Opens = _options.StartsOver,
                    Entering = () => Reset(null),
                    Opened = HandleOpened,
                    Failed = HandleEntryFailure,
                    Finished = HandleFinished,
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
            _liveQueue = new(client);
            lock (client.SyncRoot)
            {
                client.SyncedRooms.Add(this);
                Owned.Add(client.OnBytes("$patch", HandlePush));
                Start();
            }
        }

        private enum LastPush
        {
            /// <summary>A push may have been lost after the last applied one.</summary>
            Unknown,
            Patch,
            Snapshot,
        }

        /// <summary>Raised once per push that changes the value, after the node events.</summary>
        public event Action Updated { add => _updated.Add(value); remove => _updated.Remove(value); }

        /// <summary>
        /// An object with a field for each part. It is missing before the first snapshot, after a logout, and
        /// if the room has closed without its final state arriving.
        /// </summary>
        public StateNode Value => _replica.Root;

        /// <summary>
        /// The room's clock as of the last push. It goes backward after a crash or a new start.
        /// </summary>
        public TimeSpan Time => TimeSpan.FromTicks(unchecked(_replica.Time * TimeSpan.TicksPerMillisecond));

        /// <summary>
        /// An estimate of the room's current time, for example for a countdown. Zero before the first
        /// snapshot. It lags by the push latency and accounts for device sleep.
        /// </summary>
        public TimeSpan Now
        {
            get
            {
                lock (Client.SyncRoot)
                {
                    if (!Value.HasValue) return TimeSpan.Zero;
                    NoticeSleep();
                    return TimeSpan.FromTicks((long)((Client.Scheduler.Now + _clockOffsetMs) * TimeSpan.TicksPerMillisecond));
                }
            }
        }

        /// <summary>Whether the session leaves the room with the last handle.</summary>
        internal bool IsTied { get; set; }

        private protected override bool HasBegun => Value.HasValue;

        private protected override bool IsStalled => (_mayBeOut && _entry == null) || _tickError != null;

        internal int UserEpoch => Client.UserEpoch;

        internal int HoldCount => Client.HoldCount;

        internal bool IsHeld(int holdCount) => Client.IsHeld(holdCount);

        /// <summary>
        /// Makes a request to the room once the handle is live, and retries it after 409 <c>not_in_room</c>,
        /// which means that it didn't run. Use it for moves that must wait out a failover. Requests
        /// that wait for one handle are sent in order, unless they wait for a login.
        /// </summary>
        /// <exception cref="DunlinException">
        /// Any other error of the request, or <see cref="ErrorKind.NotConnected"/> if the handle ends or 15 s
        /// pass first.
        /// </exception>
        public async Task WhenLiveAsync(Func<Task> request, CancellationToken cancellationToken = default)
        {
            int epoch = UserEpoch;
            double deadline = Client.Scheduler.Now + LiveWaitMaxMs;
            var call = _liveQueue.Begin();
            try
            {
                for (; !IsEnded && Client.Scheduler.Now < deadline; await PauseAsync(call))
                {
                    cancellationToken.ThrowIfCancellationRequested();
                    Client.RequireUser(epoch);
                    if (!IsLive || _liveQueue.First != call) continue;
                    try
                    {
                        // A room that admits guests can be live before the login.
                        if (Client.StartUnlessHeld(epoch, call.HoldCount, request) is not { } attempt) continue;

                        _liveQueue.Remove(call);
                        await attempt;
                        return;
                    }
                    catch (DunlinException error) when (error.Reason == ErrorReasons.NotInRoom)
                    {
                        // The notice of the lost room follows.
                        _liveQueue.Add(call);
                    }
                }

                // A change of user also ends the handle.
                Client.RequireUser(epoch);
            }
            finally
            {
                _liveQueue.Remove(call);
            }
            throw new DunlinException(ErrorKind.NotConnected, "cannot send the request: the room is not live");
        }

        /// <inheritdoc cref="WhenLiveAsync(Func{Task}, CancellationToken)"/>
        public async Task<T> WhenLiveAsync<T>(Func<Task<T>> request, CancellationToken cancellationToken = default)
        {
            T response = default!;
            await WhenLiveAsync(async () => { response = await request(); }, cancellationToken);
            return response;
        }

        /// <summary>Keeps applying patches, because the room may end before the request runs.</summary>
        internal override void HandleEntering()
        {
            _mayBeOut = true;
            Reset(null);
        }

        internal void HandleEntered(JsonValue body, JsonValue answer)
        {
            foreach (var room in Client.SyncedRooms.FindAll(HasSameSeat)) room._isLastEntered = room == this;
            (IsCurrent, _mayBeOut, _isInDoubt, _lastState) = (IsCurrent && !_mayBeOut, false, true, null);
            if (!IsCurrent)
            {
                // Patches are ignored until the next snapshot.
                _lastPush = LastPush.Unknown;
                _acks.Stop();
            }
            _enteredAt = Client.Scheduler.Now;
            _lastEntry = $"{body}{answer}";
            Reset(_lastEntry);
            Remember(_lastEntry);
            // The callback runs first, so that it can dispose the handle.
            Client.Scheduler.Call(_options.Entered, answer);
            RequestSnapshot();
        }

        private protected override void Release()
        {
            Forget(null);
            _acks.Stop();
            _lastState = null;
            Client.SyncedRooms.Remove(this);
            if (Status.Reason == EndReasons.LoggedOut || (Status.Reason == EndReasons.Closed && _lastPush == LastPush.Unknown))
            {
                // The next user must not see private parts, and a stale value must not pass for the result.
                _replica.Clear();
                Value.Watchers.Raise();
            }
            Value.Watchers.Clear();
            _updated.Clear();

            // A release names only the service, so it would also end a seat that the server has assigned
            // since. Another handle still inherits the tie.
            bool isUnseated = _lastEntry != null && Status.Reason is "changed" or EndReasons.Closed or EndReasons.LoggedOut
                or EndReasons.Lost or EndReasons.Removed or EndReasons.Replaced;
            if (IsTied && (!isUnseated || Client.SyncedRooms.Exists(HasSameSeat))) Client.Release(_service, _options.Room);
            if (Status.Reason == EndReasons.Left && !Client.SyncedRooms.Exists(HasSameSeat)) Client.Scheduler.Call(_options.Leave);
        }

        internal bool HasSeat(string service, string? room) => service == _service && room == _options.Room;

        private bool HasSameSeat(Synced other) => other.HasSeat(_service, _options.Room);

        private static bool NamesKey(string? json, string? key) =>
            json != null && key != null && json.Contains(((JsonValue)key).ToString(), StringComparison.Ordinal);

        /// <summary>
        /// Also ends when the status changes, because a closed client may run no more timers.
        /// </summary>
        private Task<bool> PauseAsync(LiveQueue.Call call)
        {
            var paused = new TaskCompletionSource<bool>();
            lock (Client.SyncRoot)
            {
                if (IsEnded) return Task.FromResult(true);
                StatusChanged += Finish;
                call.Wake = () => Finish(Status);
                new Scheduler.Alarm(Client.Scheduler, () => Finish(Status)).Set(LiveRetryMs);
            }
            return paused.Task;

            void Finish(SyncStatus status)
            {
                StatusChanged -= Finish;
                Client.Scheduler.Defer(() => paused.TrySetResult(true));
            }
        }

        private void Remember(string json)
        {
            if (_options.Room == null) Client.RecentEntries.Add((_service, json));
            // Each room takes two items: its request and its response.
            if (Client.RecentEntries.Count > 2 * RecentRoomsMax) Client.RecentEntries.RemoveAt(0);
        }

        /// <summary>
        /// Whether a snapshot is from a room that a previous request entered, rather than this handle's.
        /// </summary>
        private bool IsLate(string? key)
        {
            // The server may derive a key that the request doesn't name, so the retry of `$sync` settles any
            // doubt.
            bool expectsNamed = NamesKey(_lastEntry, _key) || Client.Scheduler.Now - _enteredAt < SnapshotWaitMs;
            return expectsNamed && !NamesKey(_lastEntry, key) && Client.RecentEntries.Exists(entry => entry.Service == _service && NamesKey(entry.Json, key));
        }

        private void HandleReceipt(JsonValue push)
        {
            if (push["id"].Text == _opened.Id) _calledAt = push["time"].AsDouble();
        }

        private void HandleEntryFailure(DunlinException error, bool isRetried)
        {
            bool isLost = _opened.Ticket != null && (error.Code, error.Reason) is (404, ErrorReasons.NoRoom);
            if (isLost) End(EndReasons.Lost, error);
            else HandleFailure(error, isRetried);
        }

        private void HandleLeft(JsonValue push)
        {
            if (NamesRoom(push)) End(push["reason"].Text ?? "");
        }

        private void HandleLoss(JsonValue push) => _mayBeOut |= push["service"].IsText(_service) && IsOwnKey(push["room"].Text);

        /// <summary>
        /// Whether a key is the last snapshot's or, before the first, one that the last entry named.
        /// </summary>
        private bool IsOwnKey(string? key) => _key == null ? NamesKey(_lastEntry, key) : key == _key;

        private bool NamesRoom(JsonValue push) => _key != null && push["service"].IsText(_service) && push["room"].IsText(_key);

        /// <summary>Whether a room can be this handle's.</summary>
        private bool MayConcern(string? service, string? key) => service == _service && (_options.Room ?? key) == key;

        private void HandleOpened(JsonValue push)
        {
            if (!MayConcern(push["service"].Text, push["room"].Text)) return;
            var before = _opened;
            _opened = (push["room"].Text, push["id"].Text, push["time"].AsDouble(), push["ticket"].Text);
            // A snapshot follows, unless the room has finished without this member.
            _lastPush = LastPush.Unknown;
            _lastState = null;

            if (before.Ticket != null && _opened.Ticket != before.Ticket)
            {
                // The two rooms' clocks are unrelated.
                _setback.HasStartedOver = true;
                _pushedAt = 0;
            }
            else if (NamesRoom(push) && _opened.Room == before.Room && _opened.Id != before.Id)
            {
                // An ID that the room doesn't know was never saved.
                var kept = push["kept"];
                CountUndone(kept.HasValue ? kept[before.Id ?? ""].NumberOr(Math.Min(_opened.Time, before.Time)) : _opened.Time);
            }
            else
            {
                return;
            }
            _calledAt = 0;
            Resync(null);
        }

        /// <summary>The room was loaded from a save, which was made at this time.</summary>
        private void CountUndone(double savedAt)
        {
            // After two crashes without a snapshot between them, the earlier save counts.
            double undoneMs = Math.Max(_setback.Undone?.TotalMilliseconds ?? 0, Math.Max(_pushedAt, _calledAt) - savedAt);
            _setback.Undone = TimeSpan.FromMilliseconds(undoneMs);
            _setback.HasUndoneCalls |= _calledAt > savedAt;
        }

        private void HandleFinished(string? key)
        {
            // A finished room sends its final state as a snapshot.
            if (_lastPush == LastPush.Patch) _lastPush = LastPush.Unknown;
            if (_lastState is not { } push) return;
            try
            {
                var reader = new ByteReader(push);
                var head = new PushHead(ref reader);
                if ((key ?? head.Key) != head.Key || !_replica.TryApply(push, out bool isChanged)) return;
                SetClock(head);
                _lastPush = LastPush.Snapshot;
                if (isChanged) RaiseChanges();
            }
            catch (FormatException cause)
            {
                _lastPush = LastPush.Unknown;
                End(EndReasons.Closed, DunlinException.Malformed("push of $patch", cause));
            }
        }

        private void HandlePush(ReadOnlySpan<byte> push)
        {
            if (IsEnded) return;
            try
            {
                var reader = new ByteReader(push);
                var head = new PushHead(ref reader);
                // An entry's first snapshot can arrive after a gap has started the next request.
                if (_entry == null && head.IsSnapshot && !IsOwnKey(head.Key))
                {
                    // Until the request returns, this may belong to another room.
                    if (MayConcern(head.Service, head.Key)) _lastState = push.ToArray();
                    return;
                }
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
        /// Whether a snapshot belongs to this room. Without <c>many</c>, another room's snapshot means that
        /// the session has switched rooms.
        /// </summary>
        private bool TakesSnapshot(PushHead head)
        {
            if (head.Service != _service) return false;
            if (_options.Room != null) return head.Key == _options.Room;
            if (head.Key == _key) return true;
            if (_isLastEntered && IsLate(head.Key))
            {
                _isInDoubt = true;
                PlanRequest();
                return false;
            }
            if (!IsCurrent && (_isLastEntered || NamesKey(_lastEntry, head.Key))) return true;
            // One of the two snapshots was a straggler from the previous room. The next one settles which.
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
            SetClock(head);
            _lastPush = head.IsSnapshot ? LastPush.Snapshot : LastPush.Patch;
            _pushedAt = head.Time;
            _acks.HandleApplied(head.Time, length);
            var failed = Value["$failed"];
            if (failed.Count == 0 || !failed.Items.Any(static name => name.IsText("$tick"))) _tickError = null;
            else _tickError ??= DunlinException.TickFailed();
            UpdateStatus(_tickError);
            if (isChanged) RaiseChanges();
        }

        private void RaiseChanges()
        {
            Value.Watchers.Raise();
            _updated.Raise();
        }

        private void SetClock(PushHead head)
        {
            // A snapshot may come from a different clock, so it replaces the estimate.
            if (head.IsSnapshot) (_clockOffsetMs, _dayOffsetMs) = (double.NegativeInfinity, Client.Scheduler.DayOffset);
            else NoticeSleep();
            _clockOffsetMs = Math.Max(head.Time - Client.Scheduler.Now, _clockOffsetMs - ClockDriftMs);
        }

        /// <summary>
        /// Many devices stop their monotonic clock during sleep. The user could also have changed the wall
        /// clock, so a snapshot must confirm the correction.
        /// </summary>
        private void NoticeSleep()
        {
            double before = _dayOffsetMs;
            _dayOffsetMs = Client.Scheduler.DayOffset;
            if (_dayOffsetMs - before < SleepMinMs) return;
            (_clockOffsetMs, _isInDoubt) = (_clockOffsetMs + _dayOffsetMs - before, true);
            PlanRequest();
        }

        /// <summary>A push is missing, or cannot be applied.</summary>
        private void Resync(DunlinException? error)
        {
            IsCurrent = false;
            _lastPush = LastPush.Unknown;
            PlanRequest();
            UpdateStatus(error ?? Status.Error);
        }

        private void PlanRequest()
        {
            if (_entry != null && !_retry.IsSet && _request == null) _retry.SetOrFire(_requestedAt + SyncIntervalMs - Client.Scheduler.Now);
        }

        /// <summary>
        /// Calls <c>$sync</c> and schedules retries until a snapshot arrives, which may be before or after
        /// the response.
        /// </summary>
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
            if (entry == null) _lastPush = LastPush.Unknown;
            Forget(entry);
            UpdateStatus(entry == null ? Status.Error : null);
        }

        /// <summary>Forgets the previous join and its <c>$sync</c> calls.</summary>
        private void Forget(string? entry)
        {
            (_entry, _request, _attempts) = (entry, null, default);
            _retry.Clear();
        }
    }
}
