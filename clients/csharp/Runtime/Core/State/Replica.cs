// A room's state, rebuilt from its pushes. Does no I/O and raises no events.
//
// Invariant: each push is applied atomically.
using System;

namespace Dunlin
{
    internal sealed class Replica
    {
        private const int PushLengthMax = 512 << 10;

        private readonly PushChecker _checker;
        private readonly PushApplier _applier;

        public Replica(Scheduler scheduler)
        {
            var keys = new KeyReader();
            (_checker, _applier, Root) = (new(keys), new(keys), new(new StateWatchers(scheduler)));
        }

        /// <summary>Missing before the first snapshot.</summary>
        public StateNode Root { get; }

        public uint? Stream { get; private set; }

        public long Time { get; private set; }

        /// <summary>Returns <c>false</c> for a patch that does not follow the previous push.</summary>
        /// <exception cref="FormatException">The push is malformed or exceeds a limit.</exception>
        public bool TryApply(ReadOnlySpan<byte> push, out bool isChanged)
        {
            isChanged = false;
            if (push.Length > PushLengthMax) throw new FormatException($"its length exceeds the limit of {PushLengthMax} bytes");
            var reader = new ByteReader(push);
            var head = new PushHead(ref reader);
            if (!head.IsSnapshot && (head.Stream != Stream || head.Time - head.Distance != Time)) return false;
            _checker.Check(reader, Root, head.IsSnapshot);
            isChanged = _applier.Apply(reader, Root, head.IsSnapshot);
            (Stream, Time) = (head.Stream, head.Time);
            return true;
        }

        /// <summary>Discards the state for good. No push may follow.</summary>
        public void Clear()
        {
            Root.Assign(JsonKind.Missing);
            Root.Version++;
        }
    }
}
