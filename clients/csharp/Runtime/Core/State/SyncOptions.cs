// The settings of a synchronized room, and the status that it shares with subscriptions.
using System;

namespace Dunlin
{
    /// <summary>The settings of a <see cref="Synced"/>.</summary>
    /// <typeparam name="TAnswer">The join request's response type.</typeparam>
    public sealed class SyncOptions<TAnswer>
    {
        /// <summary>
        /// The key of the room, only for a service with <c>many</c>. Generated clients take it from the
        /// payload.
        /// </summary>
        public string? Room { get; set; }

        /// <summary>Receives each join response, before the snapshot that follows it.</summary>
        public Action<TAnswer>? Entered { get; set; }

        /// <summary>
        /// Whether to enter another room with the same key if the room is lost, instead of ending with
        /// <see cref="EndReasons.Lost"/>. Use it for lobbies and queues. A <c>create</c> route never opens a
        /// second room.
        /// </summary>
        public bool StartsOver { get; set; }

        /// <summary>
        /// Ties room membership to the handle. When the client's last handle for the service (or, with
        /// <c>many</c>, for the room) ends, the session leaves the room, either immediately or on resume.
        /// </summary>
        public bool IsTied { get; set; }

        /// <summary>
        /// Leaves the room through an application route. Called when the client's last handle for the room is
        /// disposed.
        /// </summary>
        public Action? Leave { get; set; }

        /// <summary>
        /// For generated code: adapts these options to untyped responses, with a default for
        /// <see cref="Room"/>.
        /// </summary>
        public SyncOptions<JsonValue> Reading(Func<JsonValue, TAnswer> read, JsonValue? room = null) => new()
        {
            Room = Room ?? (room is { HasValue: true } ? room.Text ?? room.ToString() : null),
            Entered = Entered is { } entered ? answer => entered(read(answer)) : null,
            StartsOver = StartsOver,
            IsTied = IsTied,
            Leave = Leave,
        };
    }

    /// <summary>Whether a synchronized room or subscription is in sync with the server.</summary>
    public enum SyncState
    {
        /// <summary>Nothing has arrived yet.</summary>
        Joining,
        /// <summary>In sync with the server.</summary>
        Live,
        /// <summary>Out of date. The client recovers automatically.</summary>
        Returning,
        /// <summary>It has ended permanently.</summary>
        Ended,
    }

    /// <summary>The state of a synchronized room or a subscription, with its cause.</summary>
    public readonly struct SyncStatus
    {
        private readonly Setback _setback;

        internal SyncStatus(SyncState state, string? reason, DunlinException? error, Setback setback) =>
            (State, Reason, Error, _setback) = (state, reason, error, setback);

        /// <summary>Whether the handle is in sync with the server.</summary>
        public SyncState State { get; }

        /// <summary>
        /// Why the handle ended: one of <see cref="EndReasons"/>, or a reason added by a newer server.
        /// </summary>
        public string? Reason { get; }

        /// <summary>
        /// The error that ended it, or one that keeps it from becoming live while it tries again.
        /// </summary>
        public DunlinException? Error { get; }

        /// <summary>
        /// How much of the room's time a crash has undone. Only on the first live or ended status after the
        /// crash.
        /// </summary>
        public TimeSpan? Undone => _setback.Undone;

        /// <summary>
        /// Whether that crash has undone one of this client's successful requests to the room.
        /// </summary>
        public bool HasUndoneCalls => _setback.HasUndoneCalls;

        /// <summary>
        /// With <see cref="SyncOptions{TAnswer}.StartsOver"/>, whether this is the first live or ended status
        /// after a new room has replaced a lost one.
        /// </summary>
        public bool HasStartedOver => _setback.HasStartedOver;
    }

    /// <summary>What a room has lost since a status last reported it.</summary>
    internal struct Setback
    {
        public TimeSpan? Undone;
        public bool HasUndoneCalls;
        public bool HasStartedOver;
    }

    /// <summary>Values of <see cref="SyncStatus.Reason"/>.</summary>
    public static class EndReasons
    {
        /// <summary>The room has finished. The value is its final state, or missing if that hasn't arrived.</summary>
        public const string Closed = "closed";
        /// <summary>The client is closed.</summary>
        public const string Disconnected = "disconnected";
        /// <summary>The handle was disposed.</summary>
        public const string Left = "left";
        /// <summary>The user logged out, or another one logged in.</summary>
        public const string LoggedOut = "logged_out";
        /// <summary>The room is gone, and hasn't finished. The value is the last one that arrived.</summary>
        public const string Lost = "lost";
        /// <summary>The server returned a permanent error.</summary>
        public const string Refused = "refused";
        /// <summary>The room or the application removed this session.</summary>
        public const string Removed = "removed";
        /// <summary>A later session of the user took the seat.</summary>
        public const string Replaced = "replaced";
        /// <summary>Another handle entered another room of the service.</summary>
        public const string Switched = "switched";
    }
}
