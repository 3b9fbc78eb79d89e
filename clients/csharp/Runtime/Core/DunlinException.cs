// The client's exception type, and the codes that all dunlin servers use.
using System;
using System.Text;

namespace Dunlin
{
    /// <summary>The cause of a <see cref="DunlinException"/>.</summary>
    public enum ErrorKind
    {
        /// <summary>The server responded with an error; see <see cref="DunlinException.Code"/>.</summary>
        Server,
        /// <summary>The server is shutting down. A reconnecting client switches to another server.</summary>
        Away,
        /// <summary>The client or the subscription was closed.</summary>
        Closed,
        /// <summary>No handshake arrived within <see cref="ClientOptions.ConnectTimeout"/>.</summary>
        ConnectTimeout,
        /// <summary>The connection ended before the response, so the request may have been handled.</summary>
        Dropped,
        /// <summary>
        /// The login has expired, and the client logs in again with <see cref="ClientOptions.User"/>.
        /// </summary>
        Expired,
        /// <summary>The body cannot be sent as JSON.</summary>
        Invalid,
        /// <summary>The server kicked this client. The details are the body of the kick.</summary>
        Kicked,
        /// <summary>A listener threw the inner exception.</summary>
        Listener,
        /// <summary>The connection was lost.</summary>
        Lost,
        /// <summary>The client is not connected.</summary>
        NotConnected,
        /// <summary>Too many requests are in flight, or the send buffer is full.</summary>
        Overflow,
        /// <summary>The server violated the protocol, or a body does not have the expected type.</summary>
        Protocol,
        /// <summary>The server rejected the handshake. The details are its response.</summary>
        Refused,
        /// <summary>The login could not be renewed.</summary>
        Renewal,
        /// <summary>
        /// The server was silent for two heartbeat intervals, or didn't respond to a check.
        /// </summary>
        Silent,
        /// <summary>No response arrived within the timeout.</summary>
        Timeout,
        /// <summary>The route or the body exceeds a limit.</summary>
        TooLong,
        /// <summary>The connection could not be opened.</summary>
        Unreachable,
        /// <summary>The session ended because the client has another user's login.</summary>
        OtherUser,
    }

    /// <summary>An error from the server, or from this client.</summary>
    public sealed class DunlinException : Exception
    {
        internal DunlinException(ErrorKind kind, string message, JsonValue? details = null, Exception? cause = null) : base(message, cause)
        {
            (Kind, CodeText, Details) = (kind, SnakeCase(kind.ToString()), details ?? JsonValue.Missing);
        }

        /// <summary>The cause.</summary>
        public ErrorKind Kind { get; }

        /// <summary>The server's code for an error response or a rejected handshake; otherwise 0.</summary>
        public long Code { get; private set; }

        /// <summary>
        /// The code as the JavaScript client reports it: <c>404</c>, pitaya's <c>PIT-404</c>, or a kind such
        /// as <c>not_connected</c>.
        /// </summary>
        public string CodeText { get; private set; }

        /// <summary>Additional error data, or missing if there is none.</summary>
        public JsonValue Details { get; }

        /// <summary>
        /// The <c>reason</c> field of the details, such as <see cref="ErrorReasons.Full"/>.
        /// </summary>
        public string? Reason => Details["reason"].Text;

        /// <summary>
        /// Whether the server's code says that the same call or handshake may succeed later.
        /// </summary>
        public bool IsTemporary => Code is 408 or 429 or (>= 500 and <= 599 and not 501);

        /// <summary>Whether no node has the capacity to open or load a room right now.</summary>
        public bool IsNodeFull => Code == 529 && Reason == ErrorReasons.NodeFull;

        /// <summary>Whether the server has rejected a token that the client can replace with a newer one.</summary>
        internal bool NeedsNewToken { get; set; }

        /// <summary>Whether the client must not reconnect after this error.</summary>
        internal bool IsFinal => Kind is ErrorKind.Closed or ErrorKind.Kicked || (Kind == ErrorKind.Refused && !IsTemporary && !NeedsNewToken);

        internal static DunlinException FromAnswer(JsonValue body)
        {
            var code = body["code"].HasValue ? body["code"] : 500;
            string text = code.Text ?? code.ToString();
            string message = body["message"].Text ?? body["msg"].Text ?? $"server error {text}";
            var details = body["details"].HasValue ? body["details"] : body["metadata"];
            return new(ErrorKind.Server, message, details) { Code = CodeOf(code), CodeText = text };
        }

        internal static DunlinException FromRefusal(JsonValue answer) =>
            new(ErrorKind.Refused, answer["message"].Text ?? $"handshake rejected with code {answer["code"]}", answer) { Code = CodeOf(answer["code"]) };

        /// <summary>The error of a call whose connection or session has ended.</summary>
        internal static DunlinException FromDisconnect(DunlinException cause)
        {
            var kind = cause.Kind is ErrorKind.Closed or ErrorKind.Kicked ? cause.Kind : ErrorKind.Dropped;
            var details = new JsonObject { ["reason"] = cause.CodeText };
            return new(kind, $"connection ended: {cause.Message}", details, cause);
        }

        internal static DunlinException TickFailed() =>
            new(ErrorKind.Server, "the room's tick keeps failing", new JsonObject { ["reason"] = "tick_failed" }) { Code = 500, CodeText = "500" };

        internal static DunlinException TooLong(string what, int length, int limit) =>
            new(ErrorKind.TooLong, $"{what} of {length} bytes exceeds the limit of {limit}");

        internal static DunlinException Malformed(string what, Exception cause) =>
            new(ErrorKind.Protocol, $"malformed {what}: {cause.Message}", cause: cause);

        private static long CodeOf(JsonValue code) => code.IsInteger && code.Number.TryGetInt64(out long value) ? value : 0;

        private static string SnakeCase(string name)
        {
            var text = new StringBuilder();
            foreach (char letter in name) text.Append(char.IsUpper(letter) && text.Length > 0 ? "_" : "").Append(char.ToLowerInvariant(letter));
            return text.ToString();
        }
    }

    /// <summary>Values of <see cref="DunlinException.Reason"/>.</summary>
    public static class ErrorReasons
    {
        /// <summary>404: the room does not exist.</summary>
        public const string NoRoom = "no_room";
        /// <summary>409: the session isn't in any of the service's rooms.</summary>
        public const string NotInRoom = "not_in_room";
        /// <summary>409: the room has no free seat.</summary>
        public const string Full = "full";
        /// <summary>409: the session has reached the service's room limit.</summary>
        public const string TooManyRooms = "too_many_rooms";
        /// <summary>429: the session has opened too many rooms within a minute.</summary>
        public const string Rooms = "rooms";
        /// <summary>500: a room called itself.</summary>
        public const string OwnRoom = "own_room";
        /// <summary>503: no node can open the room.</summary>
        public const string NoHost = "no_host";
        /// <summary>503: a stored room cannot be loaded.</summary>
        public const string NotLoaded = "not_loaded";
        /// <summary>503: the room kept failing, and waits for an operator.</summary>
        public const string Parked = "parked";
        /// <summary>503: a stored channel's database isn't responding.</summary>
        public const string NoStore = "no_store";
        /// <summary>503: a strict room is paused.</summary>
        public const string CutOff = "cut_off";
        /// <summary>503: a newer session of the same user is a member.</summary>
        public const string LaterLogin = "later_login";
        /// <summary>503: the room's node is unreachable.</summary>
        public const string Lost = "lost";
        /// <summary>503: the room ended or moved several times during the call.</summary>
        public const string Moved = "moved";
        /// <summary>529: no node has the capacity to open or load the room.</summary>
        public const string NodeFull = "node_full";
        /// <summary>The call was dropped because the user changed. Don't retry it as the next user.</summary>
        public const string OtherUser = "other_user";
    }
}
