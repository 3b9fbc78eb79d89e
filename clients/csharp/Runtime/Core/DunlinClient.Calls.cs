// Requests, notifications and pings: when they are sent, queued or rejected.
using System;
using System.Collections.Generic;
using System.Threading;
using System.Threading.Tasks;

namespace Dunlin
{
    public partial class DunlinClient
    {
        /// <summary>
        /// How many unacknowledged bytes may be in transit beyond <see cref="ClientOptions.MaxBuffered"/>.
        /// </summary>
        private const long InTransitMax = 8 << 20;

        private readonly ByteQueue _output = new();
        /// <summary>
        /// Messages queued for the next connection, which may use a different dictionary. Notifications have
        /// no call.
        /// </summary>
        private readonly List<(string Route, byte[] Body, PendingCall? Call)> _queued = new();
        /// <summary>Total size of the queued notifications in bytes.</summary>
        private int _queuedLength;
        private RouteDictionary _routes = new(JsonValue.Missing);

        // The last handshake's size limit. Queued messages are checked again when they are sent.
        private int _gateLimit = Packet.BodyLengthMax;

        internal event Action? LoginRenewed;

        /// <summary>Whether the client is disconnected but has a session that it may resume.</summary>
        private bool IsDetached =>
            (_isSwitching || State is ClientState.Connecting or ClientState.Dropped) && _session.CanResume;

        /// <summary>
        /// Servers other than dunlin gates do not respond to heartbeats, and send no capabilities.
        /// </summary>
        private bool CanCheck => State == ClientState.Connected && _away == null && Handshake["sys"]["caps"].Count > 0;

        private bool IsCongested =>
            _link?.Socket.BufferedLength > _options.MaxBuffered || _session.KeptLength > _options.MaxBuffered + InTransitMax;

        /// <summary>
        /// Sends a request and returns the response. While the client is resuming its session or switching
        /// servers, the request waits for the next connection. The server may still process a canceled
        /// request, but its response is ignored.
        /// </summary>
        /// <param name="route">The route, as <c>Service.method</c>.</param>
        /// <param name="body">The payload; an empty object by default.</param>
        /// <param name="timeout">Replaces <see cref="ClientOptions.Timeout"/>.</param>
        /// <param name="cancellationToken">Cancels the task.</param>
        /// <exception cref="DunlinException">The server returned an error or didn't respond.</exception>
        public Task<JsonValue> RequestAsync(string route, JsonValue? body = null, TimeSpan? timeout = null, CancellationToken cancellationToken = default) =>
            RequestAsync(new Request(route, body), static answer => answer, timeout, cancellationToken);

        /// <summary>Sends a request, and converts its response with <paramref name="read"/>.</summary>
        /// <exception cref="DunlinException">
        /// The server returned an error or didn't respond, or the response can't be converted.
        /// </exception>
        public Task<T> RequestAsync<T>(Request request, Func<JsonValue, T> read, TimeSpan? timeout = null, CancellationToken cancellationToken = default) =>
            Await(request.Route, call => Send(request.Route, Serialize(request.Body), call), answer => read(JsonParser.ParseMessage(request.Route, answer)),
                timeout, cancellationToken);

        /// <summary>Sends a request whose payload and response are not JSON.</summary>
        /// <exception cref="DunlinException">The server returned an error or didn't respond.</exception>
        public Task<byte[]> RequestBytesAsync(
            string route, ReadOnlyMemory<byte> body, TimeSpan? timeout = null, CancellationToken cancellationToken = default) =>
            Await(route, call => Send(route, body.Span, call), static answer => answer, timeout, cancellationToken);

        /// <summary>Sends a notification, or queues it while the session can still be resumed.</summary>
        /// <returns>
        /// <c>false</c> if the message was dropped because the client is disconnected or its send buffer is
        /// full.
        /// </returns>
        /// <exception cref="DunlinException">The message is too long or invalid.</exception>
        public bool Notify(string route, JsonValue? body = null) => NotifyBytes(route, Serialize(body ?? new JsonObject()));

        /// <summary>
        /// Like <see cref="Notify"/>, but sends raw bytes. Doesn't allocate while connected.
        /// </summary>
        public bool NotifyBytes(string route, ReadOnlySpan<byte> body)
        {
            lock (SyncRoot)
            {
                var packet = Encode(0, route, body);
                if (IsDetached)
                {
                    if (_queuedLength + packet.Length > _options.MaxBuffered) return false;
                    _queuedLength += packet.Length;
                    _queued.Add((route, body.ToArray(), null));
                    return true;
                }
                if (State != ClientState.Connected || _away != null || IsCongested) return false;
                SendData(packet, 0);
                return true;
            }
        }

        /// <summary>Measures the round-trip time.</summary>
        /// <exception cref="DunlinException">
        /// The client is not connected, or there is no response.
        /// </exception>
        public Task<TimeSpan> PingAsync(TimeSpan? timeout = null, CancellationToken cancellationToken = default) =>
            Await("a ping", Ping, _ => RoundTrip.GetValueOrDefault(), timeout, cancellationToken);

        /// <summary>
        /// Checks the connection, and replaces it if the server doesn't respond within the timeout (5 s by
        /// default). In the dropped state, starts the next attempt immediately. Call this when the network
        /// changes or the application wakes up. In Unity, the package does it for you.
        /// </summary>
        /// <returns>Whether the server responded.</returns>
        public Task<bool> CheckAsync(TimeSpan? timeout = null)
        {
            lock (SyncRoot)
            {
                if (State == ClientState.Dropped && _away == null && _link == null) Open();
                if (!CanCheck) return Task.FromResult(false);
                var (link, result) = (_link, new TaskCompletionSource<bool>());
                Scheduler.Alarm? repeat = null;
                repeat = new(Scheduler, () =>
                {
                    if (State == ClientState.Connected) _heartbeats.Send();
                    repeat?.Set(Heartbeats.CheckHeartbeatMs);
                });
                repeat.SetOrFire(0);
                _calls.Add(new PendingCall(Finish, timeout ?? TimeSpan.FromMilliseconds(Heartbeats.CheckTimeoutMs), default) { SentOn = link });
                return result.Task;

                void Finish(byte[] answer, Exception? error)
                {
                    repeat.Clear();
                    bool isDead = error is DunlinException { Kind: ErrorKind.Timeout } && _link == link;
                    if (isDead) Disconnect(new DunlinException(ErrorKind.Silent, "no response from the server to a connection check"), 0);
                    result.SetResult(error == null);
                }
            }
        }

        /// <summary>
        /// Renews the login now, for example after the user's rights have changed, and returns the
        /// validator's data. Subscriptions with <see cref="SubscribeOptions.RetryDenied"/> then subscribe
        /// again.
        /// </summary>
        /// <param name="user">
        /// The login data, which defaults to the data from the options. Once accepted, it replaces
        /// <see cref="ClientOptions.UserData"/>.
        /// </param>
        /// <param name="cancellationToken">Cancels the task.</param>
        /// <exception cref="DunlinException">
        /// The server rejected the data, or there is no response.
        /// </exception>
        public async Task<JsonValue> RenewLoginAsync(JsonValue? user = null, CancellationToken cancellationToken = default)
        {
            int epoch = UserEpoch;
            user ??= _options.User == null ? _options.UserData : await _options.User(cancellationToken);
            var request = Login.RenewalOf(user ?? JsonValue.Missing);
            // The conversion runs within Update, so the subscriptions need no lock.
            return await StartAsUser(epoch, () =>
            {
                ReconnectForRenewal();
                return RequestAsync(request, Accept, null, cancellationToken);
            });

            JsonValue Accept(JsonValue response)
            {
                _options.UserData = user;
                LoginRenewed?.Invoke();
                return response;
            }
        }

        /// <summary>Makes an internal request. The callback is always deferred.</summary>
        internal void Call(Request request, Action<byte[], DunlinException?> done, Action? displaced = null, Func<IEnumerable<Request>>? announce = null)
        {
            try
            {
                var call = new PendingCall((answer, error) => done(answer, error as DunlinException), _options.Timeout, default)
                {
                    Displaced = displaced,
                    Announce = announce,
                };
                Send(request.Route, Serialize(request.Body), call);
            }
            catch (DunlinException error)
            {
                Scheduler.Defer(() => done(Array.Empty<byte>(), error));
            }
        }

        /// <summary>Starts a call, and returns a task with its converted response.</summary>
        internal Task<T> Await<T>(string route, Action<PendingCall> start, Func<byte[], T> read, TimeSpan? timeout, CancellationToken token)
        {
            if (token.IsCancellationRequested) return Task.FromCanceled<T>(token);
            var result = new TaskCompletionSource<T>();
            try
            {
                lock (SyncRoot) start(new PendingCall(Finish, timeout ?? _options.Timeout, token));
            }
            catch (DunlinException error)
            {
                result.SetException(error);
            }
            return result.Task;

            void Finish(byte[] answer, Exception? error)
            {
                try
                {
                    if (error is OperationCanceledException) result.TrySetCanceled(token);
                    else if (error != null) result.SetException(error);
                    else result.SetResult(read(answer));
                }
                catch (Exception cause)
                {
                    result.TrySetException(DunlinException.Malformed($"response to {route}", cause));
                }
            }
        }

        /// <summary>Sends or queues a request.</summary>
        /// <exception cref="DunlinException">
        /// The request was rejected, and the call has no callback.
        /// </exception>
        internal void Send(string route, ReadOnlySpan<byte> body, PendingCall call)
        {
            bool isQueued = IsDetached || (_away != null && _options.Reconnect && State != ClientState.Closed);
            Admit(isQueued);
            call.Id = _calls.NextId();
            var packet = Encode(call.Id, route, body);
            call.Route = route;
            call.Body = body.ToArray();
            if (isQueued)
            {
                _queued.Add((route, call.Body, call));
            }
            else
            {
                call.SentOn = _link;
                SendRequest(packet, call);
            }
            _calls.Add(call);
        }

        private static byte[] Serialize(JsonValue body)
        {
            try
            {
                return JsonWriter.ToBytes(body);
            }
            catch (FormatException cause)
            {
                throw new DunlinException(ErrorKind.Invalid, $"failed to encode the message: {cause.Message}", cause: cause);
            }
        }

        private void Ping(PendingCall call)
        {
            Admit(isQueued: false);
            call.SentOn = _link;
            _heartbeats.SendUnlessAsked();
            _calls.Add(call);
        }

        /// <summary>Throws if the client cannot take another call now.</summary>
        private void Admit(bool isQueued)
        {
            if (!isQueued)
            {
                if (State != ClientState.Connected) throw new DunlinException(ErrorKind.NotConnected, $"the client is not connected: its state is {State}");
                if (_away != null) throw new DunlinException(ErrorKind.NotConnected, "the server is shutting down");
                if (IsCongested) throw new DunlinException(ErrorKind.Overflow, "the send buffer is full");
            }
            if (_calls.Count >= _options.MaxInFlight) throw new DunlinException(ErrorKind.Overflow, $"{_calls.Count} requests are in flight");
        }

        /// <summary>
        /// Encodes a request, or a notification if the ID is 0. The packet is valid until the next call.
        /// </summary>
        private ReadOnlySpan<byte> Encode(int id, string route, ReadOnlySpan<byte> body)
        {
            Packet.Begin(_output, PacketType.Data);
            Message.WriteHead(_output, id == 0 ? MessageType.Notify : MessageType.Request, (ulong)id, route, _routes);
            _output.Append(body);
            return Packet.Finish(_output, Math.Min(_gateLimit, _options.SendLimit ?? int.MaxValue));
        }

        private void ReadSendLimit(JsonValue sys)
        {
            const int NanoLimit = 1 << 16;
            double limit = sys["send_limit"].NumberOr(_options.SendLimit ?? NanoLimit);
            _gateLimit = (int)Math.Clamp(limit, 0, Packet.BodyLengthMax);
        }

        private void SendData(ReadOnlySpan<byte> packet, int id)
        {
            _session.Record(packet, id);
            _heartbeats.SentAt = Scheduler.Now;
            _link?.Socket.Send(packet);
        }

        private void SendRequest(ReadOnlySpan<byte> packet, PendingCall call)
        {
            if (call.Announce != null)
            {
                // The announcements reuse the packet's buffer.
                packet = packet.ToArray();
                // With the request's ID, a resume resends either all of these packets or none.
                foreach (var announcement in call.Announce()) SendData(Encode(0, announcement.Route, Serialize(announcement.Body)), call.Id);
            }
            SendData(packet, call.Id);
        }

        private void SendQueued()
        {
            var messages = _queued.ToArray();
            _queued.Clear();
            if (_held.Count == 0) _queuedLength = 0;
            foreach (var (route, body, call) in messages) SendLate(route, body, call);
        }

        private void SendLate(string route, byte[] body, PendingCall? call)
        {
            try
            {
                if (call == null)
                {
                    SendData(Encode(0, route, body), 0);
                    return;
                }
                call.SentOn = _link;
                SendRequest(Encode(call.Id, route, body), call);
            }
            catch (DunlinException error)
            {
                if (call != null) _calls.Fail(call, error);
                else RaiseError(error);
            }
        }

        private void HandleCallEnded(PendingCall call, Exception? error)
        {
            // If nothing at all arrived before the timeout, the gate may be gone.
            bool isSilent = error is DunlinException { Kind: ErrorKind.Timeout } && _heartbeats.ReceivedAt <= call.BeganAt;
            if (isSilent && call.Id != PendingCall.PingId && _options.Reconnect && CanCheck) _heartbeats.Probe();
            if (call.SentOn != null) CloseIfAnswered(call.SentOn);
            else if (_queued.RemoveAll(message => message.Call == call) == 0) _held.RemoveAll(message => message.Call == call);
        }

        private void EndCancelled()
        {
            _calls.EndCancelled();
            EndAbandonedBackoffs();
            while (_readyCalls.FindIndex(static call => call.Token.IsCancellationRequested) is >= 0 and int index)
            {
                var (ready, token) = _readyCalls[index];
                _readyCalls.RemoveAt(index);
                Scheduler.Defer(() => ready.TrySetCanceled(token));
            }
        }

        /// <summary>
        /// Ends canceled calls immediately on the thread of <see cref="Update"/>. Other threads leave that to
        /// the next update, and must not wait for the lock, because its holder may be waiting for this
        /// callback to return.
        /// </summary>
        private void HandleCancellation()
        {
            if (Environment.CurrentManagedThreadId != _updateThread || !Monitor.TryEnter(SyncRoot)) return;
            try
            {
                EndCancelled();
                if (!_isUpdating) Scheduler.RunDeferred();
            }
            finally
            {
                Monitor.Exit(SyncRoot);
            }
        }
    }
}
