// The pace of the search for a room's gate, without I/O or clocks. A round is one series of probes.
// See interop/golden/gathering.md.
using System;

namespace Dunlin
{
    internal sealed class Search
    {
        private const double StartMaxMs = 1_000;
        private const int StreakMax = 8;
        private const double VetoPauseMs = 1_000;
        /// <summary>With doubling, this backoff keeps a client under 50 probes an hour.</summary>
        private const double FailurePauseMs = 60_000;
        private const double PauseMaxMs = 64 * FailurePauseMs;

        private int _misses;
        /// <summary>The gate of the last misses. Probes without a packet count as <c>null</c>.</summary>
        private (string? Gate, int Length) _streak;
        private double _pause;
        private double _pausedUntil = double.NegativeInfinity;
        /// <summary>
        /// Whether the backoff survives new invitations and connections, because they don't remove its cause.
        /// </summary>
        private bool _isPauseKept;

        /// <summary>Ends the pause after a new invitation or connection.</summary>
        public void Refresh()
        {
            if (!_isPauseKept) (_pause, _pausedUntil) = (0, double.NegativeInfinity);
        }

        /// <summary>Returns the delay before the next round.</summary>
        public double PlanRound(double now, double random)
        {
            _misses = 0;
            return Math.Max(0, _pausedUntil - now) + (random * StartMaxMs);
        }

        /// <summary>Returns whether the round continues.</summary>
        public bool HandleMiss(double now, string? gate, double tries)
        {
            int length = gate == _streak.Gate ? _streak.Length + 1 : 1;
            bool isSticky = length == StreakMax;
            _streak = (gate, length % StreakMax);
            if (++_misses < tries && !isSticky) return true;
            _isPauseKept |= isSticky;
            Pause(now, FailurePauseMs);
            return false;
        }

        public void HandleVeto(double now) => Pause(now, VetoPauseMs);

        public void HandleSwitched(double now, bool hasArrived, bool isSameSession)
        {
            _streak = default;
            // A new session soon gets a new invitation, which must not end that session too.
            _isPauseKept = !isSameSession;
            if (hasArrived && isSameSession) Refresh();
            else Pause(now, FailurePauseMs);
        }

        private void Pause(double now, double min)
        {
            _pause = Math.Clamp(2 * _pause, min, PauseMaxMs);
            _pausedUntil = now + _pause;
        }
    }
}
