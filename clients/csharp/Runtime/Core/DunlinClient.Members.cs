// The notifications that tie the membership of a room to handles of its state. See docs/protocol/state.md.
using System.Collections.Generic;
using System.Linq;

namespace Dunlin
{
    public partial class DunlinClient
    {
        /// <summary>Places that the session has to leave. They do not wait in the queue, where a later entry would overtake them.</summary>
        private readonly List<(string Service, string? Room)> _releases = new();

        private bool TakesMemberCalls => Handshake["sys"]["caps"].Items.Any(static cap => cap.IsText("member/1"));

        /// <summary>Lets the room of the next request send its state unasked, and so before the events of its next round.</summary>
        internal void FollowNext()
        {
            if (State == ClientState.Connected && TakesMemberCalls) _ = Notify("$member.follow");
        }

        /// <summary>Leaves the place of a tied handle that has ended: now, or with the next connection.</summary>
        internal void Release(string service, string? room)
        {
            if (!_releases.Contains((service, room))) _releases.Add((service, room));
            if (State == ClientState.Connected) SendReleases(true);
        }

        private void SendReleases(bool isSameSession)
        {
            var releases = _releases.ToArray();
            _releases.Clear();
            foreach (var (service, room) in releases)
            {
                // Another handle for the place takes the tie over.
                var others = SyncedRooms.FindAll(other => other.HasSeat(service, room));
                others.ForEach(static other => other.IsTied = true);
                if (others.Count > 0) continue;
                _gatherer?.HandleLeft(service, room);
                if (!isSameSession || _link == null || !TakesMemberCalls) continue;
                var body = new JsonObject { ["service"] = service, ["room"] = room ?? JsonValue.Missing };
                // During a switch the entries are queued too, so the queue keeps the order.
                if (_isSwitching) _queued.Add(("$member.release", Serialize(body), null));
                else SendData(Encode(0, "$member.release", Serialize(body)), 0);
            }
        }
    }
}
