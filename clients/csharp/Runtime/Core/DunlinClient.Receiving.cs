// Reads the links, and passes each packet to its handler. The application has handled one packet before the
// next is decoded.
using System;

namespace Dunlin
{
    public partial class DunlinClient
    {
        /// <summary>
        /// An update stops reading after this many bytes, so that a flood cannot stall a frame.
        /// </summary>
        private const int UpdateLengthMax = 1 << 20;

        private readonly Scheduler.Alarm _ack;

        private void ReadLinks()
        {
            if (_draining.Count > 0) Array.ForEach(_draining.ToArray(), Read);
            if (_link != null) Read(_link);
        }

        private void Read(Link link)
        {
            DunlinException? error;
            try
            {
                error = ReadPackets(link);
            }
            catch (FormatException cause)
            {
                error = DunlinException.Malformed("packet", cause);
            }
            catch (DunlinException failure)
            {
                error = failure;
            }
            if (error != null && !link.IsClosed) HandleLinkEnd(link, error);
        }

        private void HandleLinkEnd(Link link, DunlinException error)
        {
            if (link.DrainReason != null) _calls.Drop(link.DrainReason, call => call.SentOn == link);
            else Disconnect(error);
            Scheduler.RunDeferred();
        }

        /// <summary>Returns the error if the socket has ended.</summary>
        private DunlinException? ReadPackets(Link link)
        {
            // The state is read first: if it is closed, no bytes can arrive after the last ones that are read
            // here.
            var state = link.Socket.State;
            if (state == SocketState.Open && link.User != null) SendHandshake(link, link.User);
            for (int total = 0; total < UpdateLengthMax && !link.IsClosed;)
            {
                int length = link.Fill();
                if (length == 0) return state == SocketState.Closed ? link.DescribeEnd(State == ClientState.Connected) : null;
                total += length;
                if (link == _link) _heartbeats.HandleBytes();
                while (!link.IsClosed && Packet.TryRead(link.Input, _options.ReceiveLimit, out var packet))
                {
                    if (link == _link) HandlePacket(link, packet);
                    else if (packet.Type == PacketType.Data) HandleDrainingData(link, packet.Body);
                    Scheduler.RunDeferred();
                }
            }
            return null;
        }

        private void HandlePacket(Link link, Packet packet)
        {
            bool isConnected = State == ClientState.Connected && !_isSwitching;
            var body = packet.Body;
            switch (packet.Type)
            {
                case PacketType.Heartbeat:
                    if (!isConnected || !_heartbeats.Handle()) break;
                    while (_calls.Find(PendingCall.PingId) is PendingCall ping) _calls.Answer(ping, Array.Empty<byte>());
                    break;
                case PacketType.Kick:
                    HandleKick(link, ParseKick(body));
                    break;
                case PacketType.Handshake when !isConnected:
                    HandleHandshake(link, JsonValue.Parse(!body.IsEmpty && body[0] == Zlib.FirstByte ? Zlib.Inflate(body, _options.ReceiveLimit) : body));
                    break;
                case PacketType.Data when isConnected:
                    // The packet is counted first: a listener may end the connection, and the gate must not
                    // send it again.
                    bool isAckDue = _session.IsGranted && _session.CountReceived(body.Length);
                    HandleMessage(new Message(body, link.Routes, _options.ReceiveLimit));
                    if (link == _link && _session.IsGranted) PlanAck(isAckDue);
                    break;
                case PacketType.Received when isConnected && _session.IsGranted:
                    _session.Acknowledge(new ByteReader(body).ReadCount());
                    break;
                case PacketType.Gate when !isConnected && _gatherer != null:
                    // The URL had a hint. This connection takes whichever gate it has reached.
                    break;
                default:
                    throw new FormatException($"unexpected type {(int)packet.Type} in the state {State}");
            }
        }

        /// <summary>The body is optional, so a malformed one is ignored.</summary>
        private static JsonValue ParseKick(ReadOnlySpan<byte> body)
        {
            try
            {
                return JsonValue.Parse(body);
            }
            catch (FormatException)
            {
                return JsonValue.Missing;
            }
        }

        private void HandleDrainingData(Link link, ReadOnlySpan<byte> body)
        {
            var message = new Message(body, link.Routes, _options.ReceiveLimit);
            if (message.Type == MessageType.Push)
            {
                // The previous session's tag must not replace the current one.
                if (message.Route == "$login.user") return;
                // The next session enters the same rooms, so this one's pushes would repeat or undo its own.
                if (link.IsReplaced)
                {
                    link.HasDroppedPushes |= !message.Route.StartsWith('$');
                    return;
                }
            }
            else if (link.HasDroppedPushes)
            {
                // A response follows its handler's pushes, so it must not suggest that all of them have arrived.
                link.HasDroppedPushes = false;
                HandleOwnPush("$session.gap", new JsonObject { ["reason"] = "replaced" });
            }
            HandleMessage(message);
        }

        private void HandleMessage(Message message)
        {
            if (message.Type == MessageType.Push) HandlePush(message.Route, message.Payload);
            else if (message.Type == MessageType.Response) HandleResponse(message);
            else throw new FormatException($"unexpected message type {(int)message.Type}");
        }

        private void HandleResponse(Message message)
        {
            // The request may have timed out or been canceled.
            if (message.Id > int.MaxValue || _calls.Find((long)message.Id) is not PendingCall call) return;
            try
            {
                if (message.IsError) HandleErrorResponse(call, DunlinException.FromAnswer(ErrorBody.Parse(message.Payload)));
                else _calls.Answer(call, message.Payload.ToArray());
            }
            catch (FormatException cause)
            {
                _calls.Fail(call, DunlinException.Malformed("error answer", cause));
            }
        }

        private void SendHeartbeat()
        {
            if (!_isSwitching) _link?.SendControl(PacketType.Heartbeat);
            SendAck();
        }

        private void PlanAck(bool isDue)
        {
            if (isDue) SendAck();
            else if (!_ack.IsSet) _ack.Set(_session.AckDelay);
        }

        private void SendAck()
        {
            _ack.Clear();
            if (_session.TakeAck() is not long count) return;
            _heartbeats.SentAt = Scheduler.Now;
            _link?.SendControl(PacketType.Received, count);
        }
    }
}
