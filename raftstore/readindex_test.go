package raftstore

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestOldAnswersDoNotConfirm reads at a leader that gets answers to what it asked
// before the read, as one does that was stopped for a while: somebody else may
// lead since. It may answer only when it has been told after.
func TestOldAnswersDoNotConfirm(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		w := newWires()
		g := &gate{}
		w.wrap = func(t Transport) Transport { return gated{t, g} }
		w.three(t)
		l := w.leader(t, nil)
		// The leader writes that by itself. Close would wait for such a write at a lock, which holds up this clock.
		testkit.Eventually(t, "it reads the key of the cluster", func() bool { return l.Sync(t.Context()) && l.fsm.view().key.ID != "" })

		answers, requests := make(chan struct{}), make(chan struct{})
		tell, ask := sync.OnceFunc(func() { close(answers) }), sync.OnceFunc(func() { close(requests) })
		defer ask()
		defer tell()
		g.set(answers, nil)
		l.run.Load().transport.idle.noteAppend(maxIndex) // lets the idle appends through
		testkit.Eventually(t, "both have been asked by both loops", func() bool {
			g.mu.Lock()
			defer g.mu.Unlock()
			return len(g.held) == 4
		})
		g.set(nil, requests)

		begin := func(ctx context.Context) <-chan error {
			read := make(chan error, 1)
			go func() {
				_, err := l.requestReadIndex(ctx)
				read <- err
			}()
			return read
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		read, givenUp := begin(t.Context()), begin(ctx)
		believes := l.run.Load().raft.VerifyLeader()
		synctest.Wait() // raft counts only answers that come after it has taken the question up
		tell()
		if err := believes.Error(); err != nil {
			t.Fatalf("raft does not take old answers for new, so nothing was tried: %v", err)
		}
		synctest.Wait()
		if len(read) > 0 {
			t.Fatalf("a read is answered by what was heard before it: %v", <-read)
		}
		cancel()
		if err := <-givenUp; err == nil {
			t.Error("a read is answered that nobody has confirmed")
		}
		ask()
		if err := <-read; err != nil {
			t.Errorf("a read that was confirmed: %v", err)
		}
		testkit.Eventually(t, "it reads when it is answered", func() bool { return l.Sync(t.Context()) })
	})
}

// TestSnapshotAfterStart restores snapshots as raft does: the one on disk is older
// than what is foreseen, the next comes from the leader and is newer than all.
func TestSnapshotAfterStart(t *testing.T) {
	f := newFSM()
	foreseen := &state{}
	f.showAhead(foreseen, 300)
	restore := func(index uint64) {
		t.Helper()
		var b bytes.Buffer
		out := newStreamWriter(&b)
		(&state{}).write(out)
		if err := errors.Join(out.end(), f.Restore(indexedReader{io.NopCloser(&b), index})); err != nil {
			t.Fatal(err)
		}
	}
	restore(200)
	if f.view() != foreseen {
		t.Error("what is foreseen is not shown after the snapshot on disk")
	}
	restore(400)
	if f.view() == foreseen {
		t.Error("what was foreseen is shown after a snapshot of the leader")
	}
}

// TestStaleConnections asks for votes over connections that have ended, as those to a node that was restarted have.
func TestStaleConnections(t *testing.T) {
	stale := &staleTransport{}
	h := &trackingTransport{Transport: stale, suspended: new(atomic.Bool)}
	for name, ask := range map[string]func() error{
		"vote": func() error { return h.RequestVote("n", "n", &raft.RequestVoteRequest{}, &raft.RequestVoteResponse{}) },
		"pre-vote": func() error {
			return h.RequestPreVote("n", "n", &raft.RequestPreVoteRequest{}, &raft.RequestPreVoteResponse{})
		},
	} {
		stale.left = PooledConns
		if ask() != nil {
			t.Errorf("%s: the node was not asked over a new connection", name)
		}
		if stale.left = 100; ask() == nil || stale.left == 0 {
			t.Errorf("%s: a node that cannot be reached was asked without end", name)
		}
	}
}

// staleTransport fails as often as left says.
type staleTransport struct {
	Transport
	left int
}

func (s *staleTransport) call() error {
	if s.left > 0 {
		s.left--
		return io.EOF
	}
	return nil
}

func (s *staleTransport) RequestVote(raft.ServerID, raft.ServerAddress, *raft.RequestVoteRequest, *raft.RequestVoteResponse) error {
	return s.call()
}

func (s *staleTransport) RequestPreVote(raft.ServerID, raft.ServerAddress, *raft.RequestPreVoteRequest, *raft.RequestPreVoteResponse) error {
	return s.call()
}
