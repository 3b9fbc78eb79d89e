// A session that spans connections: its token, the data packet counts in both directions, and unacknowledged
// packets. See docs/protocol/resume.md. Without the Resume option, it only identifies the client.
using System;
using System.Collections.Generic;

namespace Dunlin
{
    internal sealed class Session
    {
        /// <summary>The received packet and byte counts that trigger an immediate acknowledgment.</summary>
        private const int UnackedMax = 256;
        private const int UnackedLengthMax = 1 << 16;

        private readonly ClientOptions _options;
        private readonly string? _apiId;
        private readonly ByteQueue _sentBytes = new();
        /// <summary>The packets in <see cref="_sentBytes"/>, with the ID of their request, or 0.</summary>
        private readonly Queue<(int Length, int Id)> _sentPackets = new();
        private readonly string _clientId = Guid.NewGuid().ToString("N").Substring(16);
        private int _connection;
        private string? _token;
        private long _sent;
        private long _received;
        private long _acked;
        private int _unackedLength;
        /// <summary>Address of the gate that has the session, for one attempt.</summary>
        private string? _gate;
        /// <summary>Why the previous session ended, if the next handshake cannot ask the gate.</summary>
        private string? _endReason;

        public Session(ClientOptions options, string? apiId) => (_options, _apiId) = (options, apiId);

        public bool CanResume => _token != null;

        /// <summary>Whether the gate counts and acknowledges packets on this connection.</summary>
        public bool IsGranted { get; private set; }

        public double AckDelay { get; private set; }

        /// <summary>Bytes that the gate has not acknowledged.</summary>
        public int KeptLength => _sentBytes.Length;

        /// <summary>
        /// The address for the next connection. Tries the session's gate once, then falls back to the
        /// client's usual address.
        /// </summary>
        public Uri NextAddress(Uri usual, string? hint)
        {
            var address = AddressOf(_gate, usual, hint);
            _gate = null;
            return address;
        }

        /// <summary>
        /// Adds the query parameters to a gate's direct address if it is usable, or else to the client's.
        /// </summary>
        public Uri AddressOf(string? url, Uri usual, string? hint)
        {
            var address = Uri.TryCreate(url, UriKind.Absolute, out var gate) && gate.Scheme == usual.Scheme ? gate : usual;
            if (_options.StickyParameter is string name) address = WithParameter(address, name, _clientId);
            return hint == null ? address : WithParameter(address, "dunlin_gate", hint);
        }

        private static Uri WithParameter(Uri address, string name, string value)
        {
            string query = address.Query.Length > 1 ? address.Query.Substring(1) + "&" : "";
            query += $"{Uri.EscapeDataString(name)}={Uri.EscapeDataString(value)}";
            return new UriBuilder(address) { Query = query }.Uri;
        }

        /// <summary>The <c>sys</c> field of the next handshake.</summary>
        public JsonObject NextHandshake(bool isManual)
        {
            IsGranted = false;
            var caps = new JsonArray("away/1", "err/1", "member/1", "renew/1", "stay/1",
                Login.UserCapability, Login.ReportsCapability, Login.ConfirmCapability, "utf8/1", "zlib/1");
            if (_options.Resume) caps.Add("resume/1");
            return new JsonObject
            {
                ["api"] = _apiId ?? JsonValue.Missing,
                ["caps"] = caps,
                ["client"] = _clientId,
                ["connection"] = ++_connection,
                ["manual"] = isManual,
                ["resume"] = CanResume ? new JsonObject { ["received"] = _received, ["token"] = _token } : JsonValue.Missing,
                ["type"] = "dunlin-csharp",
                ["version"] = DunlinClient.Version,
            };
        }

        /// <summary>
        /// Handles the <c>sys.resume</c> field of an accepted handshake. Returns <c>null</c> if there was no
        /// session to resume.
        /// </summary>
        /// <param name="resume">The field.</param>
        /// <param name="isAwaited">Whether the request with an ID is still pending.</param>
        /// <exception cref="FormatException">The counts are invalid.</exception>
        public ResumeReport? Begin(JsonValue resume, Predicate<int> isAwaited)
        {
            if (!_options.Resume) return null;
            string? named = resume["outcome"].Text, ownReason = CanResume ? "unsupported" : _endReason;
            var outcome = (CanResume, named) switch
            {
                (true, "resumed") => ResumeOutcome.Resumed,
                (true, "gap") => ResumeOutcome.Gap,
                _ => ResumeOutcome.New,
            };
            bool isSame = outcome != ResumeOutcome.New;
            var (received, sent) = isSame ? (resume["received"].AsInt64(0), resume["sent"].AsInt64(0)) : (_sent, 0);
            Acknowledge(received);
            OmitAbandoned(isAwaited);
            _sent = (isSame ? received : 0) + _sentPackets.Count;
            (_received, _acked, _unackedLength, _endReason) = (sent, sent, 0, null);
            (_token, _gate, IsGranted, AckDelay) = (resume["token"].Text, resume["url"].Text, resume.HasValue, resume["ack_ms"].NumberOr(0));
            if (named == null) return ownReason == null ? null : new ResumeReport(ResumeOutcome.New, ownReason);
            return new ResumeReport(outcome, resume["reason"].Text, (long)resume["replayed"].NumberOr(0), (long)resume["lost"].NumberOr(0));
        }

        /// <summary>Resends the packets that the gate hasn't received.</summary>
        public void Replay(ISocket socket)
        {
            int offset = 0;
            foreach (var (length, _) in _sentPackets)
            {
                socket.Send(_sentBytes.Bytes.Slice(offset, length));
                offset += length;
            }
        }

        /// <param name="reason">Reported with the next session.</param>
        public void End(string? reason)
        {
            if (CanResume) _endReason = reason;
            _token = null;
        }

        /// <summary>Buffers an outgoing data packet for replay.</summary>
        public void Record(ReadOnlySpan<byte> packet, int id)
        {
            if (!IsGranted) return;
            _sent++;
            Keep(packet, id);
        }

        /// <summary>
        /// Drops the packets that the gate has received: the first <paramref name="count"/> of the session.
        /// </summary>
        /// <exception cref="FormatException">
        /// The count went backward or exceeds the number of packets sent.
        /// </exception>
        public void Acknowledge(long count)
        {
            if (count > _sent || _sent - count > _sentPackets.Count) throw new FormatException($"{count} of {_sent} packets acknowledged");
            while (_sentPackets.Count > _sent - count) _sentBytes.Consume(_sentPackets.Dequeue().Length);
        }

        /// <summary>
        /// Counts a received data packet. Returns whether it has to be acknowledged immediately.
        /// </summary>
        public bool CountReceived(int length)
        {
            _unackedLength += length;
            return ++_received - _acked >= UnackedMax || _unackedLength >= UnackedLengthMax;
        }

        /// <summary>The number to acknowledge, if it has changed.</summary>
        public long? TakeAck()
        {
            if (!IsGranted || _acked == _received) return null;
            (_acked, _unackedLength) = (_received, 0);
            return _received;
        }

        private void Keep(ReadOnlySpan<byte> packet, int id)
        {
            _sentBytes.Append(packet);
            _sentPackets.Enqueue((packet.Length, id));
        }

        /// <summary>An abandoned request must not run after its failure was reported.</summary>
        private void OmitAbandoned(Predicate<int> isAwaited)
        {
            for (int left = _sentPackets.Count; left > 0; left--)
            {
                var (length, id) = _sentPackets.Dequeue();
                byte[] packet = new byte[length];
                _sentBytes.MoveTo(packet);
                if (id == 0 || isAwaited(id)) Keep(packet, id);
            }
        }
    }
}
