// Leaves rooms, and ties room membership to state handles. See docs/protocol/state.md.
using System;
using System.Collections.Generic;
using System.Linq;
using System.Threading;
using System.Threading.Tasks;

namespace Dunlin
{
    public partial class DunlinClient
    {
        /// <summary>
        /// Seats that the session must release. Kept out of the queue, where a later join would overtake
        /// them.
        /// </summary>
        private readonly List<(string Service, string? Room)> _releases = new();

        private int _lastStayId;

        internal bool TakesMemberCalls => HasCapability("member/1");

        internal bool TakesTickets => HasCapability("stay/1");

        /// <summary>
        /// Leaves the session's rooms of a service, and completes once their leave hooks have finished. It
        /// also succeeds if the session is in no such room. Their stays and synchronized rooms end at once,
        /// with the reason <see cref="EndReasons.Left"/>.
        /// </summary>
        /// <param name="service">The service's name, such as <c>Town</c>.</param>
        /// <param name="room">Selects one room in a service with <c>many</c>.</param>
        /// <param name="timeout">Replaces the client's request timeout.</param>
        /// <param name="cancellationToken">Cancels the task. The session may still leave.</param>
        /// <exception cref="DunlinException">
        /// Same as for a request. The hook may not have run then, and you can safely retry.
        /// </exception>
        public Task LeaveRoomAsync(string service, string? room = null, TimeSpan? timeout = null, CancellationToken cancellationToken = default)
        {
            lock (SyncRoot)
            {
                // The request goes first, so that whatever the handles' listeners call runs after the hook.
                var body = new JsonObject { ["service"] = service, ["room"] = room ?? JsonValue.Missing };
                var response = RequestAsync("$member.release", body, timeout, cancellationToken);

                _gatherer?.HandleLeft(service, room);
                Dunlin.Stay.Leave(Stays.ToArray(), service, room);
                return response;
            }
        }

        internal int NextStayId() => ++_lastStayId;

        /// <summary>Releases an ended tied handle's seat, either now or on the next connection.</summary>
        internal void Release(string service, string? room)
        {
            if (!_releases.Contains((service, room))) _releases.Add((service, room));
            if (State == ClientState.Connected) SendReleases(true);
        }

        private bool HasCapability(string name) => Handshake["sys"]["caps"].Items.Any(cap => cap.IsText(name));

        private void SendReleases(bool isSameSession)
        {
            var releases = _releases.ToArray();
            _releases.Clear();
            foreach (var (service, room) in releases)
            {
                // Another handle for the same seat inherits the tie.
                var others = SyncedRooms.FindAll(other => other.HasSeat(service, room));
                others.ForEach(static other => other.IsTied = true);
                if (others.Count > 0) continue;
                _gatherer?.HandleLeft(service, room);
                if (!isSameSession || _link == null || !TakesMemberCalls) continue;
                var body = new JsonObject { ["service"] = service, ["room"] = room ?? JsonValue.Missing };
                // During a switch, joins are queued too, so the queue preserves the order.
                if (_isSwitching) _queued.Add(("$member.release", Serialize(body), null));
                else SendData(Encode(0, "$member.release", Serialize(body)), 0);
            }
        }
    }
}
