// Plays the `dunlin new` game while servers.test.mjs restarts its three nodes. The restarts begin after the
// line `ready`, and end when the script writes a line back.
using System;
using System.Collections.Generic;
using System.Linq;
using System.Threading.Tasks;
using Pond;

namespace Dunlin.Tests
{
    internal static class RestartTests
    {
        public static void Clients_keep_session_room_and_state_while_all_nodes_are_restarted()
        {
            using var frames = new Frames { Deadline = TimeSpan.FromMinutes(3) };
            string pond = Guid.NewGuid().ToString();
            var players = new[] { "ws", "tcp", "ws" }.Select(scheme => new Observed(frames, scheme, pond)).ToList();
            var gathering = new Observed(frames, "ws", pond, gather: true);
            players.Add(gathering);
            frames.Until(() => players.TrueForAll(one => one.Player.Calls.Answered > 0 && one.Ducks.Count == 6), "four players and two bots");
            var ids = players.ConvertAll(one => one.Player.Id);
            Console.WriteLine("ready");
            frames.Await(Task.Run(Console.ReadLine));

            var answered = players.ConvertAll(one => one.Player.Calls.Answered);
            frames.Until(() => players.Select((one, index) => one.Player.Calls.Answered > answered[index] + 2).All(isPlaying => isPlaying), "further play");
            foreach (var (one, id) in players.Zip(ids, ValueTuple.Create))
            {
                Assert.Logged("", one.Losses);
                // A switch to the pond's node reports no change of state.
                Assert.That(one == gathering || one.Resumes > 0, "a client has not changed its node");
                Assert.Equal((id, 0, true), (one.Player.Id, one.Player.Calls.Failed, one.Ducks.SetEquals(one.Player.State.Ducks.Keys)));
            }
            // A new member's snapshot is the reference for the state that the patches have built.
            var fresh = new Observed(frames, "ws", pond).Player.State;
            bool IsLikeFresh(PondState state) => state.Ducklings.Node.DeepEquals(fresh.Ducklings.Node) && state.Ducks.Node.DeepEquals(fresh.Ducks.Node);
            foreach (var one in players) frames.Until(() => fresh.IsLive && IsLikeFresh(one.Player.State), "equal states");
        }

        /// <summary>A player and a record of everything it lost.</summary>
        private sealed class Observed
        {
            public Observed(Frames frames, string scheme, string pond, bool gather = false)
            {
                var options = new ClientOptions { Gather = gather, Timeout = frames.Deadline };
                var client = frames.Add(new PondGameClient($"{scheme}://{Frames.Setting("DUNLIN_CLUSTER")}", options));
                client.Reconnected += () => Losses.Add("the session");
                client.Gap += reason => Losses.Add($"pushes: {reason}");
                client.On("$room.lost", push => Losses.Add($"the room: {push}"));
                client.On("$room.ended", push => Losses.Add($"the room: {push}"));
                client.StateChanged += change => Resumes += change.Resume?.Outcome == ResumeOutcome.Resumed ? 1 : 0;
                Player = new Swimmer(client, pond, scheme);
                Player.State.Ducks.Added += (id, _) => Ducks.Add(id);
                Player.State.Ducks.Removed += (id, _) => Losses.Add($"the duck {id}");
                Player.State.StatusChanged += status => Losses.AddRange(status.Error == null ? Array.Empty<string>() : new[] { status.Error.Message });
            }

            public Swimmer Player { get; }

            public HashSet<string> Ducks { get; } = new();

            public List<string> Losses { get; } = new();

            public int Resumes { get; private set; }
        }
    }
}
