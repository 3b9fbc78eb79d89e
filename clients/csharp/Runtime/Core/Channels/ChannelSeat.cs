// A session's membership in one channel, shared by all of the client's handles. Owns the info, and
// unsubscribes after the last handle is released.
using System;
using System.Linq;

namespace Dunlin
{
    internal sealed class ChannelSeat
    {
        private readonly DunlinClient _client;
        private readonly string _name;
        private JsonValue? _acceptedInfo;
        private int _handles;
        /// <summary>Retries <c>set_info</c> or <c>unsubscribe</c>.</summary>
        private Stay? _call;

        private ChannelSeat(DunlinClient client, string name)
        {
            int colon = name.IndexOf(':', StringComparison.Ordinal);
            static bool IsOfNamespace(char letter) => letter < 128 && (char.IsLetterOrDigit(letter) || letter is '_' or '-');
            if (colon < 1 || colon == name.Length - 1 || !name.Take(colon).All(IsOfNamespace))
            {
                throw new ArgumentException($"invalid channel name \"{name}\": use a namespace, a colon and a key, such as \"chat:pond\"", nameof(name));
            }
            (_client, _name, Service, Key) = (client, name, $"$channel:{name[..colon]}", name[(colon + 1)..]);
        }

        public string Service { get; }

        public string Key { get; }

        /// <summary>The last info that the application has set.</summary>
        public JsonValue? Info { get; set; }

        /// <exception cref="ArgumentException">The name is invalid.</exception>
        public static ChannelSeat Take(DunlinClient client, string name)
        {
            if (!client.ChannelSeats.TryGetValue(name, out var seat)) client.ChannelSeats[name] = seat = new ChannelSeat(client, name);
            seat._handles++;
            return seat;
        }

        public Request RequestOf(string method, JsonObject fields)
        {
            fields["key"] = Key;
            return new Request($"{Service}.{method}", fields);
        }

        /// <summary>
        /// Unsubscribes if this was the last handle. Any final error means that the session is not a member.
        /// </summary>
        public void Release()
        {
            if (--_handles > 0) return;
            Info = _acceptedInfo = null;
            Call(RequestOf("unsubscribe", new JsonObject()), isSilent: true, _ => _client.ChannelSeats.Remove(_name));
        }

        public void SendInfo()
        {
            if (Info is not JsonValue info) return;
            Call(RequestOf("set_info", new JsonObject { ["info"] = info }), isSilent: false, error =>
            {
                if (error == null) _acceptedInfo = info;
                else if (error.Code is 400 or 403 or 413 || error.Kind is ErrorKind.Invalid or ErrorKind.TooLong) Info = _acceptedInfo;
            });
        }

        public void CancelCall() => _call?.Dispose();

        /// <summary>Forgets a previous user's info, which must not describe the next one.</summary>
        public void ForgetInfo()
        {
            if (Info != null) CancelCall();
            Info = _acceptedInfo = null;
        }

        /// <summary>Retries a request until it has a final result, or the next one replaces it.</summary>
        private void Call(Request request, bool isSilent, Action<DunlinException?> done)
        {
            CancelCall();
            var options = new StayOptions { IgnoresRooms = true, IsSilent = isSilent, Failed = Finish };
            _call = _client.Stay(request.Route, request.Body, _ => Finish(null, false), options);

            void Finish(DunlinException? error, bool isRetried)
            {
                if (isRetried) return;
                CancelCall();
                done(error);
            }
        }
    }
}
