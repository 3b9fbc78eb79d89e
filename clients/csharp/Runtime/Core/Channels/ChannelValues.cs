// The settings of a subscription, and the items and pages that a channel delivers.
using System;
using System.Collections.Generic;
using System.Linq;

namespace Dunlin
{
    /// <summary>The settings of a subscription.</summary>
    public sealed class SubscribeOptions
    {
        /// <summary>
        /// A position: the handle begins with the items after it, or with <see cref="Channel.Reset"/> if the channel does not know it.
        /// </summary>
        public string? Since { get; set; }

        /// <summary>Number of the newest items with which the handle begins without <see cref="Since"/>, and after each reset.</summary>
        public int? Last { get; set; }

        /// <summary>Data for the permission check, sent with each subscription.</summary>
        public JsonValue? Data { get; set; }

        /// <summary>
        /// Whether the handle outlasts the codes 401 and 403. It reports them in its status, and subscribes again after
        /// <see cref="DunlinClient.RenewLoginAsync"/> and with each new session.
        /// </summary>
        public bool RetryDenied { get; set; }
    }

    /// <summary>One item of a channel.</summary>
    public sealed class ChannelItem
    {
        /// <summary>
        /// The event of an item that replaces one which was too large, or nested too deeply. Its body has the original
        /// <c>event</c>, and the <c>length</c> in bytes.
        /// </summary>
        public const string TooLarge = "$too_large";

        /// <exception cref="FormatException">A field has another type.</exception>
        internal ChannelItem(JsonValue wire, bool isPassing = false)
        {
            IsPassing = isPassing;
            (Position, Event, Body, From) = (wire["position"].AsString(), wire["event"].AsString(), wire["body"], wire["from"].Text);
            Bytes = wire["body_base64"].Text is string base64 ? Convert.FromBase64String(base64) : null;
        }

        /// <summary>Its place in the channel, for <see cref="SubscribeOptions.Since"/> and for history.</summary>
        public string Position { get; }

        /// <summary>The name of its event.</summary>
        public string Event { get; }

        /// <summary>Its content; missing if it has <see cref="Bytes"/>.</summary>
        public JsonValue Body { get; }

        /// <summary>Its content if that is not JSON; otherwise empty.</summary>
        public ReadOnlyMemory<byte> Bytes { get; }

        /// <summary>
        /// The user whose client has sent it, which makes event and body unchecked input; <c>null</c> for an item of the application.
        /// </summary>
        public string? From { get; }

        /// <summary>Whether it is a passing event, which is in no history and has the position of the item before it.</summary>
        public bool IsPassing { get; }
    }

    /// <summary>The notice that the application has erased items of a channel.</summary>
    public sealed class Erasure
    {
        internal Erasure(JsonValue wire)
        {
            (Position, IsAll) = (wire["position"].AsString(), wire["body"]["all"].DeepEquals(true));
            Positions = wire["body"]["positions"].Items.Select(static position => position.AsString()).ToArray();
        }

        /// <summary>The place of the notice in the channel.</summary>
        public string Position { get; }

        /// <summary>The erased items; empty with <see cref="IsAll"/>.</summary>
        public IReadOnlyList<string> Positions { get; }

        /// <summary>Whether all items before the notice were erased.</summary>
        public bool IsAll { get; }

        /// <summary>
        /// Whether this is a notice, or an erased item, which has no body. Older nodes let clients send this event,
        /// so only an item without a sender counts.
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

        /// <summary>The argument <c>before</c> or <c>after</c> for the next page, if there is one. An empty page can have it too.</summary>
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

        /// <summary>The number of users on all pages.</summary>
        public int Count { get; }

        /// <summary>The argument <c>after</c> for the next page, if there is one.</summary>
        public string? Next { get; }
    }
}
