// A subscription to a channel. See docs/protocol/channels.md.
//
// Invariants: Position tracks the last delivered item or response. Pushes are ignored from the moment
// `subscribe` is due until its last page, which includes every item up to that point.
using System;
using System.Globalization;
using System.Linq;
using System.Threading;
using System.Threading.Tasks;

namespace Dunlin
{
    /// <summary>
    /// A channel subscription. Between resets, it delivers each item once and in order. Disposing the
    /// client's last handle for a channel unsubscribes.
    /// </summary>
    public class Channel : Membership
    {
        /// <summary>How long a read waits for the subscription.</summary>
        private const double LiveWaitMs = 10_000;

        private readonly ChannelSeat _seat;
        /// <summary>The body of the next <c>subscribe</c>.</summary>
        private readonly JsonObject _ask;
        private readonly Stay _stay;
        /// <summary>
        /// These listeners also receive ephemeral events, which <see cref="Received"/> filters out.
        /// </summary>
        private readonly Listeners<Action<ChannelItem>> _items;
        private readonly Listeners<Action<Erasure>> _erased;
        private readonly Listeners<Action> _reset;
        private readonly Listeners<Action> _cut;
        private Synced? _presence;
        private bool _hasEntered;

        /// <summary>
        /// Subscribes. Generated classes call this; other code calls <see cref="DunlinClient.Subscribe"/>.
        /// </summary>
        protected internal Channel(DunlinClient client, string name, SubscribeOptions? options) : base(client)
        {
            (Name, _items, _reset) = (name, new(client.Scheduler), new(client.Scheduler));
            (_erased, _cut) = (new(client.Scheduler), new(client.Scheduler));
            _ask = new JsonObject { ["last"] = options?.Last ?? JsonValue.Missing, ["data"] = options?.Data ?? JsonValue.Missing, ["pages"] = true };
            if (!string.IsNullOrEmpty(options?.Since)) _ask["since"] = options.Since;
            lock (client.SyncRoot)
            {
                _seat = ChannelSeat.Take(client, name);
                var hooks = new StayOptions { IgnoresRooms = true, Entering = HandleEntering, Failed = HandleFailure };
                if (options?.RetryDenied == true)
                {
                    hooks.Failed = (error, isRetried) => HandleFailure(error, isRetried || error.Code is 401 or 403);
                    client.LoginRenewed += HandleRenewal;
                }
                Owned.Add(_stay = client.Stay(_seat.RequestOf("subscribe", _ask), static answer => answer, HandleAnswer, hooks));
                Owned.Add(client.On("$channel.item", push => HandlePush(push, isPassing: false)));
                Owned.Add(client.On("$channel.event", push => HandlePush(push, isPassing: true)));
                Owned.Add(client.On("$channel.removed", HandleRemoved));
                Owned.Add(client.On("$room.lost", HandleLoss));
                Owned.Add(client.On("$room.ended", HandleLoss));
                // A previous handle's `unsubscribe` also triggers this, usually before this handle's
                // response.
                Owned.Add(client.On("$room.left", push => HandleLoss(IsCurrent ? push : JsonValue.Missing)));
                Start();
            }
        }

        /// <summary>
        /// Raised for every item. Clients can choose any event name, so check <see cref="ChannelItem.From"/>.
        /// </summary>
        public event Action<ChannelItem> Received
        {
            add => _items.Add(item => { if (!item.IsPassing) value(item); }, value);
            remove => _items.Remove(value);
        }

        /// <summary>
        /// Raised when the application erases items, possibly including ones this handle never delivered.
        /// Delete your copies of them.
        /// </summary>
        public event Action<Erasure> ItemsErased { add => _erased.Add(value); remove => _erased.Remove(value); }

        /// <summary>
        /// Fewer than the <see cref="SubscribeOptions.Last"/> items follow, because the channel has dropped
        /// earlier ones.
        /// </summary>
        public event Action HistoryCut { add => _cut.Add(value); remove => _cut.Remove(value); }

        /// <summary>
        /// Raised when items were missed. The <see cref="SubscribeOptions.Last"/> items follow, and may
        /// include some that were already delivered.
        /// </summary>
        public event Action Reset { add => _reset.Add(value); remove => _reset.Remove(value); }

        /// <summary>The channel name, as <c>namespace:key</c>.</summary>
        public string Name { get; }

        /// <summary>
        /// The last delivered item's position, or the channel's position when the handle subscribed.
        /// Initially <see cref="SubscribeOptions.Since"/>.
        /// </summary>
        public string? Position => _ask["since"].Text;

        private protected override bool HasBegun => Status.State != SyncState.Joining;

        /// <summary>
        /// Adds a listener for the application's items and ephemeral events with this name. Disposing the
        /// result removes it.
        /// </summary>
        public IDisposable On(string name, Action<ChannelItem> listener) => _items.Add(Only(name, isFromClient: false, listener));

        /// <summary>
        /// Like <see cref="On"/>, but for items and ephemeral events sent by clients, including this one.
        /// </summary>
        public IDisposable OnClient(string name, Action<ChannelItem> listener) => _items.Add(Only(name, isFromClient: true, listener));

        /// <summary>
        /// Tracks the channel's users, starting with the first call. The state has two parts: <c>members</c>
        /// (each user's info by ID) and <c>count</c>.
        /// </summary>
        public Synced Presence()
        {
            lock (Client.SyncRoot)
            {
                if (_presence != null && (_presence.Status.State != SyncState.Ended || IsEnded)) return _presence;
                _presence = new Synced(Client, _seat.Service, new SyncOptions<JsonValue> { Room = _seat.Key });
                if (Status.Reason != null) _presence.End(Status.Reason, Status.Error);
                else if (IsCurrent) _presence.HandleEntered(JsonValue.Null, JsonValue.Null);
                return _presence;
            }
        }

        /// <summary>
        /// Replaces this session's info as soon as possible, and restores it after each resubscribe.
        /// Rejections are reported through <see cref="DunlinClient.Error"/>.
        /// </summary>
        public void SetInfo(JsonValue info)
        {
            lock (Client.SyncRoot)
            {
                if (IsEnded) return;
                _seat.Info = info;
                if (IsCurrent) _seat.SendInfo();
            }
        }

        /// <summary>
        /// Like <see cref="SetInfo"/>, but keeps the fields that you omit. Null removes a field.
        /// </summary>
        public void UpdateInfo(JsonValue fields)
        {
            if (fields.Kind != JsonKind.Map) throw new ArgumentException("the info fields must be a JSON object", nameof(fields));
            string[] removed = fields.Keys.Where(name => fields[name].Kind == JsonKind.Null).ToArray();
            var given = fields.Without(fields.Keys.Where(name => !fields[name].HasValue).ToArray());
            lock (Client.SyncRoot) SetInfo(new JsonObject().With(_seat.Info ?? JsonValue.Null).With(given).Without(removed));
        }

        /// <summary>
        /// Publishes an item and returns its position. This and the methods below can fail like any request,
        /// and are not retried.
        /// </summary>
        public Task<string> SendAsync(string name, JsonValue? body = null, CancellationToken cancellationToken = default)
        {
            var fields = new JsonObject { ["event"] = name, ["body"] = body ?? JsonValue.Missing };
            return CallAsync("send", fields, static answer => answer["position"].AsString(), cancellationToken);
        }

        /// <summary>
        /// Sends an ephemeral event, which reaches the current subscribers and is not stored in the history.
        /// </summary>
        public Task PassAsync(string name, JsonValue? body = null, CancellationToken cancellationToken = default) =>
            CallAsync("pass", new() { ["event"] = name, ["body"] = body ?? JsonValue.Missing }, static answer => answer, cancellationToken);

        /// <summary>
        /// Returns the newest items before a position, 100 by default. Like the next two methods it waits up
        /// to 10 seconds for the subscription.
        /// </summary>
        public Task<HistoryPage> HistoryAsync(string? before = null, int? limit = null, CancellationToken cancellationToken = default)
        {
            var fields = new JsonObject { ["before"] = before ?? JsonValue.Missing, ["limit"] = limit ?? JsonValue.Missing };
            return ReadAsync("history", fields, static answer => new HistoryPage(answer), cancellationToken);
        }

        /// <summary>
        /// Returns the first items after a position, 100 by default. Fails with 409 if the position isn't in
        /// the channel's history.
        /// </summary>
        public Task<HistoryPage> HistoryAfterAsync(string after, int? limit = null, CancellationToken cancellationToken = default)
        {
            var fields = new JsonObject { ["after"] = after, ["limit"] = limit ?? JsonValue.Missing };
            return ReadAsync("history", fields, static answer => new HistoryPage(answer), cancellationToken);
        }

        /// <summary>
        /// Returns a page of users. Unlike presence, this also works with more than 1,000 users.
        /// </summary>
        public Task<MembersPage> MembersAsync(string? after = null, CancellationToken cancellationToken = default) =>
            ReadAsync("members", new() { ["after"] = after ?? JsonValue.Missing }, static answer => new MembersPage(answer), cancellationToken);

        internal override void HandleEntering()
        {
            IsCurrent = false;
            // An `unsubscribe` must not follow this request, and the info is sent after its response.
            _seat.CancelCall();
            _presence?.HandleEntering();
            UpdateStatus(Status.Error);
        }

        /// <summary>
        /// Adds a listener for a generated event. Items that can't be delivered to it are reported through
        /// <see cref="DunlinClient.Error"/>.
        /// </summary>
        protected void AddListener<T>(string name, Action<T> listener, Func<JsonValue, T> read)
        {
            _items.Add(Handle, (name, (Delegate)listener));

            void Handle(ChannelItem item)
            {
                if (item.From != null) return;
                if (item.Event == name) Client.Deliver(name, item.Body, read, listener);
                else if (item.Event == ChannelItem.TooLarge && item.Body["event"].IsText(name))
                {
                    Client.RaiseError(new DunlinException(ErrorKind.TooLong, $"an item {name} of {Name} is too large", item.Body));
                }
            }
        }

        /// <summary>Removes the listener of a generated event.</summary>
        protected void RemoveListener(string name, Delegate listener) => _items.Remove((name, listener));

        private protected override void Release()
        {
            // Release even after a removal or rejection: a `subscribe` may be in flight, or a previous one
            // may still be in effect.
            _seat.Release();
            Client.LoginRenewed -= HandleRenewal;
            _presence?.End(Status.Reason ?? EndReasons.Left, Status.Error);
            _items.Clear();
            _erased.Clear();
            _reset.Clear();
            _cut.Clear();
        }

        private static Action<ChannelItem> Only(string name, bool isFromClient, Action<ChannelItem> listener) => item =>
        {
            if (item.Event == name && (item.From != null) == isFromClient) listener(item);
        };

        /// <summary>Splits a position into its number and time. Returns -1 if it is malformed.</summary>
        private static (long Number, long Time) Split(string? position) =>
            position?.Split('-') is { Length: 2 } parts
            && long.TryParse(parts[0], NumberStyles.None, CultureInfo.InvariantCulture, out long number)
            && long.TryParse(parts[1], NumberStyles.None, CultureInfo.InvariantCulture, out long time) ? (number, time) : (-1, -1);

        private Task<T> CallAsync<T>(string method, JsonObject fields, Func<JsonValue, T> read, CancellationToken token) => IsEnded
            ? Task.FromException<T>(new DunlinException(ErrorKind.Closed, $"the subscription to {Name} has ended: {Status.Reason}"))
            : Client.RequestAsync(_seat.RequestOf(method, fields), read, null, token);

        /// <summary>
        /// Sends a request once subscribed. If the wait times out, the request itself reports the problem.
        /// </summary>
        private Task<T> ReadAsync<T>(string method, JsonObject fields, Func<JsonValue, T> read, CancellationToken token)
        {
            lock (Client.SyncRoot)
            {
                if (IsLive || IsEnded) return CallAsync(method, fields, read, token);
                var started = new TaskCompletionSource<Task<T>>();
                var cancellation = token.Register(() => started.TrySetCanceled(token));
                Scheduler.Alarm? limit = null;
                limit = new Scheduler.Alarm(Client.Scheduler, Begin);
                limit.Set(LiveWaitMs);
                StatusChanged += HandleStatus;
                return started.Task.Unwrap();

                void HandleStatus(SyncStatus status)
                {
                    if (IsLive || IsEnded) Begin();
                }

                void Begin()
                {
                    StatusChanged -= HandleStatus;
                    limit?.Clear();
                    cancellation.Dispose();
                    started.TrySetResult(CallAsync(method, fields, read, token));
                }
            }
        }

        /// <summary>Also retries an in-flight request, which may still fail under the old login.</summary>
        private void HandleRenewal()
        {
            if (!IsCurrent) _stay.Repeat();
        }

        private void HandleLoss(JsonValue push)
        {
            if (push["service"].IsText(_seat.Service) && push["room"].IsText(_seat.Key)) _stay.Repeat();
        }

        private void HandleRemoved(JsonValue push)
        {
            // A push that precedes the first response belongs to a previous subscription.
            if (push["channel"].IsText(Name) && _hasEntered) End(EndReasons.Removed);
        }

        private void HandleAnswer(JsonValue answer)
        {
            _hasEntered = true;
            if (answer["recovered"].DeepEquals(false)) _reset.Raise();
            if (answer["cut"].DeepEquals(true)) _cut.Raise();
            foreach (var item in answer["items"].Items) Deliver(item);
            if (IsEnded) return;
            _ask["since"] = answer["position"];
            if (answer["more"].DeepEquals(true))
            {
                _stay.Repeat();
                return;
            }
            IsCurrent = true;
            // Send the info first, so the presence snapshot includes it.
            _seat.SendInfo();
            _presence?.HandleEntered(JsonValue.Null, JsonValue.Null);
            UpdateStatus(null);
        }

        /// <summary>
        /// An ephemeral event, and a push without an event, have the position of the channel's newest item.
        /// </summary>
        private void HandlePush(JsonValue push, bool isPassing)
        {
            if (!push["channel"].IsText(Name) || !IsCurrent) return;
            if (push["position"].Text == Position)
            {
                if (isPassing) _items.Raise(new ChannelItem(push, isPassing));
                return;
            }
            var (before, next) = (Split(Position), Split(push["position"].Text));
            if (next.Number < before.Number && next.Time < before.Time) return;
            if (!isPassing && push["event"].HasValue && next.Number == before.Number + 1 && next.Time > before.Time) Deliver(push);
            else _stay.Repeat();
        }

        private void Deliver(JsonValue wire)
        {
            if (IsEnded) return;
            _ask["since"] = wire["position"];
            if (!Erasure.Concerns(wire)) _items.Raise(new ChannelItem(wire));
            else if (wire["body"].HasValue) _erased.Raise(new Erasure(wire));
        }
    }
}
