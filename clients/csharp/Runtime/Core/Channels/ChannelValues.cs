// The settings of a subscription, and the items and pages that a channel delivers.
using System;
using System.Collections.Generic;
using System.Linq;

namespace Dunlin
{
    /// <summary>Options for a subscription.</summary>
    public sealed class SubscribeOptions
    {
        /// <summary>
        /// The position to start after. If the channel doesn't recognize it, the handle starts with
        /// <see cref="Channel.Reset"/>.
        /// </summary>
        public string? Since { get; set; }

        /// <summary>
        /// How many of the newest items to deliver at the start (unless <see cref="Since"/> is set) and after
        /// each reset.
        /// </summary>
        public int? Last { get; set; }

        /// <summary>Data for the permission check, sent with each subscription.</summary>
        public JsonValue? Data { get; set; }

        /// <summary>
        /// Whether the handle survives a 401 or 403. It reports the error in its status, and resubscribes
        /// after <see cref="DunlinClient.RenewLoginAsync"/> and in each new session.
        /// </summary>
        public bool RetryDenied { get; set; }
    }

    /// <summary>One item of a channel.</summary>
    public sealed class ChannelItem
    {
        /// <summary>
        /// The event name of the placeholder for an item that was too large or too deeply nested. Its body
        /// contains the original <c>event</c> and the <c>length</c> in bytes.
        /// </summary>
        public const string TooLarge = "$too_large";

        /// <exception cref="FormatException">A field has the wrong type.</exception>
        internal ChannelItem(JsonValue wire, bool isPassing = false)
        {
            IsPassing = isPassing;
            (Position, Event, Body, From) = (wire["position"].AsString(), wire["event"].AsString(), wire["body"], wire["from"].Text);
            Bytes = wire["body_base64"].Text is string base64 ? Convert.FromBase64String(base64) : null;
        }

        /// <summary>
        /// The item's position in the channel, for <see cref="SubscribeOptions.Since"/> and history queries.
        /// </summary>
        public string Position { get; }

        /// <summary>The event name.</summary>
        public string Event { get; }

        /// <summary>The JSON content. Missing if the item has <see cref="Bytes"/> instead.</summary>
        public JsonValue Body { get; }

        /// <summary>The binary content. Empty for JSON items.</summary>
        public ReadOnlyMemory<byte> Bytes { get; }

        /// <summary>
        /// The user who sent the item, or <c>null</c> if the application published it. If set, the event name
        /// and body are untrusted input.
        /// </summary>
        public string? From { get; }

        /// <summary>
        /// Whether this is an ephemeral event, which is not stored in the history and carries the preceding
        /// item's position.
        /// </summary>
        public bool IsPassing { get; }
    }

    /// <summary>A notice that the application erased channel items.</summary>
    public sealed class Erasure
    {
        internal Erasure(JsonValue wire)
        {
            (Position, IsAll) = (wire["position"].AsString(), wire["body"]["all"].DeepEquals(true));
            Positions = wire["body"]["positions"].Items.Select(static position => position.AsString()).ToArray();
        }

        /// <summary>The notice's position in the channel.</summary>
        public string Position { get; }

        /// <summary>The erased items. Empty if <see cref="IsAll"/> is set.</summary>
        public IReadOnlyList<string> Positions { get; }

        /// <summary>Whether all items before the notice were erased.</summary>
        public bool IsAll { get; }

        /// <summary>
        /// Whether this is a notice, or an erased item, which has no body. A stored history can contain
        /// clients' items with this event, so only an item without a sender counts.
        /// </summary>
        internal static bool Concerns(JsonValue wire) => wire["event"].IsText("$erased") && !wire["from"].HasValue;
    }

    /// <summary>A page of a channel's history.</summary>
    public sealed class HistoryPage
    {
        internal HistoryPage(JsonValue answer)
        {
            Items = answer["items"].Items.Where(static wire => !Erasure.Concerns(wire)).Select(static wire => new ChannelItem(wire)).ToArray();
            (Next, IsCut) = (answer["next"].Text, answer["cut"].DeepEquals(true));
        }

        /// <summary>The items, oldest first.</summary>
        public IReadOnlyList<ChannelItem> Items { get; }

        /// <summary>
        /// The <c>before</c> or <c>after</c> argument for the next page, if any. May be set even on an empty
        /// page.
        /// </summary>
        public string? Next { get; }

        /// <summary>Whether this is the oldest page, and the channel has dropped earlier items.</summary>
        public bool IsCut { get; }
    }

    /// <summary>A page of a channel's users.</summary>
    public sealed class MembersPage
    {
        internal MembersPage(JsonValue answer) =>
            (Members, Count, Next) = (answer["members"].AsDictionary(static info => info), answer["count"].AsInt32(), answer["next"].Text);

        /// <summary>The info of each user, by ID.</summary>
        public IReadOnlyDictionary<string, JsonValue> Members { get; }

        /// <summary>The total number of users across all pages.</summary>
        public int Count { get; }

        /// <summary>The <c>after</c> argument for the next page, if there is one.</summary>
        public string? Next { get; }
    }
}
