// Client-side prediction, which moves the player without waiting for the room. See docs/protocol/inputs.md.
//
// Reads no clock: the application passes in each frame's time. Invariant: pending inputs are numbered
// consecutively after the confirmed one.
using System;
using System.Collections.Generic;

namespace Dunlin
{
    /// <summary>
    /// Applies the player's inputs immediately, and reconciles the result with each state from the room. Use
    /// it on the thread that updates the client.
    /// </summary>
    /// <typeparam name="TState">What the inputs change, such as a position.</typeparam>
    /// <typeparam name="TInput">The input of one step.</typeparam>
    public sealed class Prediction<TState, TInput> where TState : struct where TInput : struct
    {
        /// <summary>After a frame stall, steps beyond this much time are skipped.</summary>
        private const double SkipMs = 250;
        /// <summary>
        /// The player stops once this much time's worth of inputs, plus three, are unconfirmed.
        /// </summary>
        private const double PendingMs = 1_000;
        /// <summary>The length of the room's queue.</summary>
        private const int PendingMax = 128;
        /// <summary>Pending inputs are resent after this long without a confirmation.</summary>
        private const double ResendMs = 500;

        private readonly Synced _room;
        private readonly Func<TState?> _select;
        private readonly Func<TState, TInput, TimeSpan, TState> _step;
        private readonly Func<TState, TState, float, TState> _mix;
        private readonly Action<ulong, TInput[], ulong[]> _send;
        private readonly List<TInput> _pending = new();
        /// <summary>For each pending input, the room's time that the player saw.</summary>
        private readonly List<ulong> _seen = new();
        /// <summary>The time of the push that <see cref="State"/> is based on.</summary>
        private TimeSpan? _base;
        /// <summary>The time that the next input carries, from <see cref="MarkSeen"/>.</summary>
        private TimeSpan? _marked;
        private long _confirmed;
        private int _userEpoch;
        /// <summary>The client's count in the last live frame.</summary>
        private int _holdCount;
        /// <summary>The number of pending inputs that were sent.</summary>
        private int _sentCount;
        private double _periodMs, _waitingSince;
        /// <summary>
        /// The rendered state moves from one to the other during the step. Both are offset from the
        /// prediction by any remaining correction.
        /// </summary>
        private (TState From, TState To, double EndsAt) _shown;

        /// <summary>Starts predicting in a room.</summary>
        /// <param name="room">The room's handle.</param>
        /// <param name="state">
        /// Reads the player's authoritative state. Nothing is predicted while it returns <c>null</c>.
        /// </param>
        /// <param name="step">
        /// Returns the state after one input, as the room's tick does. It runs again for replays.
        /// </param>
        /// <param name="mix">
        /// Blends two states by a factor from 0 to 1, like <c>Vector3.Lerp</c>. Its results are also passed
        /// to the step function. If the second state affects the result at 0, as NaN does, the correction is
        /// shown immediately.
        /// </param>
        /// <param name="send">
        /// Sends the fields <c>first</c>, <c>inputs</c> and <c>seen</c> of a batch. Lost ones are sent again.
        /// </param>
        public Prediction(
            Synced room, Func<TState?> state, Func<TState, TInput, TimeSpan, TState> step, Func<TState, TState, float, TState> mix,
            Action<ulong, TInput[], ulong[]> send)
        {
            (_room, _select, _step, _mix, _send) = (room, state, step, mix, send);
            _userEpoch = room.UserEpoch;
            Confirmation = room.Value.Field("inputs");
        }

        /// <summary>
        /// The state node that holds the result of <c>Inputs::confirmation</c>. Defaults to the <c>inputs</c>
        /// part.
        /// </summary>
        public StateNode Confirmation { get; set; }

        /// <summary>
        /// Returns <see cref="Interpolation{T}.Time"/> of what the player sees, for the room's
        /// <c>History</c>.
        /// </summary>
        public Func<TimeSpan>? Seen { get; set; }

        /// <summary>
        /// How long a correction takes to decay to 37%. If zero, it is applied within one step.
        /// </summary>
        public TimeSpan Smooth { get; set; } = TimeSpan.FromMilliseconds(100);

        /// <summary>The state after all inputs, without smoothing.</summary>
        public TState? State { get; private set; }

        private TimeSpan PictureTime => Seen?.Invoke() ?? _room.Time;

        private TimeSpan Period => TimeSpan.FromTicks((long)Math.Round(_periodMs * TimeSpan.TicksPerMillisecond));

        /// <summary>
        /// Returns the state to draw at the given frame time. Calls <paramref name="read"/> for each due step
        /// and sends the resulting inputs. If it returns <c>null</c>, no step runs and the next frame calls
        /// it again.
        /// </summary>
        public TState? Frame(TimeSpan now, Func<TState, TInput?> read)
        {
            double time = now.TotalMilliseconds;
            if (_userEpoch != _room.UserEpoch) ForgetUser();
            if (_room.IsLive) CheckLogin();
            if (_room.Value.HasValue && _room.Time != _base) Replay(time);
            if (State is not TState state) return null;
            State = Advance(state, time, read);
            Send(time);
            return _shown.EndsAt <= time ? _shown.To : _mix(_shown.From, _shown.To, (float)(1 - (_shown.EndsAt - time) / _periodMs));
        }

        /// <summary>
        /// Sets the next input's <c>seen</c> to the current render time, or to <paramref name="time"/>. Call
        /// it when the player clicks: the input is read up to a step later, when the targets have moved on.
        /// </summary>
        public void MarkSeen(TimeSpan? time = null) => _marked = time ?? PictureTime;

        /// <summary>
        /// Discards the user's inputs if the room is live before their login, because it then shows a guest's
        /// state.
        /// </summary>
        private void CheckLogin()
        {
            if (_room.IsHeld(_holdCount)) ForgetUser();
            _holdCount = _room.HoldCount;
        }

        /// <summary>Discards the previous user's inputs, which would otherwise be resent.</summary>
        private void ForgetUser()
        {
            _userEpoch = _room.UserEpoch;
            _pending.Clear();
            _seen.Clear();
            _sentCount = 0;
            _base = null;
        }

        /// <summary>
        /// Starts from the room's state, and applies the inputs that it does not contain yet.
        /// </summary>
        private void Replay(double now)
        {
            long applied = Confirmation.Current["applied"].AsInt64();
            var state = _select();
            // A lower number comes from another session or an older save, so the pending inputs don't apply.
            int count = applied < _confirmed || state == null ? _pending.Count : (int)Math.Min(applied - _confirmed, _pending.Count);
            _pending.RemoveRange(0, count);
            _seen.RemoveRange(0, count);
            _sentCount = Math.Max(_sentCount - count, 0);
            if (count > 0) _waitingSince = now;
            if (State == null || applied < _confirmed) _shown = (state ?? default, state ?? default, now);
            (_base, _confirmed, _periodMs) = (_room.Time, applied, Confirmation.Current["period_ms"].AsDouble());
            foreach (var input in _pending) state = _step(state.GetValueOrDefault(), input, Period);
            State = state;
            if (state is TState predicted && IsPictureBroken(predicted)) _shown = (predicted, predicted, _shown.EndsAt);
        }

        /// <summary>
        /// Whether the rendered state contains a non-finite number. Only those affect a blend at zero weight.
        /// </summary>
        private bool IsPictureBroken(TState state) =>
            !EqualityComparer<TState>.Default.Equals(_mix(state, _shown.To, 0), _mix(state, state, 0));

        /// <summary>
        /// Starts the steps that are due. No step starts without an input, so the next input doesn't have to
        /// wait for one to finish.
        /// </summary>
        private TState Advance(TState state, double now, Func<TState, TInput?> read)
        {
            double pendingMax = _periodMs > 0 ? Math.Min(Math.Ceiling(PendingMs / _periodMs) + 3, PendingMax) : 0;
            while (_shown.EndsAt < now)
            {
                double start = Math.Max(_shown.EndsAt, now - SkipMs), endsAt = now;
                var uncorrected = _shown.To;
                if (_pending.Count < pendingMax && read(state) is TInput input)
                {
                    if (_pending.Count == 0) _waitingSince = now;
                    _pending.Add(input);
                    _seen.Add((ulong)Math.Max((_marked ?? PictureTime).TotalMilliseconds + 0.5, 0));
                    _marked = null;
                    (state, uncorrected, endsAt) = (_step(state, input, Period), _step(uncorrected, input, Period), start + _periodMs);
                }
                _shown = (_shown.To, _mix(state, uncorrected, (float)Math.Exp((start - endsAt) / Smooth.TotalMilliseconds)), endsAt);
            }
            return state;
        }

        private void Send(double now)
        {
            if (!_room.IsLive || now - _waitingSince >= ResendMs) (_sentCount, _waitingSince) = (0, now);
            if (!_room.IsLive || _sentCount == _pending.Count) return;
            int sent = _sentCount, count = _pending.Count - sent;
            _sentCount = _pending.Count;
            _send((ulong)(_confirmed + sent + 1), _pending.GetRange(sent, count).ToArray(), _seen.GetRange(sent, count).ToArray());
        }
    }
}
