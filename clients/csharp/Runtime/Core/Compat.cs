// The releases that ClientOptions.Defaults can name, and the old behaviors that each one ends.
//
// Invariants: no other file names or compares a release. A release ends all that the previous ones have ended.
// A released entry never changes.
using System;

namespace Dunlin
{
    internal static class Compat
    {
        /// <summary>Oldest first.</summary>
        public static string[] Releases => new[] { "0.1.4", "0.1.5", "0.1.6" };
    }

    /// <summary>The old behaviors that some defaults leave on. All are false with the newest defaults.</summary>
    internal sealed class Legacy
    {
        /// <param name="defaults">The release that the application has named, if any.</param>
        /// <param name="releases">The known releases, oldest first.</param>
        public Legacy(string? defaults, string[] releases)
        {
            bool Until(string release) =>
                defaults == null || Array.IndexOf(releases, defaults) < Array.IndexOf(releases, release);

            StaysDisconnected = Until("0.1.4");
            StartsNewSessions = Until("0.1.4");
            IgnoresUserChanges = Until("0.1.5");
            PushesOutliveSession = Until("0.1.6");
            IgnoresLoginReports = Until("0.1.6");
        }

        /// <summary><see cref="ClientOptions.Reconnect"/> is off unless it's set.</summary>
        public bool StaysDisconnected { get; }

        /// <summary><see cref="ClientOptions.Resume"/> is off unless it's set.</summary>
        public bool StartsNewSessions { get; }

        /// <summary>
        /// The client doesn't announce <c>user/1</c>, and the next user inherits the calls that are waiting.
        /// </summary>
        public bool IgnoresUserChanges { get; }

        /// <summary>
        /// A session on a draining server delivers its pushes even after the next session has started.
        /// </summary>
        public bool PushesOutliveSession { get; }

        /// <summary>
        /// The client doesn't announce <c>user/2</c>, so it notices another user only in a new session that a
        /// validator has logged in.
        /// </summary>
        public bool IgnoresLoginReports { get; }
    }
}
