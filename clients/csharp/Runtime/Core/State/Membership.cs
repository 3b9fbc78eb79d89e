// The base of synchronized rooms and subscriptions: a status that follows the connection, and a single
// teardown that releases all listeners.
using System;
using System.Collections.Generic;

namespace Dunlin
{
    /// <summary>
    /// A handle that tracks something on the server and recovers automatically after a loss. Either a
    /// <see cref="Synced"/> or a <see cref="Channel"/>.
    /// </summary>
    public abstract class Membership : IDisposable
    {
        /// <summary>Kept until a live or ended status reports it.</summary>
        private protected Setback _setback;
        private readonly Listeners<Action<SyncStatus>> _statusChanged;

        private protected Membership(DunlinClient client)
        {
            Client = client;
            _statusChanged = new(client.Scheduler);
        }

        /// <summary>Raised when the status changes.</summary>
        public event Action<SyncStatus> StatusChanged { add => _statusChanged.Add(value); remove => _statusChanged.Remove(value); }

        /// <summary>Whether the handle is in sync with the server, and if not, why.</summary>
        public SyncStatus Status { get; private set; }

        /// <summary>Whether the handle is currently in sync with the server.</summary>
        public bool IsLive => Status.State == SyncState.Live;

        private protected DunlinClient Client { get; }

        /// <summary>Disposed when the handle ends.</summary>
        private protected List<IDisposable> Owned { get; } = new();

        private protected bool IsEnded => Status.State == SyncState.Ended;

        /// <summary>
        /// Whether the handle has received everything that the server sent to this session.
        /// </summary>
        private protected bool IsCurrent { get; set; }

        /// <summary>
        /// Whether the session is rejoining because it may have left, or the room's tick keeps failing. A
        /// stalled handle is not live, even if it is current.
        /// </summary>
        private protected virtual bool IsStalled => false;

        /// <summary>Whether it has been current before.</summary>
        private protected abstract bool HasBegun { get; }

        /// <summary>Ends the handle.</summary>
        public void Dispose()
        {
            lock (Client.SyncRoot) End(EndReasons.Left);
            GC.SuppressFinalize(this);
        }

        internal void End(string reason, DunlinException? error = null)
        {
            if (IsEnded) return;
            (Status, IsCurrent) = (new SyncStatus(SyncState.Ended, reason, error, _setback), false);
            Client.StateChanged -= HandleConnection;
            Owned.ForEach(static owned => owned.Dispose());
            Release();
            _statusChanged.Raise(Status);
            _statusChanged.Clear();
        }

        /// <summary>The join request is due: until its response the session may not be a member.</summary>
        internal abstract void HandleEntering();

        /// <summary>The handle has ended.</summary>
        private protected abstract void Release();

        /// <summary>
        /// Starts tracking the connection. Constructors call this last, while holding the lock.
        /// </summary>
        private protected void Start()
        {
            Client.StateChanged += HandleConnection;
            if (Client.State == ClientState.Closed) End(EndReasons.Disconnected, Client.Reason);
        }

        private protected void HandleFailure(DunlinException error, bool isRetried)
        {
            if (isRetried) UpdateStatus(error);
            else End(EndReasons.Refused, error);
        }

        private protected void UpdateStatus(DunlinException? error)
        {
            bool isLive = IsCurrent && !IsStalled && Client.State == ClientState.Connected;
            var state = isLive ? SyncState.Live : HasBegun ? SyncState.Returning : SyncState.Joining;
            if (IsEnded || (state == Status.State && error == Status.Error)) return;
            Status = new SyncStatus(state, null, error, isLive ? _setback : default);
            if (isLive) _setback = default;
            _statusChanged.Raise(Status);
        }

        private void HandleConnection(StateChange change)
        {
            if (Client.State == ClientState.Closed) End(EndReasons.Disconnected, Client.Reason);
            else if (Client.State == ClientState.Connected && change.Resume?.Outcome != ResumeOutcome.Resumed) HandleEntering();
            else UpdateStatus(Status.Error);
        }
    }
}
