// The record of everything that was seen of a group. `interop/differential/src/record.rs` writes the same records of our library.
package main

import (
	"fmt"
	"hash/fnv"
	"math/bits"
	"strings"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// record is everything that was seen of a group, as a digest and, if there is a text, readable as well.
type record struct {
	sum  uint64
	text *strings.Builder
}

// line begins a record of this kind.
func (r *record) line(name string) {
	r.mix(uint64(len(name)))
	if r.text != nil {
		r.text.WriteString("\n" + name)
	}
}

// comment adds a step to the text. The digest does without: both sides have the same schedule.
func (r *record) comment(next step) {
	if r.text != nil {
		fmt.Fprintf(r.text, "\n%s", next.verb)
		for _, arg := range next.args {
			fmt.Fprintf(r.text, " %d", arg)
		}
	}
}

// number adds a number. The text leaves zeros out.
func (r *record) number(name string, value uint64) {
	r.mix(value)
	if r.text != nil && value != 0 {
		fmt.Fprintf(r.text, " %s=%d", name, value)
	}
}

// named adds a value that has a name of its own in the text.
func (r *record) named(name string, number uint64, value fmt.Stringer) {
	r.mix(number)
	if r.text != nil {
		text := strings.TrimPrefix(strings.TrimPrefix(value.String(), "Msg"), "State")
		fmt.Fprintf(r.text, " %s=%s", name, text)
	}
}

func (r *record) flag(name string, value bool) {
	number := uint64(0)
	if value {
		number = 1
	}
	r.number(name, number)
}

func (r *record) numbers(name string, values []uint64) {
	r.mix(uint64(len(values)))
	for _, value := range values {
		r.number(name, value)
	}
}

func (r *record) bytes(name string, value []byte) {
	r.mix(uint64(len(value)))
	if len(value) == 0 {
		return
	}
	hash := fnv.New64a()
	hash.Write(value)
	r.mix(hash.Sum64())
	if r.text != nil {
		fmt.Fprintf(r.text, " %s=%x", name, value)
	}
}

func (r *record) mix(value uint64) {
	r.sum = (bits.RotateLeft64(r.sum, 5) ^ value) * 0x517cc1b727220a95
}

func (r *record) message(name string, m *pb.Message) {
	r.line(name)
	r.named("type", uint64(m.GetType()), m.GetType())
	r.number("from", m.GetFrom())
	r.number("to", m.GetTo())
	r.number("term", m.GetTerm())
	r.number("log_term", m.GetLogTerm())
	r.number("index", m.GetIndex())
	r.number("commit", m.GetCommit())
	r.flag("reject", m.GetReject())
	r.number("reject_hint", m.GetRejectHint())
	r.bytes("context", m.Context)
	if m.Snapshot != nil {
		r.snapshot(m.Snapshot)
	}
	r.entries("entry", m.Entries)
}

func (r *record) entries(name string, entries []*pb.Entry) {
	for i := range entries {
		r.line("    ")
		if r.text != nil {
			r.text.WriteString(name)
		}
		r.number("type", uint64(entries[i].GetType()))
		r.number("term", entries[i].GetTerm())
		r.number("index", entries[i].GetIndex())
		r.bytes("data", entries[i].Data)
	}
}

func (r *record) snapshot(s *pb.Snapshot) {
	if raft.IsEmptySnap(s) {
		return
	}
	r.line("    snapshot")
	r.number("index", s.GetMetadata().GetIndex())
	r.number("term", s.GetMetadata().GetTerm())
	r.bytes("data", s.Data)
	r.configuration(s.GetMetadata().GetConfState())
}

func (r *record) configuration(c *pb.ConfState) {
	r.line("    configuration")
	r.numbers("voter", c.Voters)
	r.numbers("learner", c.Learners)
	r.numbers("outgoing", c.VotersOutgoing)
	r.numbers("next_learner", c.LearnersNext)
	r.flag("auto_leave", c.GetAutoLeave())
}

func (r *record) hardState(s *pb.HardState) {
	r.number("term", s.GetTerm())
	r.number("vote", s.GetVote())
	r.number("commit", s.GetCommit())
}

func (r *record) status(raw *raft.RawNode) {
	status := raw.BasicStatus()
	r.line("  node")
	r.number("id", status.ID)
	r.named("role", uint64(status.RaftState), status.RaftState)
	r.number("leader", status.Lead)
	r.hardState(status.HardState)
	r.number("applied", status.Applied)
	r.number("transferee", status.LeadTransferee)
	if status.RaftState != raft.StateLeader {
		return
	}
	raw.WithProgress(func(id uint64, _ raft.ProgressType, peer tracker.Progress) {
		r.line("    peer")
		r.number("id", id)
		r.named("state", uint64(peer.State), peer.State)
		r.number("match", peer.Match)
		r.number("next", peer.Next)
		r.number("snapshot", peer.PendingSnapshot)
		r.flag("active", peer.RecentActive)
		r.flag("paused", peer.IsPaused())
		r.flag("learner", peer.IsLearner)
	})
}
