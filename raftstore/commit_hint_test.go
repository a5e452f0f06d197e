package raftstore

import (
	"bytes"
	"math/rand/v2"
	"os"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestStartAppliesTheLogOnce(t *testing.T) {
	const hinted = 20
	commands := randomLog(t, rand.New(rand.NewPCG(1, 1)), 2*hinted)
	for name, c := range map[string]struct{ committed, replaced int }{
		"the hint is right":           {hinted, 0},
		"a snapshot comes in between": {hinted / 2, 0},
		"the hint is too high":        {hinted / 2, hinted},
	} {
		t.Run(name, func(t *testing.T) {
			var entries []*raft.Log
			for i, command := range commands[:hinted] {
				entries = append(entries, &raft.Log{Index: uint64(i + 1), Term: 1, Data: command})
			}
			s, logs, plain := &Store{fsm: newFSM()}, raft.NewInmemStore(), newFSM()
			testkit.Must(t, logs.StoreLogs(entries))
			var err error
			s.fsm.replay, err = s.showLog(logs, indexedState{state: &state{}}, hinted)
			testkit.Must(t, err)
			shown := s.fsm.view()
			entries = entries[:c.committed]
			for _, command := range commands[hinted:][:c.replaced] {
				entries = append(entries, &raft.Log{Index: uint64(len(entries) + 1), Term: 2, Data: command})
			}
			for _, entry := range entries {
				s.fsm.Apply(entry)
				plain.Apply(entry)
			}
			if c.replaced == 0 && s.fsm.view() != shown {
				t.Error("the tables were built again")
			}
			if s.fsm.index() != plain.index() || !bytes.Equal(snapshotBytes(t, s.fsm), snapshotBytes(t, plain)) {
				t.Error("the state differs from that of a node without a hint")
			}
		})
	}
}

// A member that is killed right after a write, and then finds no leader, still has that write.
func TestKilledMemberShowsWhatItHadApplied(t *testing.T) {
	member := newWires().three(t)[2]
	for _, who := range []string{"first", "second"} {
		testkit.Must(t, member.PutBan(t.Context(), Ban{As: BanClientID, Who: who}))
	}
	atKill, err := os.ReadFile(member.commitHintFile())
	testkit.Must(t, err)
	testkit.Must(t, member.Close())
	testkit.Must(t, os.WriteFile(member.commitHintFile(), atKill, 0o600))

	again := newWires().open(t, Options{Dir: member.dir.path, Wait: true})
	if _, banned := again.View().Ban(BanClientID, "second"); !banned {
		t.Error("the node has forgotten a ban that it had acknowledged")
	}
}
