package replica

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// BenchmarkCommit has 1, 160 and 1024 publishers that each stage a message of 64 bytes with its delivery and wait for the
// commit. The three copies share one process and one disk. With one publisher, ns/op is the commit latency.
func BenchmarkCommit(b *testing.B) {
	for _, publishers := range []int{1, 160, 1024} {
		for _, copies := range []int{1, 3} {
			b.Run(fmt.Sprintf("publishers=%d/copies=%d", publishers, copies), func(b *testing.B) {
				m := startMachines(b, 0, nil)
				j, err := m.nodes["a"].Own()
				wantErr(b, "open", err, nil)
				_, err = j.Load()
				wantErr(b, "load", err, nil)
				w := &waiters{j: j}
				w.cond.L = &w.mu
				j.Start(w)
				if copies > 1 {
					m.replicate(b, j)
				}
				var seq atomic.Uint64
				var tasks sync.WaitGroup
				message := engine.Message{Topic: "bench", QoS: 1, Payload: make([]byte, 64)}
				before := j.Stats().Commits
				b.ReportAllocs()
				b.ResetTimer()
				for range publishers {
					tasks.Go(func() {
						for n := seq.Add(1); n <= uint64(b.N); n = seq.Add(1) {
							j.PutMessage(n, &message, false)
							w.wait(j.PutDelivery(1, &engine.StoredDelivery{Seq: n, Message: n, QoS: 1}))
						}
					})
				}
				tasks.Wait()
				b.StopTimer()
				b.ReportMetric(float64(b.N)/float64(j.Stats().Commits-before), "messages/commit")
			})
		}
	}
}

// waiters is a store client on which goroutines wait for commits. It has no live data.
type waiters struct {
	j    *Journal
	mu   sync.Mutex
	cond sync.Cond
}

func (w *waiters) Rewrite(engine.Position) bool { return true }
func (w *waiters) Live() int64                  { return 0 }

func (w *waiters) Progress() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cond.Broadcast()
}

func (w *waiters) wait(p engine.Position) {
	w.j.Want(p)
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.j.Committed() < p {
		w.cond.Wait()
	}
}
