// Keeps a handle's calls of Synced.WhenLiveAsync in order.
//
// Invariant: a call waits only until the earlier ones are sent, never for their responses.
using System;
using System.Collections.Generic;

namespace Dunlin
{
    internal sealed class LiveQueue
    {
        private readonly DunlinClient _client;
        /// <summary>The unsent calls, oldest first.</summary>
        private readonly List<Call> _calls = new();
        private long _lastNumber;

        public LiveQueue(DunlinClient client) => _client = client;

        /// <summary>
        /// The call that goes next. It may pass held ones, because it may be the login that they wait for.
        /// </summary>
        public Call? First
        {
            get
            {
                lock (_client.SyncRoot) return _calls.Find(call => !_client.IsHeld(call.HoldCount));
            }
        }

        public Call Begin()
        {
            lock (_client.SyncRoot)
            {
                var call = new Call(++_lastNumber, _client.HoldCount);
                _calls.Add(call);
                return call;
            }
        }

        /// <summary>Gives a rejected call its position back.</summary>
        public void Add(Call call)
        {
            lock (_client.SyncRoot)
            {
                if (_calls.Contains(call)) return;
                int index = _calls.FindIndex(other => other.Number > call.Number);
                _calls.Insert(index < 0 ? _calls.Count : index, call);
            }
        }

        public void Remove(Call call)
        {
            lock (_client.SyncRoot)
            {
                bool wasFirst = First == call;
                _calls.Remove(call);
                if (wasFirst) First?.Wake?.Invoke();
            }
        }

        public sealed class Call
        {
            public Call(long number, int holdCount)
            {
                Number = number;
                HoldCount = holdCount;
            }

            public long Number { get; }

            /// <summary>The client's <see cref="DunlinClient.HoldCount"/> when the call began.</summary>
            public int HoldCount { get; }

            /// <summary>Ends the call's pause.</summary>
            public Action? Wake { get; set; }
        }
    }
}
