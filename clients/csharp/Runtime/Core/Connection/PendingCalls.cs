// In-flight requests and pings.
//
// Invariant: each call completes exactly once, with a response, error, timeout or cancellation, and its
// callback is deferred.
using System;
using System.Collections.Generic;
using System.Threading;

namespace Dunlin
{
    /// <summary>
    /// Receives a call's response, a <see cref="DunlinException"/> or an
    /// <see cref="OperationCanceledException"/>.
    /// </summary>
    internal delegate void Completion(byte[] answer, Exception? error);

    internal sealed class PendingCall
    {
        /// <summary>The ID shared by all pings, since one heartbeat completes them all.</summary>
        public const int PingId = -1;

        public PendingCall(Completion done, TimeSpan timeout, CancellationToken token) => (Done, Timeout, Token) = (done, timeout, token);

        public Completion Done { get; }

        /// <summary>A negative duration means no timeout.</summary>
        public TimeSpan Timeout { get; }

        public CancellationToken Token { get; }

        public int Id { get; set; } = PingId;

        /// <summary><c>null</c> while the request waits for the next connection.</summary>
        public Link? SentOn { get; set; }

        public string Route { get; set; } = "";

        /// <summary>Kept because a login as another user is repeated in a new session.</summary>
        public byte[] Body { get; set; } = Array.Empty<byte>();

        /// <summary>Runs instead of that repetition.</summary>
        public Action? Displaced { get; set; }

        /// <summary>
        /// Returns the notifications that must directly precede the request, however long it waits in the
        /// queue.
        /// </summary>
        public Func<IEnumerable<Request>>? Announce { get; set; }

        public double BeganAt { get; set; }

        public Scheduler.Alarm? Deadline { get; set; }

        public CancellationTokenRegistration Registration { get; set; }
    }

    internal sealed class PendingCalls
    {
        private readonly List<PendingCall> _calls = new();
        private readonly Scheduler _scheduler;
        private readonly Action<PendingCall, Exception?> _ended;
        private readonly Action _cancelled;
        private int _lastId;

        /// <param name="scheduler">Runs the timeouts and the callbacks.</param>
        /// <param name="ended">Runs immediately when a call has ended.</param>
        /// <param name="cancelled">Runs when a token is canceled, on any thread.</param>
        public PendingCalls(Scheduler scheduler, Action<PendingCall, Exception?> ended, Action cancelled) =>
            (_scheduler, _ended, _cancelled) = (scheduler, ended, cancelled);

        public int Count => _calls.Count;

        public int NextId()
        {
            do _lastId = (_lastId % int.MaxValue) + 1;
            while (Find(_lastId) != null);
            return _lastId;
        }

        public PendingCall? Find(long id)
        {
            foreach (var call in _calls)
            {
                if (call.Id == id) return call;
            }
            return null;
        }

        public List<PendingCall> FindAll(Predicate<PendingCall> match) => _calls.FindAll(match);

        public void Add(PendingCall call)
        {
            _calls.Add(call);
            call.BeganAt = _scheduler.Now;
            double timeout = call.Timeout.TotalMilliseconds;
            call.Deadline = new(_scheduler, () => Fail(call, new DunlinException(ErrorKind.Timeout, $"no response within {timeout:0} ms")));
            call.Deadline.SetDeadline(timeout);
            call.Registration = call.Token.Register(_cancelled);
        }

        public void Answer(PendingCall call, byte[] answer) => End(call, answer, null);

        public void Fail(PendingCall call, Exception error) => End(call, Array.Empty<byte>(), error);

        /// <summary>Fails the calls affected by a disconnect.</summary>
        public void Drop(DunlinException cause, Predicate<PendingCall> isAffected)
        {
            foreach (var call in FindAll(isAffected)) Fail(call, DunlinException.FromDisconnect(cause));
        }

        public void EndCancelled()
        {
            // Completing one call may complete others.
            for (int index = _calls.Count - 1; index >= 0; index = Math.Min(index, _calls.Count) - 1)
            {
                var call = _calls[index];
                if (call.Token.IsCancellationRequested) Fail(call, new OperationCanceledException(call.Token));
            }
        }

        private void End(PendingCall call, byte[] answer, Exception? error)
        {
            if (!_calls.Remove(call)) return;
            call.Deadline?.Clear();
            call.Registration.Dispose();
            // Another thread may have canceled the call since the last update.
            var result = call.Token.IsCancellationRequested ? new OperationCanceledException(call.Token) : error;
            _scheduler.Defer(() => call.Done(answer, result));
            _ended(call, error);
        }
    }
}
