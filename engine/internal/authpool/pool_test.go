package authpool

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// host has one worker, and room for one job in the queue.
type host struct {
	mu       sync.Mutex
	limits   Limits
	stopping bool
}

func (h *host) Limits() Limits {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.limits
}

func (h *host) Now() int64 { return 0 }

func (h *host) Go(f func()) bool {
	if !h.stopping {
		go f()
	}
	return !h.stopping
}

// job records what happens to it. Its call ignores its context, and returns when answer is closed.
type job struct {
	*Ticket
	answer chan struct{}
	ctx    context.Context
	timer  int64
	events []any
}

func (j *job) Call(ctx context.Context) func() {
	j.ctx, j.events = ctx, append(j.events, "called")
	<-j.answer
	return func() { j.events = append(j.events, "answered") }
}

func (j *job) Fail(f Failure)    { j.events = append(j.events, f) }
func (j *job) SetTimer(at int64) { j.timer = at }

type scene struct {
	*testing.T
	host *host
	pool *Pool
}

func withPool(t *testing.T, test func(s scene)) {
	testkit.Bubble(t, func(t *testing.T) {
		h := &host{limits: Limits{Concurrent: 1, Queue: 1, QueueTimeout: 100, Timeout: 10}}
		test(scene{t, h, New(t.Context(), h)})
	})
}

func (s scene) newJob() *job {
	j := &job{answer: make(chan struct{})}
	j.Ticket = s.pool.NewTicket(j, false, "")
	s.Cleanup(j.reply)
	return j
}

func (s scene) enqueue(want Failure) *job {
	s.Helper()
	j := s.newJob()
	if got := j.Enqueue(0); got != want {
		s.Fatalf("Enqueue gave %v, want %v", got, want)
	}
	synctest.Wait()
	return j
}

func (j *job) reply() {
	select {
	case <-j.answer:
	default:
		close(j.answer)
	}
	synctest.Wait()
}

func (s scene) want(j *job, events ...any) {
	s.Helper()
	if !slices.Equal(j.events, events) {
		s.Errorf("got %v, want %v", j.events, events)
	}
}

func (s scene) wantLoad(calls, queued int) {
	s.Helper()
	if c, q := s.pool.Load(); c != calls || q != queued {
		s.Errorf("%d calls and %d queued, want %d and %d", c, q, calls, queued)
	}
}

func TestQueueIsBounded(t *testing.T) {
	withPool(t, func(s scene) {
		first, second := s.enqueue(0), s.enqueue(0)
		s.enqueue(QueueFull)
		s.wantLoad(1, 1)
		s.want(second)
		first.reply()
		s.want(first, "called", "answered")
		s.want(second, "called")
		second.reply()
		s.wantLoad(0, 0)
		if first.timer != 0 || first.Cancel() {
			t.Error("a job is waiting after its answer")
		}
	})
}

// A call that has timed out keeps its worker, and its late answer counts for nothing.
func TestTimeouts(t *testing.T) {
	withPool(t, func(s scene) {
		slow, queued := s.enqueue(0), s.enqueue(0)
		for _, c := range []struct {
			j    *job
			now  int64
			want Failure
		}{{slow, 9, 0}, {slow, 10, CallTimeout}, {slow, 11, 0}, {queued, 99, 0}, {queued, 100, QueueTimeout}} {
			if got, _ := c.j.Expire(c.now); got != c.want {
				t.Errorf("at %d: got %v, want %v", c.now, got, c.want)
			}
		}
		if cause := context.Cause(slow.ctx); cause != ErrTimeout {
			t.Errorf("the call was canceled with %v", cause)
		}
		s.wantLoad(1, 0)
		slow.reply()
		s.want(slow, "called")
		s.want(queued)
		s.wantLoad(0, 0)
	})
}

func TestCloseTrustsNoAnswer(t *testing.T) {
	withPool(t, func(s scene) {
		running, queued := s.enqueue(0), s.enqueue(0)
		if got := s.pool.Close(); len(got) != 1 || got[0] != Job(queued) {
			t.Errorf("Close returned %v, want the queued job", got)
		}
		running.reply()
		s.want(running, "called", Canceled)
		s.want(queued)
		s.enqueue(Closed)
	})
}

func TestDelayOccupiesNothing(t *testing.T) {
	withPool(t, func(s scene) {
		j := s.newJob()
		j.Delay(5)
		s.wantLoad(0, 0)
		if _, ready := j.Expire(4); ready || j.timer != 5 {
			t.Errorf("before its time: ready %v, timer %d", ready, j.timer)
		}
		if f, ready := j.Expire(5); !ready || f != 0 {
			t.Errorf("at its time: ready %v, failure %v", ready, f)
		}
	})
}

func TestRaisedLimitStartsWorkers(t *testing.T) {
	withPool(t, func(s scene) {
		s.host.limits.Queue = 3
		first, canceled := s.enqueue(0), s.enqueue(0)
		s.enqueue(0)
		s.enqueue(0)
		if !canceled.Cancel() {
			t.Error("a queued job was not waiting")
		}
		s.host.limits.Concurrent = 2
		first.reply()
		s.wantLoad(2, 0)
		s.want(canceled)
	})
}

func TestStoppingHost(t *testing.T) {
	withPool(t, func(s scene) {
		s.host.stopping = true
		s.want(s.enqueue(0), Stopping)
		s.wantLoad(0, 0)
	})
}

// A call that nobody waits for keeps its worker and its timeout.
func TestUnawaitedCallContinues(t *testing.T) {
	withPool(t, func(s scene) {
		left, queued := s.enqueue(0), s.enqueue(0)
		if !left.Cancel() || left.Cancel() || left.ctx.Err() != nil {
			t.Error("the wait must end once, without canceling the call")
		}
		s.wantLoad(1, 1)
		if f, _ := left.Expire(left.timer); f != 0 || context.Cause(left.ctx) != ErrTimeout {
			t.Errorf("at its timeout: failure %v, cause %v", f, context.Cause(left.ctx))
		}
		left.reply()
		s.want(left, "called")
		s.want(queued, "called")
	})
}
