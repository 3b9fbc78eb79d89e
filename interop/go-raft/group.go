// The nodes of one schedule and the network between them. `interop/differential/src/group.rs` does the same with our library.
package main

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

const (
	// nodeCount is how many nodes there are, members or not. Their IDs begin with 1.
	nodeCount = 5
	// inFlightMax is how many messages the network holds; of more the oldest is lost.
	inFlightMax = 100
	// keptEntries is how many entries a leader keeps that takes a snapshot for a follower.
	keptEntries = 5
)

// group is the nodes of one schedule and the network between them.
type group struct {
	settings map[string]uint64
	// heartbeatTick is lower than electionTick, as the library demands.
	heartbeatTick, electionTick uint64
	nodes                       [nodeCount]node
	network                     []*pb.Message
	// apart has a bit for each node on one side of a cut network.
	apart uint64
	// proposals counts what was proposed, so that all of it differs.
	proposals uint64
	// hasReads tells whether the schedule has reads.
	hasReads bool
	seen     *record
}

// run runs a schedule on a new group and records what is seen of it. A panic of the library ends the schedule.
func run(wanted *schedule, seen *record) {
	defer func() {
		if reason := recover(); reason != nil {
			seen.line("panic")
			if seen.text != nil {
				// The wording is the library's own: not compared.
				fmt.Fprintf(seen.text, "\n# %v", reason)
			}
		}
	}()
	g := &group{settings: wanted.settings, seen: seen}
	g.hasReads = slices.ContainsFunc(wanted.steps, func(s step) bool { return s.verb == "read" })
	g.heartbeatTick = g.setting("heartbeat", 1)
	g.electionTick = max(g.heartbeatTick+1, g.setting("election", 8))
	timeouts.electionTick = g.electionTick
	members := &pb.ConfState{}
	for id := range nodeCount {
		if uint64(id) < g.setting("voters", 3) {
			members.Voters = append(members.Voters, uint64(id)+1)
		}
	}
	for i := range g.nodes {
		n := &g.nodes[i]
		n.id, n.disk = uint64(i)+1, &disk{MemoryStorage: raft.NewMemoryStorage(), node: n}
		if slices.Contains(members.Voters, n.id) {
			one := new(uint64(1))
			first := &pb.Snapshot{Metadata: &pb.SnapshotMetadata{Index: one, Term: one, ConfState: members}}
			g.store(n, &pb.HardState{Term: one, Commit: one}, first, nil)
		}
		g.start(n)
	}
	for _, next := range wanted.steps {
		seen.comment(next)
		g.step(next)
	}
}

func (g *group) setting(name string, otherwise uint64) uint64 {
	if value, isSet := g.settings[name]; isSet {
		return value
	}
	return otherwise
}

// at returns the node with this ID, or nil. The timeouts that are drawn from now on are this node's.
func (g *group) at(id uint64) *node {
	if id == 0 || id > nodeCount {
		return nil
	}
	n := &g.nodes[id-1]
	timeouts.stream = &n.draws
	return n
}

func (g *group) step(next step) {
	switch next.verb {
	case "deliver", "drop", "repeat":
		if len(g.network) > 0 {
			place := int(next.arg(0) % uint64(len(g.network)))
			m := g.network[place]
			if next.verb != "repeat" {
				g.network = slices.Delete(g.network, place, place+1)
			}
			if next.verb != "drop" {
				g.deliver(m)
			}
		}
	case "cut":
		g.apart = next.arg(0)
	case "run":
		for range next.arg(0) {
			g.round()
		}
	case "slow":
		for range next.arg(0) {
			g.slowRound()
		}
	case "tick-all":
		for range next.arg(0) {
			for id := range uint64(nodeCount) {
				g.at(id + 1).raw.Tick()
			}
		}
		for id := range uint64(nodeCount) {
			g.seen.status(g.at(id + 1).raw)
		}
	default:
		if n := g.at(next.arg(0)); n != nil {
			g.input(n, next)
			g.seen.status(n.raw)
		}
	}
}

// input gives one node an input; the first number of the step is its ID.
func (g *group) input(n *node, next step) {
	switch next.verb {
	case "tick":
		for range next.arg(1) {
			n.raw.Tick()
		}
	case "campaign":
		must(n.raw.Campaign())
	case "propose":
		g.propose(n, next.arg(1), next.arg(2))
	case "change":
		g.change(n, next)
	case "read":
		g.proposals++
		if n.canRead() {
			n.raw.ReadIndex([]byte{byte(g.proposals), byte(g.proposals >> 8)})
		}
	case "transfer":
		n.raw.TransferLeader(next.arg(1))
	case "forget":
		must(n.raw.ForgetLeader())
	case "unreachable":
		n.raw.ReportUnreachable(next.arg(1))
	case "snapshot-sent":
		status := raft.SnapshotFinish
		if next.arg(1) != 0 {
			status = raft.SnapshotFailure
		}
		for id := range uint64(nodeCount) {
			n.raw.ReportSnapshot(id+1, status)
		}
	case "take":
		g.take(n)
	case "write":
		g.write(n)
	case "apply":
		g.finish(n)
	case "compact":
		g.compact(n, next.arg(1))
	case "restart":
		g.start(n)
	default:
		panic(fmt.Sprintf("unknown step %q", next.verb))
	}
}

// propose proposes some entries of this size at once.
func (g *group) propose(n *node, count, size uint64) {
	m := &pb.Message{Type: new(pb.MsgProp), From: new(n.id)}
	for range max(count, 1) {
		g.proposals++
		entry := &pb.Entry{Type: new(pb.EntryNormal)}
		if size > 0 {
			entry.Data = bytes.Repeat([]byte{byte(g.proposals)}, int(size))
		}
		m.Entries = append(m.Entries, entry)
	}
	g.result(n.raw.Step(m))
}

// change proposes a change of members: how it goes about, then the kind and the ID of each member. 3 is the older form, for one member.
func (g *group) change(n *node, next step) {
	const older = 3
	var changes []*pb.ConfChangeSingle
	for place := 2; place+1 < len(next.args); place += 2 {
		kind := pb.ConfChangeType(next.arg(place))
		changes = append(changes, &pb.ConfChangeSingle{Type: &kind, NodeId: new(next.arg(place + 1))})
	}
	if next.arg(1) == older && len(changes) > 0 {
		g.result(n.raw.ProposeConfChange(&pb.ConfChange{Id: new(uint64(0)), Type: changes[0].Type, NodeId: changes[0].NodeId}))
		return
	}
	transition := pb.ConfChangeTransition(next.arg(1) % older)
	g.result(n.raw.ProposeConfChange(&pb.ConfChangeV2{Transition: &transition, Changes: changes}))
}

// round lets each node do all that it has to do, and delivers what was sent.
func (g *group) round() {
	for id := range uint64(nodeCount) {
		n := g.at(id + 1)
		g.take(n)
		for g.write(n) {
		}
		for g.finish(n) {
		}
		if n.disk.isWanted {
			n.disk.isWanted = false
			g.compact(n, keptEntries)
		}
		g.seen.status(n.raw)
	}
	sent := g.network
	g.network = nil
	for _, m := range sent {
		g.deliver(m)
	}
}

// slowRound is a round in which the disk and the application finish what was begun in an earlier one, and half of the messages arrive.
func (g *group) slowRound() {
	for id := range uint64(nodeCount) {
		n := g.at(id + 1)
		g.write(n)
		g.finish(n)
		g.take(n)
		g.seen.status(n.raw)
	}
	half := (len(g.network) + 1) / 2
	arriving := slices.Clone(g.network[:half])
	g.network = g.network[half:]
	for _, m := range arriving {
		g.deliver(m)
	}
}

// send gives a message to the network.
func (g *group) send(m *pb.Message) {
	if len(g.network) == inFlightMax {
		g.network = g.network[1:]
	}
	g.network = append(g.network, m)
}

// deliver gives a message to its receiver, unless the network is cut between the two.
func (g *group) deliver(m *pb.Message) {
	if (g.apart>>m.GetFrom())&1 != (g.apart>>m.GetTo())&1 {
		return
	}
	n := g.at(m.GetTo())
	if n == nil || (m.GetType() == pb.MsgReadIndex && !n.canRead()) {
		return
	}
	// The library writes into the messages that it is given, and a message may arrive twice.
	m = proto.CloneOf(m)
	g.seen.line("  deliver")
	g.seen.named("type", uint64(m.GetType()), m.GetType())
	g.seen.number("from", m.GetFrom())
	g.seen.number("to", m.GetTo())
	g.result(n.raw.Step(m))
	if m.GetType() == pb.MsgSnap {
		// The application must know of a new configuration before it applies further changes of members.
		g.take(n)
	}
	g.seen.status(n.raw)
}

// result records what the library returned for an input.
func (g *group) result(err error) {
	switch {
	case err == nil:
		g.seen.mix(0)
	case errors.Is(err, raft.ErrProposalDropped):
		g.seen.line("  proposal dropped")
	case errors.Is(err, raft.ErrStepPeerNotFound):
		g.seen.line("  unknown peer")
	case errors.Is(err, raft.ErrStepLocalMsg):
		g.seen.line("  local message")
	default:
		panic(err)
	}
}

// must panics over an error that the library never returns.
func must(err error) {
	if err != nil {
		panic(err)
	}
}
