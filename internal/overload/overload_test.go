package overload

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"
)

const (
	tick   = int64(10 * time.Millisecond)
	second = int64(time.Second)
)

func forSeeds(t *testing.T, test func(*testing.T, *rand.Rand)) {
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { test(t, rand.New(rand.NewPCG(seed, 0))) })
	}
}

// Ten clients arrive for each one that can be served. They need another second after their turn, and give up without a word.
func TestQueueServesItsCapacityUnderOverload(t *testing.T) {
	forSeeds(t, func(t *testing.T, random *rand.Rand) {
		var q Queue
		turns, useful := 0, 0
		for now := int64(0); now < 30*second; now += tick {
			for range random.IntN(21) {
				q.Push(&Request{Value: now + 2*second + random.Int64N(3*second)}, now)
			}
			turns++
			if r := q.Pop(now); r != nil && now+second < r.Value.(int64) {
				useful++
			}
		}
		if useful < turns*95/100 {
			t.Errorf("%d of %d turns were useful", useful, turns)
		}
	})
}

func TestQueueKeepsTheOrderOfAKeyAndLosesNothing(t *testing.T) {
	forSeeds(t, func(t *testing.T, random *rand.Rand) {
		var q Queue
		var all []*Request
		last, left := map[string]int{}, 0
		for now := int64(0); len(all) < 1000 || q.Len() > 0; now += tick {
			for n := random.IntN(5); n > 0 && len(all) < 1000; n-- {
				r := &Request{Value: len(all), Key: fmt.Sprint(random.IntN(50))}
				all = append(all, r)
				q.Push(r, now)
			}
			if len(all) > 0 && q.Remove(all[random.IntN(len(all))]) {
				left++
			}
			if r := q.Pop(now); r != nil {
				if r.Value.(int) < last[r.Key] {
					t.Fatalf("request %d of key %s was served after %d", r.Value, r.Key, last[r.Key])
				}
				last[r.Key] = r.Value.(int)
				left++
			}
		}
		if left != len(all) || len(q.byKey) != 0 {
			t.Errorf("%d of %d requests have left the queue, and %d keys remain", left, len(all), len(q.byKey))
		}
	})
}

func TestQueuePrefersBegunWorkWithoutStarvingNewWork(t *testing.T) {
	var q Queue
	for _, name := range "AB123456789" {
		q.Push(&Request{Value: name, Begun: name < 'A'}, 0)
	}
	got := ""
	for q.Len() > 0 {
		got += string(q.Pop(0).Value.(rune))
	}
	if want := "1234567A89B"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestSlotsLetSlowAndQuickPeersFinish(t *testing.T) {
	const limit, duration = 100, 20
	// run returns how many handshakes finish. About a thousand arrive per second, each of which takes the time that need returns.
	run := func(t *testing.T, random *rand.Rand, need func() int64) (finished int) {
		s := Slots{Limit: limit}
		due := map[int64][]*Slot{}
		for now := int64(0); now <= duration*second; now += tick {
			for _, slot := range due[now] {
				if s.Release(slot) {
					finished++
				}
			}
			for n := random.IntN(21); n > 0 && now < duration*second; n-- {
				slot, end := new(Slot), now+need()
				s.Evict(now)
				s.Take(slot, now)
				due[end] = append(due[end], slot)
			}
			if s.Len() > limit {
				t.Fatalf("%d slots are in use", s.Len())
			}
		}
		return finished
	}
	forSeeds(t, func(t *testing.T, random *rand.Rand) {
		if got, want := run(t, random, func() int64 { return second }), limit/2*(duration-1); got < want {
			t.Errorf("%d slow devices finished, want at least %d", got, want)
		}
		quick := 0
		got := run(t, random, func() int64 {
			if random.IntN(10) > 0 {
				return int64(time.Hour)
			}
			quick++
			return tick
		})
		if got != quick {
			t.Errorf("%d of %d quick devices got past the silent peers", got, quick)
		}
	})
}

func TestSlotsEvictNothingWithinTheGrace(t *testing.T) {
	s := Slots{Limit: 2, Grace: time.Second}
	older, younger := new(Slot), new(Slot)
	s.Take(older, 0)
	s.Take(younger, tick)
	if s.Evict(second) != nil || s.Wait(second) != time.Duration(tick) {
		t.Error("a slot can be evicted within its grace period")
	}
	if s.Evict(second+tick) != younger {
		t.Error("the younger slot was not evicted after its grace period")
	}
}

// Handshakes take about a second, and are followed by a back end that has a tenth of their capacity.
func TestPacerWastesFewHandshakesAndKeepsTheBackEndBusy(t *testing.T) {
	forSeeds(t, func(t *testing.T, random *rand.Rand) {
		const settled, end = 10 * second, 70 * second
		var p Pacer
		var q Queue
		arrivals, departures := map[int64][]*Request{}, map[int64][]*Request{}
		handshakes, answers := 0, 0
		for now := int64(0); now < end; now += tick {
			if now == settled {
				handshakes, answers = 0, 0
			}
			for n := 0; n < 10 && p.Take(now) == 0; n++ {
				r, at := new(Request), now+second+random.Int64N(20)*tick
				arrivals[at] = append(arrivals[at], r)
				departures[now+5*second] = append(departures[now+5*second], r)
				handshakes++
			}
			for _, r := range arrivals[now] {
				q.Push(r, now)
			}
			for _, r := range departures[now] {
				q.Remove(r)
			}
			if q.Pop(now) != nil {
				p.Answer(now, q.IsLong(now))
				answers++
			}
		}
		capacity := int((end - settled) / tick)
		if answers < capacity*95/100 || handshakes > answers*12/10 {
			t.Errorf("%d handshakes and %d answers, with a capacity of %d", handshakes, answers, capacity)
		}
		if p.IsActive(end + int64(paceRelease)) {
			t.Error("a back end that no longer answers holds handshakes back")
		}
	})
}

func TestShedderRejectsOnlyAfterAClientGaveUp(t *testing.T) {
	var s Shedder
	for _, step := range []struct {
		name              string
		now               int64
		waited, leftAfter time.Duration
		want              bool
	}{
		{"a patient client", 0, time.Minute, 0, false},
		{"a client that published and left", 0, time.Minute, time.Millisecond, false},
		{"a client that gave up", 0, time.Minute, 6 * time.Second, true},
		{"a client that is about to give up", second, 5 * time.Second, 0, true},
		{"a recent client", second, time.Second, 0, false},
		{"a patient client after the storm", 20 * second, time.Minute, 0, false},
	} {
		s.NoteLeft(step.now, step.leftAfter)
		if got := s.Reject(step.now, step.waited); got != step.want {
			t.Errorf("%s: rejected is %t, want %t", step.name, got, step.want)
		}
	}
}

func TestMonitorNamesTheLastOverloadedStage(t *testing.T) {
	var m Monitor
	load := Load{Waiting: 30, Congested: true}
	m.Watch(&Stage{Step: Login, Name: "logins", Load: func() Load { return load }})
	m.Watch(&Stage{Step: Handshake, Name: "handshakes", Load: func() Load { return load }})
	m.Watch(&Stage{Step: Access, Name: "idle", Load: func() Load { return Load{} }})
	for i := range int64(minSamples) {
		load.Abandoned++
		if _, ok := m.Sample(i*second, 5, time.Minute); ok != (i == minSamples-1) {
			t.Errorf("sample %d: reported is %t", i, ok)
		}
	}
	load.Waiting, load.Congested = 0, false
	want := Report{Stage: "logins", Admitted: 20, Abandoned: 6, Duration: 2 * time.Second, Ended: true}
	if got, ok := m.Sample(3*second, 5, time.Minute); !ok || got != want {
		t.Errorf("got %+v, %t; want %+v", got, ok, want)
	}
	if _, ok := m.Sample(70*second, 0, time.Minute); ok {
		t.Error("the report has outlasted its lifetime")
	}
}
