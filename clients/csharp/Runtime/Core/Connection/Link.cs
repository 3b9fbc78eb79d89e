// One socket of a client, with its unread bytes and its dictionary.
using System;

namespace Dunlin
{
    internal sealed class Link
    {
        private const int ReadLength = 16 << 10;
        private const int CodeEndsSession = 1000;
        private const int CodeKeepsSession = 4000;

        private readonly ByteQueue _control = new();

        public Link(ISocket socket, JsonValue? user) => (Socket, User) = (socket, user);

        public ISocket Socket { get; }

        /// <summary>Application data for the handshake; <c>null</c> once that is sent.</summary>
        public JsonValue? User { get; set; }

        public ByteQueue Input { get; } = new();

        public RouteDictionary Routes { get; set; } = new(JsonValue.Missing);

        /// <summary>
        /// The server's shutdown reason, if the link is only open to drain pending responses.
        /// </summary>
        public DunlinException? DrainReason { get; set; }

        /// <summary>Whether the next session has started, while this link still drains.</summary>
        public bool IsReplaced { get; set; }

        /// <summary>Whether it has therefore dropped an application's push since its last response.</summary>
        public bool HasDroppedPushes { get; set; }

        public bool IsClosed { get; private set; }

        /// <summary>Moves received bytes to <see cref="Input"/> and returns the count.</summary>
        public int Fill()
        {
            int length = Socket.Receive(Input.Reserve(ReadLength));
            Input.Commit(length);
            return length;
        }

        /// <summary>Sends a packet whose body is empty or a number.</summary>
        public void SendControl(PacketType type, long? number = null)
        {
            Packet.Begin(_control, type);
            if (number != null) _control.AppendVarint((ulong)number);
            Socket.Send(Packet.Finish(_control));
        }

        public void Close(DunlinException reason)
        {
            if (IsClosed) return;
            IsClosed = true;
            if (reason.IsFinal || reason.Kind == ErrorKind.OtherUser) Socket.Close(CodeEndsSession, "");
            else Socket.Close(CodeKeepsSession, reason.CodeText);
        }

        /// <summary>The error for a socket that the network or the server has closed.</summary>
        public DunlinException DescribeEnd(bool wasConnected)
        {
            var end = Socket.Ending;
            if (end.Code == SocketEnd.TextMessage) return new(ErrorKind.Protocol, "unexpected text message");
            string cause = end.Cause?.GetBaseException().Message ?? (string.IsNullOrEmpty(end.Reason) ? $"code {end.Code}" : $"code {end.Code}, {end.Reason}");
            var details = new JsonObject { ["code"] = end.Code, ["reason"] = end.Reason ?? "" };
            return wasConnected
                ? new(ErrorKind.Lost, $"connection lost: {cause}", details, end.Cause)
                : new(ErrorKind.Unreachable, $"failed to connect: {cause}", details, end.Cause);
        }
    }
}
