// Interpolates entities that the player doesn't control. See interop/golden/interpolation.md.
//
// Reads no clock: the application passes in each frame's time. Invariant: render time never goes backward.
using System;
using System.Collections.Generic;

namespace Dunlin
{
    /// <summary>
    /// Interpolates a selection of the state, with enough delay to move smoothly given how pushes are
    /// currently arriving. Use it on the thread that updates the client.
    /// </summary>
    /// <typeparam name="T">A copy of the selection, such as the positions of all units.</typeparam>
    public sealed class Interpolation<T> : IDisposable
    {
        /// <summary>
        /// Number of samples kept. Their arrival times determine the delay, so a late one affects it for this
        /// many pushes.
        /// </summary>
        private const int SamplesMax = 64;
        /// <summary>The assumed push interval until two pushes have arrived.</summary>
        private const double FirstGapMs = 50;
        /// <summary>
        /// A gap longer than both this and three typical gaps means that nothing was moving.
        /// </summary>
        private const double QuietMs = 100;
        /// <summary>Safety margin for a push that arrives later than all recent ones.</summary>
        private const double MarginMs = 20;
        /// <summary>The fraction by which playback speeds up or slows down while the delay adjusts.</summary>
        private const double Slew = 0.05;
        /// <summary>Excess delay beyond this, such as after an outage, is skipped.</summary>
        private const double SkipMs = 250;
        /// <summary>
        /// Maximum number of deferred calls. A paused game renders no frames, so beyond this the oldest runs
        /// immediately.
        /// </summary>
        private const int DeferredMax = 256;

        private readonly Synced _room;
        private readonly Func<T> _select;
        private readonly Func<T, T, float, T> _mix;
        /// <summary>Oldest first.</summary>
        private readonly List<Sample> _samples = new();
        private readonly List<double> _gaps = new();
        /// <summary>In arrival order.</summary>
        private readonly List<Deferred> _deferred = new();
        /// <summary>Render time minus frame time.</summary>
        private double _offset = double.PositiveInfinity;
        private double _pushedAt, _drawnAt;

        /// <summary>Follows a room.</summary>
        /// <param name="room">The room's handle.</param>
        /// <param name="select">
        /// Returns a copy of the selection, because the views of a room change in place.
        /// </param>
        /// <param name="mix">Blends two copies by a factor from 0 to 1, like <c>Vector3.Lerp</c>.</param>
        public Interpolation(Synced room, Func<T> select, Func<T, T, float, T> mix)
        {
            (_room, _select, _mix) = (room, select, mix);
            room.Updated += Add;
            if (room.Value.HasValue) Add();
        }

        /// <summary>The room time that the last frame rendered.</summary>
        public TimeSpan Time { get; private set; }

        /// <summary>
        /// Gets the value to draw at the given frame time. Returns <c>false</c> before the first snapshot.
        /// </summary>
        public bool TryFrame(TimeSpan now, [System.Diagnostics.CodeAnalysis.MaybeNullWhen(false)] out T value)
        {
            value = default;
            if (_samples.Count == 0) return false;
            AdjustOffset(now.TotalMilliseconds);
            double time = Math.Min(now.TotalMilliseconds + _offset, _samples[^1].Time);
            Time = TimeSpan.FromTicks((long)(time * TimeSpan.TicksPerMillisecond));
            // Don't use the render time, which stops at the newest sample: an event doesn't have to change
            // the state.
            if (_deferred.Count > 0) RunUpTo(now.TotalMilliseconds + _offset);
            int next = _samples.Count;
            while (next > 0 && _samples[next - 1].Time > time) next--;
            value = _samples[Math.Max(next - 1, 0)].Value;
            if (next == 0 || next == _samples.Count || time <= _samples[next].Start) return true;
            var to = _samples[next];
            value = _mix(value, to.Value, (float)((time - to.Start) / (to.Time - to.Start)));
            return true;
        }

        /// <summary>
        /// Runs <paramref name="action"/> in the first frame that reaches the given room time, so an event
        /// appears together with its cause. If more than 256 calls are pending, the oldest runs immediately.
        /// </summary>
        /// <param name="action">Shows the event.</param>
        /// <param name="time">
        /// Defaults to the latest state's time, which suits <c>broadcast_after_sync</c> events.
        /// </param>
        public void Defer(Action action, TimeSpan? time = null)
        {
            _deferred.Add(new Deferred(action, (time ?? _room.Time).TotalMilliseconds));
            if (_deferred.Count > DeferredMax) Run(_deferred[0]);
        }

        /// <summary>Stops following the room. This also happens when the room's handle ends.</summary>
        public void Dispose() => _room.Updated -= Add;

        private void RunUpTo(double time) => _deferred.FindAll(call => call.Time <= time).ForEach(Run);

        /// <summary>Removes a call before it runs, because it may throw or defer another.</summary>
        private void Run(Deferred call)
        {
            if (_deferred.Remove(call)) call.Action();
        }

        private void Add()
        {
            double time = _room.Time.TotalMilliseconds, distance = time - _pushedAt;
            _pushedAt = time;
            // A room's clock can go backward if the room is lost and reopened.
            if (distance < 0)
            {
                _samples.Clear();
                _offset = double.PositiveInfinity;
                foreach (var call in _deferred) call.Time = double.NegativeInfinity;
            }
            // Further pushes before the next tick are 1 ms apart, and have the positions of the same tick.
            if (_samples.Count > 0 && distance <= 1)
            {
                _samples[^1].Value = _select();
                return;
            }
            double usual = UsualGap(), gap = _samples.Count > 0 ? time - _samples[^1].Time : double.PositiveInfinity;
            _samples.Add(new Sample(_select(), time - (gap > Math.Max(3 * usual, QuietMs) ? usual : gap), time));
            if (_samples.Count > SamplesMax) _samples.RemoveAt(0);
        }

        /// <summary>The lower quartile of the last 16 gaps.</summary>
        private double UsualGap()
        {
            _gaps.Clear();
            for (int index = Math.Max(_samples.Count - 16, 1); index < _samples.Count; index++) _gaps.Add(_samples[index].Time - _samples[index - 1].Time);
            _gaps.Sort();
            return _gaps.Count > 0 ? _gaps[_gaps.Count / 4] : FirstGapMs;
        }

        /// <summary>
        /// Moves the render time toward the latest time at which no recent sample would have been late.
        /// </summary>
        private void AdjustOffset(double now)
        {
            double step = Slew * (now - _drawnAt), target = double.PositiveInfinity;
            foreach (var sample in _samples) target = Math.Min(target, sample.Offset - MarginMs ?? target);
            if (double.IsFinite(target)) _offset += Math.Max(-step, Math.Min(target - _offset, step));
            _drawnAt = now;
            foreach (var sample in _samples)
            {
                if (sample.Offset != null) continue;
                double offset = sample.Start - now;
                sample.Offset = offset;
                // Playback stalled waiting for this sample, so resume from where it stopped.
                _offset = Math.Min(_offset, offset);
                if (offset - _offset <= SkipMs) continue;
                _offset = offset - MarginMs;
                foreach (var earlier in _samples) earlier.Offset = earlier.Offset == null ? null : offset;
            }
        }

        /// <summary>A call waiting for the render time to catch up.</summary>
        private sealed class Deferred
        {
            public Deferred(Action action, double time) => (Action, Time) = (action, time);

            public Action Action { get; }

            public double Time { get; set; }
        }

        /// <summary>
        /// The room's value at <see cref="Time"/>. Movement toward it starts at <see cref="Start"/>.
        /// </summary>
        private sealed class Sample
        {
            public Sample(T value, double start, double time) => (Value, Start, Time) = (value, start, time);

            public T Value { get; set; }

            public double Start { get; }

            public double Time { get; }

            /// <summary>
            /// The largest offset at which this sample would be on time. <c>null</c> until the next frame.
            /// </summary>
            public double? Offset { get; set; }
        }
    }
}
