// The releases that tests of an old behavior run with.
using System;

namespace Dunlin.Tests
{
    internal static class Releases
    {
        /// <summary>Each value of <see cref="ClientOptions.Defaults"/>, oldest first.</summary>
        public static string?[] AllDefaults
        {
            get
            {
                var all = new string?[Compat.Releases.Length + 1];
                Compat.Releases.CopyTo(all, 1);
                return all;
            }
        }

        public static bool IsAtLeast(string? defaults, string release) =>
            Array.IndexOf(AllDefaults, defaults) >= Array.IndexOf(AllDefaults, release);
    }
}
