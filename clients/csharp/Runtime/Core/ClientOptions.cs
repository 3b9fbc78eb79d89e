// Client options. The defaults match the JavaScript client's.
using System;
using System.Diagnostics;
using System.Net.Security;
using System.Threading;
using System.Threading.Tasks;

namespace Dunlin
{
    /// <summary>Options for a client, which copies them on construction.</summary>
    public sealed class ClientOptions
    {
        private bool? _resume;

        /// <summary>Application data for the handshake, if it never changes.</summary>
        public JsonValue? UserData { get; set; }

        /// <summary>
        /// Supplies the handshake's application data, such as a login token, instead of
        /// <see cref="UserData"/>. Called before each connection, and to renew a login before it expires. The
        /// cancellation token fires when the client closes.
        /// </summary>
        public Func<CancellationToken, Task<JsonValue>>? User { get; set; }

        /// <summary>
        /// Called when a gate rejects a token because it's older than a recheck of its user. The client then
        /// retries, so clear the cache behind <see cref="User"/> here.
        /// </summary>
        public Action? StaleToken { get; set; }

        /// <summary>
        /// The version of the application's API, for <see cref="DunlinClient.ApiOutdated"/>. By default a
        /// generated client sends the ID of its API document.
        /// </summary>
        public string? Api { get; set; }

        /// <summary>
        /// Reconnects with jittered backoff when the connection drops, but not after a kick or a permanent
        /// rejection. On by default.
        /// </summary>
        public bool Reconnect { get; set; } = true;

        /// <summary>
        /// Resumes the session after a reconnect, if the gate supports it. Pending requests get their
        /// responses on the next connection, and no push is lost unless <see cref="DunlinClient.Gap"/> says
        /// so. Defaults to the value of <see cref="Reconnect"/>, and implies it.
        /// </summary>
        public bool Resume { get => _resume ?? Reconnect; set => _resume = value; }

        /// <summary>
        /// Moves the session to the host of a room that gathers its members. The client probes for that node
        /// with a second WebSocket and switches without raising an event. Requires <see cref="Resume"/>.
        /// </summary>
        public bool Gather { get; set; } = true;

        /// <summary>Upper bound on the first random reconnect delay. Doubles with each failure.</summary>
        public TimeSpan ReconnectMinDelay { get; set; } = TimeSpan.FromMilliseconds(500);

        /// <summary>Upper bound on any reconnect delay.</summary>
        public TimeSpan ReconnectMaxDelay { get; set; } = TimeSpan.FromSeconds(30);

        /// <summary>Maximum number of failed reconnects in a row.</summary>
        public int ReconnectAttempts { get; set; } = int.MaxValue;

        /// <summary>How long a connection must last to reset the failure count.</summary>
        public TimeSpan ReconnectMinUptime { get; set; } = TimeSpan.FromSeconds(5);

        /// <summary>
        /// The name of a query parameter that carries the client's ID, so a load balancer can route it back
        /// to the same gate.
        /// </summary>
        public string? StickyParameter { get; set; }

        /// <summary>
        /// The request timeout. The default is longer than a gate's, so that the gate's error arrives first.
        /// </summary>
        public TimeSpan Timeout { get; set; } = TimeSpan.FromSeconds(15);

        /// <summary>
        /// The combined timeout for <see cref="User"/>, opening the socket and the handshake.
        /// </summary>
        public TimeSpan ConnectTimeout { get; set; } = TimeSpan.FromSeconds(10);

        /// <summary>
        /// Maximum number of pending requests. A gate stops reading from a client that has 128.
        /// </summary>
        public int MaxInFlight { get; set; } = 128;

        /// <summary>
        /// Maximum number of bytes buffered in the socket or queued for the next connection.
        /// </summary>
        public int MaxBuffered { get; set; } = 1 << 20;

        /// <summary>
        /// Maximum length of an outgoing message, including its route. It can't raise the limit that the gate
        /// names in its handshake. The default is that limit, or 64 KiB if the server names none.
        /// </summary>
        public int? SendLimit { get; set; }

        /// <summary>Maximum length of an incoming packet body, both before and after decompression.</summary>
        public int ReceiveLimit { get; set; } = Packet.BodyLengthMax;

        /// <summary>
        /// Replaces the system's validation of the server certificate, for use with a private CA. Ignored in
        /// browsers.
        /// </summary>
        public RemoteCertificateValidationCallback? ValidateCertificate { get; set; }

        /// <summary>
        /// In Unity, whether the player loop calls <see cref="DunlinClient.Update"/>. Other runtimes ignore
        /// it.
        /// </summary>
        public bool UsePlayerLoop { get; set; } = true;

        /// <summary>A custom socket factory that replaces the built-in sockets.</summary>
        public Func<Uri, ISocket>? OpenSocket { get; set; }

        /// <summary>A monotonic clock in milliseconds.</summary>
        public Func<double> Clock { get; set; } = SystemClock;

        /// <summary>
        /// The wall clock in milliseconds, which <see cref="Synced.Now"/> uses to detect device sleep.
        /// Defaults to the system clock, unless <see cref="Clock"/> is set.
        /// </summary>
        public Func<double>? TimeOfDay { get; set; }

        /// <summary>A custom source of random numbers from 0 to 1, used for jitter.</summary>
        public Func<double>? Random { get; set; }

        internal ClientOptions Copy()
        {
            var copy = (ClientOptions)MemberwiseClone();
            copy.Reconnect |= Resume;
            if (Clock == new Func<double>(SystemClock)) copy.TimeOfDay ??= () => DateTimeOffset.UtcNow.ToUnixTimeMilliseconds();
            return copy;
        }

        private static double SystemClock() => Stopwatch.GetTimestamp() * (1000.0 / Stopwatch.Frequency);
    }
}
