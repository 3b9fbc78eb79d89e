// Plays the game of `dunlin new pond-game --game` until its duck has enough points. Open the game's page to
// watch it.
//
// Usage: dotnet run -- [URL [POND [POINTS]]]
// Api.cs is the output of `cargo run -- gen csharp --out Api.cs --namespace Pond` in the game's folder.
using System;
using System.Globalization;
using System.Linq;
using System.Security.Cryptography;
using System.Threading;
using System.Threading.Tasks;
using Dunlin;
using Pond;

string url = args.ElementAtOrDefault(0) ?? "ws://127.0.0.1:3250/", key = args.ElementAtOrDefault(1) ?? "pond";
int target = int.Parse(args.ElementAtOrDefault(2) ?? "20", CultureInfo.InvariantCulture);

using var stop = new CancellationTokenSource();
Console.CancelKeyPress += (_, press) =>
{
    press.Cancel = true;
    stop.Cancel();
};

// The secret logs the player in as a guest, so the duck outlasts a session.
JsonValue guest = new JsonObject { ["secret"] = Convert.ToHexString(RandomNumberGenerator.GetBytes(16)) };
var options = new ClientOptions { User = _ => Task.FromResult(guest) };
using var client = new PondGameClient(url, options);
client.Dropped += change => Console.WriteLine($"reconnecting: {change.Reason?.Message}");
client.Error += error => Console.Error.WriteLine(error.Message);

var player = new Swimmer(client, key, "Sharp");
player.State.Ducks.Added += (_, duck) => Console.WriteLine($"{duck.Name} is in the pond");
player.State.Ducks.Removed += (_, duck) => Console.WriteLine($"{duck.Name} has left");
player.State.StatusChanged += status =>
{
    if (status.Undone is { } undone) Console.WriteLine($"the pond went back by {undone.TotalSeconds:0.0} s");
    if (status.Reason == EndReasons.Lost) Console.WriteLine("the pond no longer exists");
    if (status.State == SyncState.Ended) stop.Cancel();
};

long points = 0;
player.State.Me.Duck.Changed += () =>
{
    if (player.State.Me.Duck.Points == points) return;
    points = player.State.Me.Duck.Points;
    Console.WriteLine($"points: {points}");
    if (points >= target) stop.Cancel();
};

await client.RunAsync(stop.Token);
return points >= target ? 0 : 1;
