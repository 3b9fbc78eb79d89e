// The settings of a client. The defaults equal those of the JavaScript client.
using System;
using System.Diagnostics;
using System.Net.Security;
using System.Threading;
using System.Threading.Tasks;

namespace Dunlin
{
    /// <summary>The settings of a client, which copies them when it is created.</summary>
    public sealed class ClientOptions
    {
        private string? _defaults;
        private bool? _reconnect, _resume;

        /// <summary>
        /// The release whose recommended behavior applies to the options that you don't set. <c>"0.1.4"</c>
        /// turns on <see cref="Reconnect"/> and <see cref="Resume"/>.
        /// </summary>
        /// <exception cref="ArgumentException">This client doesn't know the release.</exception>
        public string? Defaults
        {
            get => _defaults;
            set => _defaults = value == null || value == "0.1.4" ? value : throw new ArgumentException("Defaults must be \"0.1.4\"", nameof(value));
        }

        /// <summary>Application data for the handshake, if it never changes.</summary>
        public JsonValue? UserData { get; set; }

        /// <summary>
        /// Gets the application data for the handshake, such as a token, in place of <see cref="UserData"/>. The client calls it before each
        /// connection, and to renew a login before it expires. The token is cancelled when the client closes.
        /// </summary>
        public Func<CancellationToken, Task<JsonValue>>? User { get; set; }

        /// <summary>The version of the application's API, for <see cref="DunlinClient.ApiOutdated"/>. By default a generated client sends the ID of its API document.</summary>
        public string? Api { get; set; }

        /// <summary>Reconnects after the loss of a connection, with random delays; not after a kick or a permanent refusal.</summary>
        public bool Reconnect { get => _reconnect ?? _defaults != null; set => _reconnect = value; }

        /// <summary>
        /// Continues the session after a reconnect, if the gate supports it: pending requests are answered on the next connection, and no push
        /// is lost unless <see cref="DunlinClient.Gap"/> reports it. Implies <see cref="Reconnect"/>.
        /// </summary>
        public bool Resume { get => _resume ?? (_defaults != null && Reconnect); set => _resume = value; }

        /// <summary>
        /// Moves the session to the node of a room that gathers its members. The client probes for that node
        /// with a second WebSocket, and switches without an event. Only with <see cref="Resume"/>.
        /// </summary>
        public bool Gather { get; set; } = true;

        /// <summary>Maximum of the first random delay before a reconnect. It doubles with each failure.</summary>
        public TimeSpan ReconnectMinDelay { get; set; } = TimeSpan.FromMilliseconds(500);

        /// <summary>Maximum of all delays before a reconnect.</summary>
        public TimeSpan ReconnectMaxDelay { get; set; } = TimeSpan.FromSeconds(30);

        /// <summary>Maximum number of failed reconnects in a row.</summary>
        public int ReconnectAttempts { get; set; } = int.MaxValue;

        /// <summary>Duration after which a connection resets the count of failures.</summary>
        public TimeSpan ReconnectMinUptime { get; set; } = TimeSpan.FromSeconds(5);

        /// <summary>Name of a query parameter with the ID of the client, by which a load balancer can choose the same gate again.</summary>
        public string? StickyParameter { get; set; }

        /// <summary>Timeout of requests. The default is longer than that of a gate, so that the gate's error arrives.</summary>
        public TimeSpan Timeout { get; set; } = TimeSpan.FromSeconds(15);

        /// <summary>Timeout of <see cref="User"/>, the socket and the handshake together.</summary>
        public TimeSpan ConnectTimeout { get; set; } = TimeSpan.FromSeconds(10);

        /// <summary>Maximum number of pending requests. A gate stops reading from a client that has 128.</summary>
        public int MaxInFlight { get; set; } = 128;

        /// <summary>Maximum number of bytes that wait in the socket, or for the next connection.</summary>
        public int MaxBuffered { get; set; } = 1 << 20;

        /// <summary>Maximum length of a sent message, including its route. The default is that of a gate.</summary>
        public int SendLimit { get; set; } = 1 << 16;

        /// <summary>Maximum length of a received packet body, also after decompression.</summary>
        public int ReceiveLimit { get; set; } = Packet.BodyLengthMax;

        /// <summary>Checks the certificate of the server in place of the system, for a private authority. Browsers ignore it.</summary>
        public RemoteCertificateValidationCallback? ValidateCertificate { get; set; }

        /// <summary>In Unity, whether the player loop calls <see cref="DunlinClient.Update"/>. Other runtimes ignore it.</summary>
        public bool UsePlayerLoop { get; set; } = true;

        /// <summary>Opens a connection in place of the built-in sockets.</summary>
        public Func<Uri, ISocket>? OpenSocket { get; set; }

        /// <summary>A monotonic clock in milliseconds.</summary>
        public Func<double> Clock { get; set; } = SystemClock;

        /// <summary>
        /// The time of day in milliseconds, by which <see cref="Synced.Now"/> notices that the device has
        /// slept. The default is the system's, unless <see cref="Clock"/> is set.
        /// </summary>
        public Func<double>? TimeOfDay { get; set; }

        /// <summary>Random numbers from 0 to 1 for delays, in place of the client's own.</summary>
        public Func<double>? Random { get; set; }

        internal ClientOptions Copy()
        {
            var copy = (ClientOptions)MemberwiseClone();
            copy.Reconnect |= Resume;
            if (Clock == new Func<double>(SystemClock)) copy.TimeOfDay ??= () => DateTimeOffset.UtcNow.ToUnixTimeMilliseconds();
            copy.SendLimit = Math.Min(SendLimit, Packet.BodyLengthMax);
            return copy;
        }

        private static double SystemClock() => Stopwatch.GetTimestamp() * (1000.0 / Stopwatch.Frequency);
    }
}
