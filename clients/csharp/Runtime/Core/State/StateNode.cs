// One value in the tree of synchronized state, which changes in place.
//
// Invariant: a node keeps its identity while its key, or its item of a list, exists. A node that a program holds stands for its place in the
// tree, so it can be taken and watched before the value arrives.
using System;
using System.Collections.Generic;

namespace Dunlin
{
    /// <summary>
    /// A value of synchronized state. It changes in place during <see cref="DunlinClient.Update"/>; a removed one keeps its last
    /// content.
    /// </summary>
    public sealed class StateNode : JsonValue
    {
        private readonly StateNode? _parent;
        /// <summary>The position in a list for which a placeholder stands; otherwise -1.</summary>
        private readonly int _position;
        private bool _isAttached;
        /// <summary>Whether the program reached it as an entry of a collection, which does not come back when it is removed.</summary>
        private bool _isEntry;

        internal StateNode(StateWatchers watchers, StateNode? parent = null, string? key = null, int position = -1) : base(JsonKind.Missing) =>
            (Watchers, _parent, Key, _position) = (watchers, parent, key, position);

        /// <summary>Something in this value has changed. Raised once for each push.</summary>
        public event Action Changed
        {
            add => Watchers.Add(this, StateEvent.Value, value, (_, _) => value());
            remove => Watchers.Remove(this, StateEvent.Value, value);
        }

        /// <summary>
        /// The node that is at this place now, or this one if there is none. Read through it if this node may be older than its value.
        /// </summary>
        public StateNode Current => Locate() ?? this;

        /// <summary>Whether the state has a value at this place that is not <c>null</c>.</summary>
        public bool Exists => Locate()?.HasValue ?? false;

        internal StateWatchers Watchers { get; }

        /// <summary><c>null</c> for the root and in a list.</summary>
        internal string? Key { get; }

        /// <summary>The numbers of the pushes that created it, and that last changed it or anything in it.</summary>
        internal long Created { get; set; }

        internal long Version { get; set; }

        /// <summary>Its share of the limit of the whole value.</summary>
        internal long Size { get; set; }

        /// <summary>For the root of a <see cref="KeyedItems"/>: its list.</summary>
        internal StateNode? Origin { get; set; }

        /// <summary>Whether it is in an entry that was removed.</summary>
        internal bool IsGone => Origin?.IsGone ?? (Locate() == null && ((_isEntry && Kind != JsonKind.Missing) || (_parent?.IsGone ?? false)));

        /// <summary>A field of an object. An absent one gives a placeholder, whose events begin when the field arrives.</summary>
        public StateNode Field(string key) => Current[key] as StateNode ?? new StateNode(Watchers, Current, key);

        /// <summary>An item of a list. An absent one gives a placeholder.</summary>
        public StateNode Item(int index) => Current[index] as StateNode ?? new StateNode(Watchers, Current, null, index);

        /// <summary>This object as entries by key.</summary>
        public StateMap<StateNode> Entries() => new(this, static node => node);

        /// <summary>This list as entries by position.</summary>
        public StateList<StateNode> Elements() => new(this, static node => node);

        internal StateNode Child(int index) => (StateNode)this[index];

        internal StateNode AsEntry()
        {
            _isEntry = true;
            return this;
        }

        /// <summary>The node in the tree at this place.</summary>
        internal StateNode? Locate()
        {
            if (_parent == null) return this;
            var parent = _parent.Locate();
            if (parent == _parent && _isAttached) return this;
            return (Key != null ? parent?[Key] : parent?[_position]) as StateNode;
        }

        internal bool IsSamePlace(StateNode other) =>
            Current == other.Current
            || (Key == other.Key && _position == other._position && (Key != null || _position >= 0) && _parent!.IsSamePlace(other._parent!));

        /// <summary>Sets the content, and returns whether it differs. A list or object keeps its children only if the type stays.</summary>
        internal bool Assign(JsonKind kind, JsonNumber number = default, string? text = null)
        {
            bool isChanged = kind != Kind || text != Text || !number.IsSame(Number);
            if (kind != Kind) DetachChildren();
            (Kind, Number, Text, Size) = (kind, number, text, 1 + (text?.Length ?? 0));
            return isChanged;
        }

        /// <summary>Sets the children, and returns whether any came or went.</summary>
        internal bool SetChildren(List<StateNode> children)
        {
            bool isChanged = children.Count != Count || children.Exists(static child => !child._isAttached);
            DetachChildren();
            foreach (var child in children)
            {
                Put(child.Key, child);
                child._isAttached = true;
            }
            return isChanged;
        }

        private void DetachChildren()
        {
            for (int index = 0; index < Count; index++) Child(index)._isAttached = false;
            RemoveChildren();
        }
    }
}
