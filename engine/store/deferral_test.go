package store

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestUnawaitedRecordsWaitForTheNextCommit(t *testing.T) {
	for name, c := range map[string]struct {
		act    func(*Disk)
		within time.Duration
	}{
		"interval":     {func(*Disk) {}, 50 * time.Second},
		"wanted":       {func(d *Disk) { d.Want(d.Staged()) }, 0},
		"other record": {func(d *Disk) { d.PutSession(1, &engine.StoredSession{ClientID: "c"}) }, lazyWriteDelay},
		"wanted soon":  {func(d *Disk) { d.WantSoon(d.Staged()) }, soonDelay},
		"many removals": {func(d *Disk) {
			for n := range uint64(fewRecords) {
				d.EndDelivery(2, n+1)
			}
		}, lazyWriteDelay},
		"burst": {func(d *Disk) {
			d.WantSoon(d.PutMessage(99, &engine.Message{Topic: "t", Payload: make([]byte, fewBytes)}, false))
		}, 0},
		"close": {func(d *Disk) { _ = d.Close() }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) {
				d, err := Open(Options{Dir: t.TempDir() + "/store", SyncInterval: time.Minute})
				testkit.Must(t, err)
				defer func() { testkit.Must(t, d.Close()) }()
				_, err = d.Load()
				testkit.Must(t, err)
				d.Start(noop{})
				synctest.Wait()
				before := d.Stats()
				for n := range uint64(50) {
					d.PutMessage(n+1, &engine.Message{Topic: "t", Payload: []byte("x")}, false)
					d.PutRetained(n+1, "t", engine.Stamp{})
					d.EndDelivery(1, n+1)
					time.Sleep(200 * time.Millisecond)
				}
				synctest.Wait() // the store's periodic work is due now too, and could commit in the middle of act
				if st := d.Stats(); st.Commits != before.Commits || st.Staged != st.Committed {
					t.Errorf("got %d commits and %d overdue bytes, want none", st.Commits-before.Commits, st.Staged-st.Committed)
				}
				c.act(d)
				synctest.Sleep(c.within)
				if took := d.Stats().CommitTimes.Sum; took != 0 {
					t.Errorf("%d µs of the deferral counts as latency", took)
				}
				if d.Committed() != d.Staged() {
					t.Errorf("%d bytes are not committed", d.Staged()-d.Committed())
				}
			})
		})
	}
}

const testDelay = 20 * time.Millisecond

// withSharing calls test with a store that has been idle for a second, on a simulated clock.
func withSharing(t *testing.T, durability Durability, test func(*Disk)) {
	testkit.Bubble(t, func(t *testing.T) {
		d, err := Open(Options{Dir: t.TempDir() + "/store", Durability: durability})
		testkit.Must(t, err)
		defer func() { testkit.Must(t, d.Close()) }()
		_, err = d.Load()
		testkit.Must(t, err)
		d.Start(noop{})
		time.Sleep(time.Second)
		test(d)
	})
}

// share stages a record, and wants it committed without a hurry.
func share(d *Disk, isAwaited bool) engine.Position {
	p := d.PutSession(1, &engine.StoredSession{ClientID: "c"})
	d.WantShared(p, testDelay, isAwaited)
	synctest.Wait()
	return p
}

func TestRecordsShareCommits(t *testing.T) {
	for name, c := range map[string]struct {
		durability  Durability
		interval    time.Duration
		isAwaited   bool
		mostCommits int64
		longestWait time.Duration
	}{
		"fleet":               {Fsync, time.Millisecond, true, 51, testDelay},
		"quiet installation":  {Fsync, testDelay, true, 1000, 0},
		"nobody waits":        {Fsync, time.Millisecond, false, 50, testDelay},
		"commits are no cost": {Interval, time.Millisecond, true, 1000, 0},
	} {
		t.Run(name, func(t *testing.T) {
			withSharing(t, c.durability, func(d *Disk) {
				before := d.Stats()
				var due []engine.Position
				for i := range 1000 {
					due = append(due, share(d, c.isAwaited))
					if oldest := i - int(c.longestWait/c.interval); oldest >= 0 && d.Committed() < due[oldest] {
						t.Fatalf("record %d has waited for more than %v", oldest, c.longestWait)
					}
					if st := d.Stats(); st.Staged != st.Committed {
						t.Fatalf("%d bytes count as overdue", st.Staged-st.Committed)
					}
					synctest.Sleep(c.interval)
				}
				if st := d.Stats(); st.Commits-before.Commits > c.mostCommits || st.CommitTimes.Sum != 0 {
					t.Errorf("got %d commits with a latency of %d µs, want at most %d and none", st.Commits-before.Commits, st.CommitTimes.Sum, c.mostCommits)
				}
			})
		})
	}
}

// Each thread awaits its acknowledgment, over so many connections that all of them seem to be in no hurry.
func TestWaitsThatGatherNobodyEnd(t *testing.T) {
	const rounds, roundTrip = 3500, time.Millisecond
	for _, threads := range []int{1, 3} {
		withSharing(t, Fsync, func(d *Disk) {
			begin := time.Now()
			for range rounds {
				var last engine.Position
				for range threads {
					last = share(d, true)
				}
				for d.Committed() < last {
					synctest.Sleep(testDelay)
				}
				time.Sleep(roundTrip)
			}
			if took, ideal := time.Since(begin), rounds*roundTrip; took > ideal+ideal/20 {
				t.Errorf("%d threads took %v, want at most 5%% more than %v", threads, took, ideal)
			}
			before := d.Stats().Commits
			for range 600 {
				share(d, true)
				time.Sleep(5 * time.Millisecond)
			}
			if commits := d.Stats().Commits - before; commits > 310 {
				t.Errorf("a fleet then needed %d commits in three seconds, want it to share them again after one", commits)
			}
		})
	}
}

// Real devices send at random times, so some waits gather nobody by chance.
func TestRandomArrivalsKeepSharing(t *testing.T) {
	const messages, meanPause = 2000, 10 * time.Millisecond
	withSharing(t, Fsync, func(d *Disk) {
		random, before := rand.New(rand.NewPCG(1, 1)), d.Stats().Commits
		for range messages {
			share(d, true)
			synctest.Sleep(time.Duration(random.ExpFloat64() * float64(meanPause)))
		}
		if commits := d.Stats().Commits - before; commits > messages/2 {
			t.Errorf("got %d commits for %d messages, want at most half as many", commits, messages)
		}
	})
}

// An edge node asks for a long delay to spare its flash storage.
func TestLongDelayOutlastsTheLazyWrite(t *testing.T) {
	withSharing(t, Fsync, func(d *Disk) {
		before := d.Stats().Commits
		for range 1000 {
			d.WantShared(d.PutSession(1, &engine.StoredSession{ClientID: "c"}), 200*time.Millisecond, true)
			synctest.Sleep(10 * time.Millisecond)
		}
		if commits := d.Stats().Commits - before; commits > 52 {
			t.Errorf("got %d commits in ten seconds, want five per second", commits)
		}
		for _, within := range []time.Duration{200 * time.Millisecond, 200 * time.Millisecond, lazyWriteDelay} {
			d.PutSession(1, &engine.StoredSession{ClientID: "c"})
			time.Sleep(within)
			if synctest.Wait(); d.Committed() != d.Staged() {
				t.Errorf("after the fleet has stopped, a record waits for more than %v", within)
			}
		}
	})
}

func TestWantEndsSharedWait(t *testing.T) {
	withSharing(t, Fsync, func(d *Disk) {
		share(d, true)
		if p := share(d, true); d.Committed() >= p {
			t.Fatal("the second record has not waited")
		}
		d.Want(d.Staged())
		if synctest.Wait(); d.Committed() != d.Staged() {
			t.Error("the records still wait")
		}
	})
}
