// Listeners for pushes, and the entry points to what builds on pushes: stays, synchronized state and
// channels.
using System;
using System.Collections.Generic;

namespace Dunlin
{
    public partial class DunlinClient
    {
        private readonly Dictionary<string, (Listeners<Action<JsonValue>> Json, Listeners<BytesListener> Bytes)> _pushListeners = new();

        internal List<Stay> Stays { get; } = new();

        /// <summary>The open handles of synchronized state.</summary>
        internal List<Synced> SyncedRooms { get; } = new();

        /// <summary>
        /// The latest join requests and responses without <c>many</c>. Their rooms may still send snapshots.
        /// </summary>
        internal List<(string Service, string Json)> RecentEntries { get; } = new();

        internal Dictionary<string, ChannelSeat> ChannelSeats { get; } = new();

        /// <summary>Adds a listener for the pushes of a route. Disposing the result removes it.</summary>
        public IDisposable On(string route, Action<JsonValue> listener) => ListenersOf(route).Json.Add(listener);

        /// <summary>Adds a listener for pushes that are not JSON. Disposing the result removes it.</summary>
        public IDisposable OnBytes(string route, BytesListener listener) => ListenersOf(route).Bytes.Add(listener);

        /// <summary>
        /// Sends a request that joins a room, and resends it when a new session starts, when pushes may have
        /// been missed, and when the room is lost or shuts down with its node. Transient errors are retried
        /// with backoff.
        /// </summary>
        /// <param name="route">The route that joins the room.</param>
        /// <param name="body">Its payload.</param>
        /// <param name="entered">Receives each response.</param>
        /// <param name="options">Additional callbacks.</param>
        public Stay Stay(string route, JsonValue? body, Action<JsonValue>? entered = null, StayOptions? options = null) =>
            Stay(new Request(route, body), static answer => answer, entered, options);

        /// <summary>Stays in a room, and converts each response with <paramref name="read"/>.</summary>
        public Stay Stay<T>(Request request, Func<JsonValue, T> read, Action<T>? entered = null, StayOptions? options = null)
        {
            lock (SyncRoot)
            {
                var stay = new Stay(this, request, answer => entered?.Invoke(read(answer)), options ?? new());
                stay.Repeat();
                return stay;
            }
        }

        /// <summary>Enters a room as a <see cref="Dunlin.Stay"/> does, and follows its state.</summary>
        public Synced Sync(string route, JsonValue? body = null, SyncOptions<JsonValue>? options = null) =>
            new(this, new Request(route, body), options);

        /// <summary>
        /// Subscribes to a channel, such as <c>chat:pond</c>, and resubscribes whenever items may have been
        /// missed.
        /// </summary>
        /// <exception cref="ArgumentException">The name has no namespace or no key.</exception>
        public Channel Subscribe(string name, SubscribeOptions? options = null) => new(this, name, options);

        /// <summary>
        /// Converts an event's body for a listener. A type mismatch is attributed to the server, not the
        /// listener.
        /// </summary>
        internal void Deliver<T>(string name, JsonValue body, Func<JsonValue, T> read, Action<T> listener)
        {
            T value;
            try
            {
                value = read(body);
            }
            catch (FormatException cause)
            {
                RaiseError(DunlinException.Malformed($"event {name}", cause));
                return;
            }
            listener(value);
        }

        /// <summary>Adds the listener of a generated event.</summary>
        protected void AddListener<T>(string route, Action<T> listener, Func<JsonValue, T> read) =>
            ListenersOf(route).Json.Add(body => Deliver(route, body, read, listener), listener);

        /// <summary>Removes the listener of a generated event.</summary>
        protected void RemoveListener(string route, Delegate listener) => ListenersOf(route).Json.Remove(listener);

        private (Listeners<Action<JsonValue>> Json, Listeners<BytesListener> Bytes) ListenersOf(string route)
        {
            lock (SyncRoot)
            {
                if (!_pushListeners.TryGetValue(route, out var listeners)) _pushListeners[route] = listeners = (new(Scheduler), new(Scheduler));
                return listeners;
            }
        }

        private void HandlePush(string route, ReadOnlySpan<byte> body)
        {
            bool isOwn = route is "$login.expires" or "$login.user" or "$session.gap" or "$session.invited"
                or "$room.opened" or "$room.lost" or "$room.ended" or "$room.left";
            bool hasListeners = _pushListeners.TryGetValue(route, out var listeners);
            var value = JsonValue.Missing;
            try
            {
                if (isOwn || (hasListeners && listeners.Json.Entries.Length > 0)) value = JsonParser.ParseMessage(route, body);
            }
            catch (FormatException cause)
            {
                RaiseError(DunlinException.Malformed($"push of {route}", cause));
                return;
            }
            if (hasListeners)
            {
                listeners.Json.Raise(value);
                listeners.Bytes.Raise(body);
            }
            if (isOwn) HandleOwnPush(route, value);
        }

        private void HandleOwnPush(string route, JsonValue value)
        {
            var stays = Stays.ToArray();
            if (route == "$login.expires")
            {
                _login.HandleExpiry(value);
            }
            else if (route == "$login.user")
            {
                HandleUserPush(value);
            }
            else if (route == "$session.gap")
            {
                var reason = value["reason"].Text;
                _gap.Raise(reason);

                // A lost notification costs no seat, and entering again would add to the load that may have caused it.
                if (reason == "notification") return;
                foreach (var stay in stays) stay.Repeat();
            }
            else if (route == "$room.opened")
            {
                foreach (var stay in stays) stay.HandleOpened(value);
                _heartbeats.KeepPace();
            }
            else if (route == "$session.invited")
            {
                _gatherer?.HandleInvitation(value);
            }
            else
            {
                _gatherer?.HandleLeft(value["service"].Text, value["room"].Text);
                Dunlin.Stay.HandleRoomEvent(stays, route, value);
            }
        }
    }
}
