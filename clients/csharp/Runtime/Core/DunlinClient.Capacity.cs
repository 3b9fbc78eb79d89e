// Retries a request while the servers have no capacity for its room. Stay.cs does that for join requests.
using System;
using System.Collections.Generic;
using System.Threading;
using System.Threading.Tasks;

namespace Dunlin
{
    public partial class DunlinClient
    {
        private const double FullTimeoutMs = 60_000;
        /// <summary>How often a held attempt checks for its user's login.</summary>
        private const double HeldPauseMs = 200;

        /// <summary>The alarms of the waiting retries, each with its token and user epoch.</summary>
        private readonly List<(Scheduler.Alarm Alarm, CancellationToken Token, int Epoch)> _backoffs = new();

        /// <summary>
        /// Makes a request that may open a room, such as a matchmaker's <c>find</c>, and retries it with
        /// backoff while the servers are full. Stays and synchronized rooms do that on their own.
        /// </summary>
        /// <param name="request">Makes one attempt. The route's handler runs once for each.</param>
        /// <param name="waiting">Receives each rejection that will be retried, and the delay.</param>
        /// <param name="timeout">No attempt starts later than this after the first; 60 s by default.</param>
        /// <param name="cancellationToken">
        /// Stops waiting. Pass it to the request too, to cancel an attempt that is in flight.
        /// </param>
        /// <exception cref="DunlinException">
        /// Any other error of the request, or the last rejection once the timeout allows no further attempt.
        /// </exception>
        public async Task<T> RetryWhileFullAsync<T>(
            Func<Task<T>> request,
            Action<DunlinException, TimeSpan>? waiting = null,
            TimeSpan? timeout = null,
            CancellationToken cancellationToken = default)
        {
            double timeoutMs = timeout?.TotalMilliseconds ?? FullTimeoutMs;
            double deadline = timeoutMs < 0 ? double.PositiveInfinity : Scheduler.Now + timeoutMs;
            int epoch = UserEpoch;
            int holdCount = HoldCount;
            int rejections = 0;
            DunlinException? rejection = null;

            while (true)
            {
                cancellationToken.ThrowIfCancellationRequested();
                double delay = HeldPauseMs;
                try
                {
                    if (StartUnlessHeld(epoch, holdCount, request) is { } attempt) return await attempt;
                }
                catch (DunlinException error) when (error.IsNodeFull)
                {
                    rejection = error;
                    lock (SyncRoot)
                    {
                        delay = Scheduler.Backoff(rejections++, Dunlin.Stay.PauseMinMs, Dunlin.Stay.PauseMaxMs);
                        if (Scheduler.Now + delay > deadline) throw;
                        Scheduler.Call(() => waiting?.Invoke(error, TimeSpan.FromMilliseconds(delay)));
                    }
                }

                if (IsHeld(holdCount) && Scheduler.Now + delay > deadline)
                {
                    throw rejection ?? new DunlinException(ErrorKind.NotConnected, "cannot send the request: the user has not logged in again");
                }

                await BackOffAsync(delay, epoch, cancellationToken);
            }
        }

        /// <summary>
        /// Ends early on cancellation or a change of user, or if the client closes and runs no more alarms.
        /// </summary>
        private async Task BackOffAsync(double delay, int epoch, CancellationToken token)
        {
            var ended = new TaskCompletionSource<bool>();
            var alarm = new Scheduler.Alarm(Scheduler, () => Scheduler.Defer(() => ended.TrySetResult(true)));
            lock (SyncRoot)
            {
                if (State == ClientState.Closed) return;
                alarm.Set(delay);
                _backoffs.Add((alarm, token, epoch));
            }

            using var registration = token.Register(HandleCancellation);
            await ended.Task;
            lock (SyncRoot) _backoffs.Remove((alarm, token, epoch));
        }

        private void EndAbandonedBackoffs()
        {
            foreach (var (alarm, token, epoch) in _backoffs)
            {
                bool isAbandoned = token.IsCancellationRequested || epoch != UserEpoch;
                if (alarm.IsSet && (State == ClientState.Closed || isAbandoned)) alarm.Fire();
            }
        }
    }
}
