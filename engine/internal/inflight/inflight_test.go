package inflight

import (
	"math/rand/v2"
	"strconv"
	"testing"
	"time"
)

const (
	initial = 32
	ms      = time.Millisecond
	second  = time.Second
)

// consumer describes a simulated client, which handles its messages in order.
type consumer struct {
	service   time.Duration // for one message; it varies by half of that in each direction
	roundTrip time.Duration
	flush     time.Duration // it acknowledges only at multiples of this interval
	corked    bool          // it acknowledges only when it has handled all that it has read
}

type delivery struct{ sentAt, ackAt int64 }

// simulation sends messages to a consumer through a controlled window.
type simulation struct {
	*Controller
	random         *rand.Rand
	now, busyUntil int64
	window         []delivery
	queued         int
	acked, most    int // in the last run
}

func newSimulation(seed uint64, ceiling int) *simulation {
	random := rand.New(rand.NewPCG(seed, 0))
	now := random.Int64N(int64(time.Minute))
	return &simulation{Controller: New(now, initial, ceiling), random: random, now: now}
}

// run publishes rate messages per second for the given time.
func (s *simulation) run(c consumer, rate int, d time.Duration) {
	s.acked, s.most = 0, 0
	for next, end := s.now, s.now+int64(d); s.now < end; s.fillWindow(c) {
		if len(s.window) == 0 || next < s.window[0].ackAt {
			s.now = next
			next += int64(second) / int64(rate)
			s.queued++
			continue
		}
		s.now = max(s.now, s.window[0].ackAt)
		for len(s.window) > 0 && s.window[0].ackAt <= s.now {
			s.NoteAck(s.now, s.window[0].sentAt)
			s.window = s.window[1:]
			s.acked++
		}
	}
}

func (s *simulation) fillWindow(c consumer) {
	first := len(s.window)
	for ; s.queued > 0 && len(s.window) < s.Size(); s.queued-- {
		s.busyUntil = max(s.busyUntil, s.now) + int64(c.service/2) + s.random.Int64N(int64(c.service)+1)
		at := s.busyUntil + int64(c.roundTrip)
		if c.flush > 0 {
			at += int64(c.flush) - at%int64(c.flush) + s.random.Int64N(int64(c.flush/50))
		}
		s.NoteSend(s.now, len(s.window)+s.queued)
		s.window = append(s.window, delivery{s.now, at})
	}
	for i := first; c.corked && i < len(s.window); i++ {
		s.window[i].ackAt = s.busyUntil
	}
	s.most = max(s.most, len(s.window))
}

func TestWindowSettles(t *testing.T) {
	for _, c := range []struct {
		name string
		consumer
		backlog, offered   int
		settle             time.Duration
		minRate, maxWindow int
	}{
		{"10 ms away", consumer{roundTrip: 10 * ms}, 0, 60000, second / 2, 59000, MaxSize},
		{"600 ms away", consumer{roundTrip: 600 * ms}, 0, 2000, 15 * second, 1950, MaxSize},
		{"far and saturated", consumer{roundTrip: 200 * ms, service: ms}, 0, 2000, 10 * second, 950, 550},
		{"near and saturated", consumer{service: ms}, 0, 2000, 10 * second, 950, 130},
		{"flushes every 10 s", consumer{flush: 10 * second}, 0, 20, 150 * second, 18, 1600},
		{"ten per second", consumer{service: 100 * ms}, 0, 20, 10 * time.Minute, 9, initial},
		{"ten per second, corked", consumer{service: 100 * ms, corked: true}, 100, 20, 10 * time.Minute, 9, 64},
		{"fifty per second", consumer{service: 20 * ms}, 100, 100, time.Minute, 48, 64},
	} {
		t.Run(c.name, func(t *testing.T) {
			for seed := range uint64(20) {
				s := newSimulation(seed, MaxSize)
				s.queued = c.backlog
				s.run(c.consumer, c.offered, c.settle)
				most := s.most
				s.run(c.consumer, c.offered, c.settle)
				most = max(most, s.most)
				if rate := int(float64(s.acked) / c.settle.Seconds()); rate < c.minRate || most > c.maxWindow {
					t.Errorf("seed %d: got %d per second and %d in flight, want at least %d and at most %d", seed, rate, most, c.minRate, c.maxWindow)
				}
				if c.service == 0 && s.queued > 0 {
					t.Errorf("seed %d: got %d queued messages, want none", seed, s.queued)
				}
			}
		})
	}
}

func TestWindowFollowsChanges(t *testing.T) {
	const ceiling = 1000
	far := consumer{roundTrip: 50 * ms}
	for _, c := range []struct {
		name string
		consumer
		offered, want int
	}{
		{"the client becomes slow", consumer{service: 100 * ms}, 1000, initial},
		{"the burst ends", far, 10, initial},
		{"the path becomes longer", consumer{roundTrip: 300 * ms}, 5000, ceiling},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newSimulation(1, ceiling)
			s.run(far, 30000, second)
			if s.most != ceiling {
				t.Fatalf("got %d in flight during the burst, want %d", s.most, ceiling)
			}
			s.run(c.consumer, c.offered, 6*second)
			if s.Size() != c.want {
				t.Errorf("got a window of %d, want %d", s.Size(), c.want)
			}
		})
	}
}

func TestWindowDoublesUpToMaxSize(t *testing.T) {
	c := New(0, initial, 65535)
	var now int64
	for _, want := range []int{32, 48, 96, 192, 384, 768, 1536, 3072, 6144, 12288, MaxSize, MaxSize} {
		ackWindow(c, now, 600*ms, c.Size())
		now += int64(600 * ms)
		if c.Size() != want {
			t.Fatalf("got a window of %d, want %d", c.Size(), want)
		}
	}
}

// ackWindow sends n messages, which are all acknowledged after the same delay.
func ackWindow(c *Controller, now int64, delay time.Duration, n int) {
	c.NoteSend(now, n)
	for range n {
		c.NoteAck(now+int64(delay), now)
	}
}

// The device reads its socket ten times per second, and reconnects if the acknowledgments overflow its buffer.
func TestPollingDevice(t *testing.T) {
	const poll, buffer = 100 * ms, 56
	for backlog, wantBreaks := range map[int]int{500: 0, 15_000: 0, 100_000: 1} {
		var backoffs Backoffs
		var c *Controller
		trend, breaks := NewTrend(0, backlog), 0
		for now, left := int64(0), backlog; left > 0 && breaks < 10; now += int64(poll) {
			if trend.Observe(now, Backlog{Len: left}) > 0 && c == nil {
				c = New(now, initial, DefaultCeiling)
				backoffs.Apply("device", c)
			}
			switch {
			case c == nil:
				left -= initial
			case c.Size() > buffer:
				backoffs.NoteDisconnect(now, "device", c, c.Size())
				c = nil
				trend = NewTrend(now, left)
				breaks++
			default:
				left -= c.Size()
				ackWindow(c, now, poll, c.Size())
			}
		}
		if breaks != wantBreaks {
			t.Errorf("backlog of %d: got %d broken connections, want %d", backlog, breaks, wantBreaks)
		}
	}
}

func TestTrend(t *testing.T) {
	const usual = DefaultCeiling
	for _, c := range []struct {
		name     string
		interval time.Duration
		Backlog
		backlogs, want []int
	}{
		{"drains within a minute", second, Backlog{}, []int{60000, 59000, 58000, 57000, 56000}, []int{0, 0, 0, 0, 0}},
		{"drains too slowly", second, Backlog{}, []int{70000, 69000, 68000, 67000, 100}, []int{0, 0, 0, usual, usual}},
		{"burst", second, Backlog{}, []int{100, 9000, 20000, 19000, 18000}, []int{0, 0, 0, 0, 0}},
		{"one pause", 30 * second, Backlog{}, []int{9000, 9000, 100}, []int{0, 0, 0}},
		{"long and constant", second, Backlog{}, []int{1000, 1000, 1000, 1000}, []int{0, 0, 0, usual}},
		{"short and growing", 5 * second, Backlog{}, []int{100, 200, 300, 400}, []int{0, 0, 0, usual}},
		{"burst of small messages", ms, Backlog{MessageSize: 100}, []int{100, 60000, 100}, []int{0, 0, 0}},
		{"surge of large messages", ms, Backlog{MessageSize: 16 << 10}, []int{100, 1000, 1100}, []int{0, 0, MaxSize}},
		{"near the limit", ms, Backlog{NearLimit: true}, []int{5000, 4000, 5100}, []int{usual, usual, MaxSize}},
	} {
		trend := NewTrend(0, c.backlogs[0])
		for i, backlog := range c.backlogs {
			c.Len = backlog
			if got := trend.Observe(int64(i)*int64(c.interval), c.Backlog); got != c.want[i] {
				t.Errorf("%s: got a ceiling of %d at observation %d, want %d", c.name, got, i, c.want[i])
			}
		}
	}
}

func TestBackoffsAreBounded(t *testing.T) {
	var b Backoffs
	grown := &Controller{initial: initial, size: DefaultCeiling}
	for i := range maxBackoffs + 10 {
		b.NoteDisconnect(0, strconv.Itoa(i), grown, DefaultCeiling)
	}
	full := len(b.clients)
	b.NoteDisconnect(int64(BackoffTime), "late", grown, DefaultCeiling)
	if full != maxBackoffs || len(b.clients) != 1 {
		t.Errorf("got %d clients, and %d after they have expired; want %d and 1", full, len(b.clients), maxBackoffs)
	}
}
