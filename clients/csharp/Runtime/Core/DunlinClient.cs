// A client of one gate: its state, its events, and Update, which drives everything else.
//
// The other parts of the class are DunlinClient.Calls, .Pushes, .Connecting, .Switching and .Receiving. The
// core has no thread, timer or reflection; Runtime/Sockets and Runtime/Unity connect it to the platform.
// Invariants: every wait has a timeout and every queue a limit; a closed client opens no socket; any listener
// may close the client.
using System;
using System.Collections.Generic;
using System.Threading;
using System.Threading.Tasks;

namespace Dunlin
{
    /// <summary>
    /// A client for a dunlin gate. It starts connecting on the first <see cref="Update"/>, which also raises
    /// all events and completes all tasks. In Unity, the player loop calls that method. Elsewhere, call it
    /// every frame or use <see cref="RunAsync"/>.
    /// </summary>
    public partial class DunlinClient : IDisposable
    {
        /// <summary>The version of this library.</summary>
        public const string Version = "0.2.0";

        private readonly Uri _address;
        private readonly ClientOptions _options;
        private readonly Session _session;
        private readonly Login _login;
        private readonly Heartbeats _heartbeats;
        private readonly PendingCalls _calls;
        private readonly Listeners<Action<StateChange>> _stateChanged;
        private readonly Listeners<Action<StateChange>> _dropped;
        private readonly Listeners<Action> _reconnected;
        private readonly Listeners<Action<string?>> _gap;
        private readonly Listeners<Action<string>> _apiOutdated;
        private readonly Listeners<Action<DunlinException>> _kicked;
        private readonly Listeners<Action<DunlinException>> _error;
        private readonly List<(TaskCompletionSource<bool> Result, CancellationToken Token)> _readyCalls = new();
        /// <summary>The server version reported by the last <see cref="ApiOutdated"/> event.</summary>
        private string? _reportedApi;
        private bool _isUpdating;
        private bool _isRaisingError;
        private int _updateThread = Environment.CurrentManagedThreadId;

        /// <summary>Creates a client. In Unity, do this on the main thread.</summary>
        /// <param name="url">
        /// The gate's URL, with the scheme <c>ws</c>, <c>wss</c>, <c>tcp</c> or <c>tls</c>. <c>http</c> and
        /// <c>https</c> are aliases for the first two.
        /// </param>
        /// <param name="options">The settings.</param>
        /// <exception cref="ArgumentException">The URL is invalid.</exception>
        public DunlinClient(string url, ClientOptions? options = null) : this(url, options, null) { }

        /// <summary>
        /// Creates a generated client, which sends the ID of its API document so that the server recognizes
        /// old clients.
        /// </summary>
        protected DunlinClient(string url, ClientOptions? options, string? apiId)
        {
            _address = ParseAddress(url);
            _options = (options ?? new ClientOptions()).Copy();
            Scheduler = new Scheduler(_options, ReportListener);
            (_stateChanged, _dropped, _reconnected) = (new(Scheduler), new(Scheduler), new(Scheduler));
            (_gap, _apiOutdated, _kicked, _error) = (new(Scheduler), new(Scheduler), new(Scheduler), new(Scheduler));
            _session = new Session(_options, _options.Api ?? apiId);
            _login = new Login(this, _options);
            _heartbeats = new Heartbeats(Scheduler, SendHeartbeat, Disconnect, () => _options.Reconnect && CanCheck ? PaceMs : double.PositiveInfinity);
            _calls = new PendingCalls(Scheduler, HandleCallEnded, HandleCancellation);
            (_retry, _connectDeadline) = (new(Scheduler, Open), new(Scheduler, HandleConnectTimeout));
            (_leave, _ack) = (new(Scheduler, LeaveServer), new(Scheduler, SendAck));
            _slowSwitch = new(Scheduler, ReportSwitch);
            _redial = new(Scheduler, () => _login.Fetch(OpenLink, FailAttempt));
            bool canGather = _options.Resume && _address.Scheme is "ws" or "wss";
            if (canGather && _options.Gather) _gatherer = new Gatherer(this, _options, _login);
            _retry.Set(0);
            AttachToEngine();
        }

        /// <summary>Raised when the state changes.</summary>
        public event Action<StateChange> StateChanged { add => _stateChanged.Add(value); remove => _stateChanged.Remove(value); }

        /// <summary>Raised when an established connection is lost.</summary>
        public event Action<StateChange> Dropped { add => _dropped.Add(value); remove => _dropped.Remove(value); }

        /// <summary>
        /// Raised when the client reconnects with a new session. Stays, synchronized rooms and channels
        /// rejoin automatically.
        /// </summary>
        public event Action Reconnected { add => _reconnected.Add(value); remove => _reconnected.Remove(value); }

        /// <summary>
        /// Raised when the session continues but pushes may have been lost. The argument is the reason.
        /// With <c>notification</c>, no push is missing, but one of the client's notifications may not have run.
        /// </summary>
        public event Action<string?> Gap { add => _gap.Add(value); remove => _gap.Remove(value); }

        /// <summary>
        /// Raised when the server doesn't support this client's API version. The argument is the server's
        /// current version. The client stays connected. The event only fires again on a reconnect if a server
        /// has supported the client in between and the next one reports yet another version.
        /// </summary>
        public event Action<string> ApiOutdated { add => _apiOutdated.Add(value); remove => _apiOutdated.Remove(value); }

        /// <summary>Raised when the server kicks this client, which closes it permanently.</summary>
        public event Action<DunlinException> Kicked { add => _kicked.Add(value); remove => _kicked.Remove(value); }

        /// <summary>
        /// Raised when a connection attempt, stay or renewal fails, a push is malformed, or a listener
        /// throws. If this event has no listeners, listener exceptions go to Unity's console or to stderr.
        /// </summary>
        public event Action<DunlinException> Error { add => _error.Add(value); remove => _error.Remove(value); }

        /// <summary>The state of the connection.</summary>
        public ClientState State { get; private set; }

        /// <summary>The error that caused the dropped or closed state.</summary>
        public DunlinException? Reason { get; private set; }

        /// <summary>
        /// The last round-trip time. It includes the wait for the next <see cref="Update"/>.
        /// </summary>
        public TimeSpan? RoundTrip => _heartbeats.RoundTrip;

        /// <summary>
        /// The last successful handshake response, with the fields <c>code</c>, <c>sys</c> and <c>user</c>.
        /// </summary>
        public JsonValue Handshake { get; private set; } = JsonValue.Missing;

        /// <summary>
        /// Whether the last successful handshake reported this client's API version as unsupported.
        /// </summary>
        public bool IsApiOutdated { get; private set; }

        /// <summary>
        /// The lock that <see cref="Update"/> holds. Take it to read synchronized state from another thread.
        /// </summary>
        public object SyncRoot => Scheduler.Gate;

        internal Scheduler Scheduler { get; }

        /// <summary>Receives exceptions that no listener handles.</summary>
        internal Action<Exception> Log { get; set; } = static error => Console.Error.WriteLine(error);

        /// <summary>
        /// Reads the socket, runs timers, raises events and completes tasks, all on the caller's thread. It
        /// never blocks.
        /// </summary>
        public void Update()
        {
            lock (SyncRoot)
            {
                if (_isUpdating) return;
                (_isUpdating, _updateThread) = (true, Environment.CurrentManagedThreadId);
                try
                {
                    EndCancelled();
                    _login.Poll();
                    Scheduler.RunDeferred();
                    _gatherer?.Poll();
                    ReadLinks();
                    Scheduler.RunAlarms();
                }
                finally
                {
                    _isUpdating = false;
                }
            }
        }

        /// <summary>Waits until the client is connected.</summary>
        /// <exception cref="DunlinException">
        /// The client is closed; this is its <see cref="Reason"/>.
        /// </exception>
        public async Task ReadyAsync(CancellationToken cancellationToken = default)
        {
            var ready = new TaskCompletionSource<bool>();
            lock (SyncRoot)
            {
                if (State == ClientState.Connected) return;
                if (State == ClientState.Closed && Reason != null) throw Reason;
                _readyCalls.Add((ready, cancellationToken));
            }
            using var registration = cancellationToken.Register(HandleCancellation);
            await ready.Task;
        }

        /// <summary>
        /// Closes the client permanently, and ends its session. Pending requests fail with
        /// <see cref="ErrorKind.Closed"/>.
        /// </summary>
        public void Dispose()
        {
            lock (SyncRoot)
            {
                if (State != ClientState.Closed) Disconnect(new DunlinException(ErrorKind.Closed, "the client was closed"));
                if (!_isUpdating) Scheduler.RunDeferred();
            }
            GC.SuppressFinalize(this);
        }

        internal void RaiseError(DunlinException error)
        {
            bool wasRaising = _isRaisingError;
            _isRaisingError = true;
            _error.Raise(error);
            _isRaisingError = wasRaising;
        }

        private static Uri ParseAddress(string url)
        {
            // The messages omit the URL, which may contain a token.
            if (!Uri.TryCreate(url, UriKind.Absolute, out var address)) throw new ArgumentException("invalid gate URL", nameof(url));
            return address.Scheme switch
            {
                "ws" or "wss" or "http" or "https" => new UriBuilder(address) { Scheme = address.Scheme is "ws" or "http" ? "ws" : "wss", Fragment = "" }.Uri,
                "tcp" or "tls" when address.Port > 0 => address,
                _ => throw new ArgumentException("the gate URL must be ws://, wss://, tcp://HOST:PORT or tls://HOST:PORT", nameof(url)),
            };
        }

        /// <summary>Hooks into a game engine's loop. Implemented in Runtime/Unity.</summary>
        partial void AttachToEngine();

        private void ReportListener(Exception error)
        {
            if (_isRaisingError || _error.Entries.Length == 0) Log(error);
            else RaiseError(new DunlinException(ErrorKind.Listener, $"error in a listener: {error.Message}", cause: error));
        }

        private StateChange SetState(ClientState state, DunlinException? reason = null, TimeSpan? retryIn = null, ResumeReport? resume = null)
        {
            var change = new StateChange(state, State, reason, retryIn, resume);
            (Reason, State) = (reason, state);
            if (state is ClientState.Connected or ClientState.Closed)
            {
                foreach (var (ready, _) in _readyCalls) Scheduler.Defer(() => _ = reason == null ? ready.TrySetResult(true) : ready.TrySetException(reason));
                _readyCalls.Clear();
            }
            if (state == ClientState.Closed) EndAbandonedBackoffs();
            if (state != change.Previous) _stateChanged.Raise(change);
            return change;
        }
    }
}
