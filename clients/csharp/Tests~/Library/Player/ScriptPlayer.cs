// Plays a client script (interop/golden/client-scripts.md): the order of steps, the time, and the comparison.
using System;
using System.Collections.Generic;
using System.Linq;

namespace Dunlin.Tests
{
    internal sealed class ScriptPlayer : IDisposable
    {
        /// <summary>
        /// Updates without an observation after which the client counts as idle. An alarm without a delay
        /// takes one.
        /// </summary>
        private const int IdleUpdates = 2;

        private readonly JsonValue _parts;
        private readonly ScriptServer _server;
        private readonly ScriptApplication _application;
        /// <summary>Observations from all queues, in chronological order.</summary>
        private readonly List<(double At, JsonValue Seen)> _observations = new();
        private readonly Dictionary<string, double> _marks = new();
        private double _now;
        private double _slept;

        private ScriptPlayer(JsonValue parts, JsonValue options, int seed)
        {
            void Observe(JsonObject seen) => _observations.Add((_now, seen));
            (_parts, _server) = (parts, new ScriptServer(Observe));
            var random = new Random(seed);
            var fakes = new ClientOptions
            {
                Clock = () => _now,
                TimeOfDay = () => _now + _slept,
                Random = random.NextDouble,
                OpenSocket = _server.Open,
            };
            _application = new(options, fakes, Observe);
        }

        /// <summary>Throws at the first step that fails.</summary>
        public static void Play(JsonValue file, JsonValue script, IEnumerable<JsonValue> steps, int seed)
        {
            using var player = new ScriptPlayer(file["parts"], new JsonObject().With(file["options"]).With(script["options"]), seed);
            player.Settle();
            player.RunAll(steps);
            player.ExpectNothing("dial");
        }

        public void Dispose() => _application.Dispose();

        private static string QueueOf(JsonValue step)
        {
            if (step["client"].HasValue) return step["client"].IsText("dial") ? "dial" : $"connection {step["connection"]}";
            return step["of"].HasValue ? $"of {step["of"]}" : step["event"].IsText("push") ? "push" : "state";
        }

        private static bool Matches(JsonValue pattern, JsonValue seen) => pattern.Kind switch
        {
            JsonKind.Null => !seen.HasValue,
            JsonKind.Map => seen.Kind == JsonKind.Map && pattern.Keys.All(name => FieldMatches(pattern, seen, name)),
            JsonKind.Array => seen.Kind == JsonKind.Array && pattern.Count == seen.Count && pattern.Items.Zip(seen.Items, Matches).All(isSame => isSame),
            _ => pattern.DeepEquals(seen),
        };

        private static bool FieldMatches(JsonValue pattern, JsonValue seen, string name) =>
            name == "value" ? pattern[name].DeepEquals(seen[name]) : Matches(pattern[name], seen[name]);

        private static void ExpectBetween(double number, JsonValue bounds, string unit) =>
            Assert.That(number >= bounds[0].AsDouble() && number <= bounds[1].AsDouble(), $"{number} {unit} instead of {bounds}");

        private void RunAll(IEnumerable<JsonValue> steps)
        {
            foreach (var (step, index) in steps.Select((step, index) => (step, index)))
            {
                try
                {
                    Run(step);
                }
                catch (AssertionException failure)
                {
                    throw new AssertionException($"step {index + 1} {step} at {_now} ms:\n{failure.Message}");
                }
            }
        }

        private void Run(JsonValue step)
        {
            bool Has(string field) => step[field].HasValue;
            if (Has("app") || Has("server"))
            {
                ExpectNothing("dial");
                if (Has("app")) _application.Act(step);
                else _server.Act(step);
                Settle();
            }
            else if (Has("client") || Has("event"))
            {
                Expect(step);
            }
            else if (Has("wait"))
            {
                Advance(_now + step["wait"].AsDouble(), () => _observations.Count > 0);
                ExpectNothing(null);
            }
            else if (Has("sleep"))
            {
                _slept += step["sleep"].AsDouble();
            }
            else if (Has("mark"))
            {
                _marks[step["mark"].AsString()] = _now;
            }
            else if (Has("heartbeats"))
            {
                ExpectBetween(_server.Heartbeats, step["heartbeats"], "heartbeats");
                _server.Heartbeats = 0;
            }
            else if (Has("repeat"))
            {
                for (int round = 0; round < step["repeat"].AsInt32(); round++) RunAll(step["steps"].Items);
            }
            else
            {
                RunAll(_parts.Require(step.Require("include").AsString()).Items);
            }
        }

        private void Expect(JsonValue step)
        {
            string queue = QueueOf(new JsonObject { ["connection"] = _server.Current }.With(step));
            Predicate<(double At, JsonValue Seen)> isInQueue = observation => QueueOf(observation.Seen) == queue;
            double start = step["since"].HasValue ? _marks[step["since"].AsString()] : _now;
            if (step["within"].HasValue) Advance(start + step["within"][1].AsDouble(), () => _observations.Exists(isInQueue));
            int index = _observations.FindIndex(isInQueue);
            if (index < 0) Assert.Fail($"missing; other observations: {string.Join(", ", _observations)}");
            var (at, seen) = _observations[index];
            _observations.RemoveAt(index);
            Assert.That(step.Keys.All(name => name is "note" or "within" or "since" or "id" || FieldMatches(step, seen, name)), $"observed {seen}");
            if (step["within"].HasValue) ExpectBetween(at - start, step["within"], "ms");
            _server.HandleMatch(step, seen);
        }

        /// <param name="allowed">A queue that may have observations.</param>
        private void ExpectNothing(string? allowed)
        {
            foreach (var (at, seen) in _observations) Assert.That(QueueOf(seen) == allowed, $"unexpected {seen} at {at} ms");
        }

        private void Advance(double limit, Func<bool> isDone)
        {
            while (_now < limit && !isDone())
            {
                _now++;
                _application.Client.Update();
                if (isDone() || _now >= limit) Settle();
            }
        }

        /// <summary>Runs the client until it is idle. The clock stands still.</summary>
        private void Settle()
        {
            for (int idle = 0; idle < IdleUpdates;)
            {
                int count = _observations.Count;
                _application.Client.Update();
                idle = _observations.Count > count ? 0 : idle + 1;
            }
        }
    }
}
