package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store/storetest"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

const (
	smallDisk    = 512 << 10
	smallSegment = smallDisk / diskShare
)

// smallFS is a faultFS of limited size.
type smallFS struct {
	*faultFS
	// foreign means that another process takes every byte that is or becomes free.
	foreign *atomic.Bool
}

func newSmallFS() smallFS { return smallFS{newFaultFS(), new(atomic.Bool)} }

// afterPowerLoss returns the file system with only what was synced.
func (f smallFS) afterPowerLoss() smallFS {
	return smallFS{f.powerLoss(func(int) int { return 0 }), f.foreign}
}

func (f smallFS) Space(string) (free, size int64, err error) {
	if f.foreign.Load() {
		return 0, smallDisk, nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	free = smallDisk
	for _, x := range f.names {
		free -= int64(len(x.data))
	}
	return free, smallDisk, nil
}

func (f smallFS) Create(path string) (File, error) { return f.limit(f.faultFS.Create(path)) }
func (f smallFS) Open(path string) (File, error)   { return f.limit(f.faultFS.Open(path)) }

func (f smallFS) limit(file File, err error) (File, error) {
	if err != nil {
		return nil, err
	}
	return limitedFile{file.(*faultHandle), f}, nil
}

type limitedFile struct {
	*faultHandle
	disk smallFS
}

func (f limitedFile) grow(size int64) error {
	free, _, _ := f.disk.Space("")
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if size-int64(len(f.file.data)) > free {
		return syscall.ENOSPC
	}
	return nil
}

func (f limitedFile) Reserve(size int64) error {
	if err := f.grow(size); err != nil {
		return err
	}
	return f.faultHandle.Reserve(size)
}

func (f limitedFile) WriteAt(p []byte, off int64) (int, error) {
	if err := f.grow(off + int64(len(p))); err != nil {
		return 0, err
	}
	return f.faultHandle.WriteAt(p, off)
}

// queues is a client with offline sessions. Like the engine, it rewrites all deliveries of a session that has anything
// in the old segments, but only the messages that are in them.
type queues struct {
	*storetest.Client
	t *testing.T
	d *Disk

	mu       sync.Mutex
	sessions map[uint64][]*queued
	last     uint64
	live     int64
}

type queued struct {
	number uint64
	at     engine.Position
	refs   int
}

func startQueues(t *testing.T, f FS, failPoint func(string)) *queues {
	t.Helper()
	d := disk(t, Options{FS: f, Dir: testDir, SegmentSize: smallSegment, RetryInterval: time.Millisecond, FailPoint: failPoint})
	stored, err := d.Load()
	testkit.Must(t, err)
	q := &queues{Client: storetest.NewClient(), t: t, d: d, sessions: map[uint64][]*queued{}, last: stored.LastMessage}
	messages := map[uint64]*queued{}
	for _, s := range stored.Sessions {
		q.sessions[s.Number] = nil
		for _, x := range s.Deliveries {
			if messages[x.Message] == nil {
				messages[x.Message] = &queued{number: x.Message, at: x.Body.Position}
			}
			q.add(s.Number, messages[x.Message])
		}
	}
	d.Start(q)
	return q
}

func (q *queues) add(session uint64, m *queued) {
	if m.refs++; m.refs == 1 {
		q.live += int64(len(body)) + 32
	}
	q.live += 20
	q.sessions[session] = append(q.sessions[session], m)
}

func (q *queues) putSession(session uint64) {
	q.d.PutSession(session, &engine.StoredSession{ClientID: fmt.Sprint(session)})
}

func (q *queues) putMessage(m *queued) {
	m.at = q.d.PutMessage(m.number, &engine.Message{Topic: "t", Payload: body}, false)
}

func (q *queues) putDelivery(session uint64, m *queued) {
	q.d.PutDelivery(session, &engine.StoredDelivery{Seq: m.number, Message: m.number, QoS: 1})
}

// publish queues one message in count sessions, from first on, and waits for the commit.
func (q *queues) publish(first, count uint64) {
	q.mu.Lock()
	q.last++
	m := &queued{number: q.last}
	q.putMessage(m)
	for s := first; s < first+count; s++ {
		if _, ok := q.sessions[s]; !ok {
			q.putSession(s)
		}
		q.add(s, m)
		q.putDelivery(s, m)
	}
	q.mu.Unlock()
	q.Commit(q.t, q.d)
}

// fill publishes until the store is full. Each message goes to one of 40 sessions, or to a multiple of 40.
func (q *queues) fill(fanOut uint64) {
	q.t.Helper()
	warned := false
	for n := uint64(0); q.d.Err() == nil; n += fanOut {
		warned = q.d.Warning() != nil
		q.publish(1+n%40, fanOut)
	}
	if err := q.d.Err(); !errors.Is(err, engine.ErrStoreFull) || !strings.Contains(err.Error(), "disk") || !warned {
		q.t.Fatalf("got %v, warned before: %v; want a full disk after a warning", err, warned)
	}
}

// drop ends the sessions from first to last.
func (q *queues) drop(first, last uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for s := first; s <= last; s++ {
		for _, m := range q.sessions[s] {
			if m.refs--; m.refs == 0 {
				q.live -= int64(len(body)) + 32
			}
			q.live -= 20
		}
		delete(q.sessions, s)
		q.d.EndSession(s)
	}
}

func (q *queues) Live() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.live
}

func (q *queues) Rewrite(before engine.Position) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	for s, list := range q.sessions {
		q.putSession(s)
		for _, m := range list {
			if m.at <= before {
				q.putMessage(m)
			}
			q.putDelivery(s, m)
		}
	}
	return true
}

// await waits for a condition, and wakes the store meanwhile so that it need not wait for its next poll.
func (q *queues) await(what string, condition func() bool) {
	q.t.Helper()
	testkit.Eventually(q.t, what, func() bool {
		q.d.mu.Lock()
		q.d.freed = true
		q.d.mu.Unlock()
		q.d.wakeCommitter()
		return condition()
	})
}

// checkStored compares what a power loss would leave with the client's sessions.
func (q *queues) checkStored(f smallFS) {
	q.t.Helper()
	stored, _, err := load(q.t, f.afterPowerLoss().faultFS)
	testkit.Must(q.t, err)
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(stored.Sessions) != len(q.sessions) {
		q.t.Fatalf("%d sessions are stored, want %d", len(stored.Sessions), len(q.sessions))
	}
	for _, s := range stored.Sessions {
		if got, want := len(s.Deliveries), len(q.sessions[s.Number]); got != want {
			q.t.Fatalf("session %d has %d deliveries, want %d", s.Number, got, want)
		}
	}
}

// A store that fills its disk rejects messages before a write fails, leaves the headroom free, commits removals, and
// gives the space back. With fan-out, a cleaning step rewrites much more than one segment.
func TestStoreFillsDisk(t *testing.T) {
	for _, fanOut := range []uint64{1, 200} {
		t.Run(fmt.Sprint("fan-out ", fanOut), func(t *testing.T) {
			f := newSmallFS()
			q := startQueues(t, f, nil)
			q.fill(fanOut)
			if q.d.IsDisplaced() {
				t.Errorf("the store has filled the disk itself, but warns: %v", q.d.Warning())
			}
			if free, _, _ := f.Space(""); free < smallDisk/diskShare || q.Live() < smallDisk/3 {
				t.Errorf("full with %d bytes free and %d bytes live", free, q.Live())
			}
			sessions := max(fanOut, 40)
			q.drop(1, sessions/2)
			q.await("a cleaning step", func() bool { return q.d.Stats().Rewrites > 0 || q.d.Stats().Faults > 0 })
			q.drop(sessions/2+1, sessions-2)
			q.Commit(t, q.d)
			q.checkStored(f)
			q.await("the store accepts messages", func() bool { return q.d.Err() == nil && q.d.Warning() == nil })
			q.publish(1, 1)
			q.checkStored(f)
			if n := q.d.Stats().Faults; n > 0 {
				t.Errorf("%d writes failed", n)
			}
		})
	}
}

// When another process fills the disk and takes every byte that becomes free, the store works within its reserve:
// across restarts, it commits removals and cleans.
func TestOtherProcessFillsDisk(t *testing.T) {
	f := newSmallFS()
	q := startQueues(t, f, nil)
	for n := range uint64(240) {
		q.publish(1+n%40, 1)
	}
	testkit.Must(t, q.d.Close())
	f.foreign.Store(true)
	for s := range uint64(5) {
		q = startQueues(t, f, nil)
		if err := q.d.Err(); s == 0 && !errors.Is(err, engine.ErrStoreFull) {
			t.Fatalf("got %v, want a full disk", err)
		}
		q.drop(s+1, s+1)
		q.Commit(t, q.d)
		testkit.Must(t, q.d.Close())
	}
	q = startQueues(t, f, nil)
	q.drop(6, 36)
	q.Commit(t, q.d)
	q.await("the store accepts messages", func() bool { return q.d.Err() == nil })
	q.publish(1, 1)
	q.checkStored(f)
}

// A store whose reserve is used up recovers as soon as its live data fits into one file, and a power loss at any point
// of that recovery leaves a store that loads.
func TestReserveUsedUp(t *testing.T) {
	f := newSmallFS()
	var recording atomic.Bool
	images := make(chan smallFS, 100)
	q := startQueues(t, f, func(string) {
		if recording.Load() && len(images) < cap(images)-1 {
			images <- f.afterPowerLoss()
		}
	})
	q.fill(1)
	for q.d.Stats().Faults == 0 { // reconnects, which a full store still accepts
		for range 100 {
			q.putSession(1)
		}
		p := q.d.Staged()
		q.d.Want(p)
		q.Await(t, "commit or refusal", func() bool { return q.d.Committed() >= p || q.d.Refused() >= p })
	}
	for range 5000 { // a backlog that is larger than the last spare
		q.putSession(1)
	}
	q.drop(1, 39)
	recording.Store(true)
	q.await("the store accepts messages", func() bool { return q.d.Err() == nil })
	recording.Store(false)
	q.publish(1, 1)
	q.checkStored(f)
	for len(images) > 0 {
		stored, _, err := load(t, (<-images).faultFS)
		testkit.Must(t, err)
		if last := stored.Sessions[len(stored.Sessions)-1]; last.Number != 40 || len(last.Deliveries) != len(q.sessions[40]) {
			t.Fatalf("after a power loss, session %d has %d deliveries", last.Number, len(last.Deliveries))
		}
	}
}

// An earlier release has filled the disk and left no spares.
func TestFullDiskWithoutSpares(t *testing.T) {
	f := newSmallFS()
	q := startQueues(t, struct{ FS }{f}, nil) // hides Space
	for n := uint64(0); q.d.Stats().Bytes < smallDisk-smallSegment-smallSegment/8; n++ {
		q.publish(1+n%40, 1)
	}
	testkit.Must(t, q.d.Close())
	q = startQueues(t, f, nil)
	if err := q.d.Err(); err == nil {
		t.Fatal("the store is not full")
	}
	q.drop(1, 40)
	q.await("the store accepts messages", func() bool { return q.d.Err() == nil })
	q.publish(1, 1)
	q.checkStored(f)
}

// Writes to a deleted file succeed. The store must notice, stop committing, and leave a replacement directory alone.
func TestDirectoryDeleted(t *testing.T) {
	for name, destroy := range map[string]func(dir string) error{
		"deleted":  os.RemoveAll,
		"replaced": func(dir string) error { return errors.Join(os.Rename(dir, dir+".old"), os.Mkdir(dir, 0o700)) },
		"emptied":  func(dir string) error { return os.Remove(filepath.Join(dir, segmentName(0))) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := filepath.Join(t.TempDir(), "store")
			d, c := running(t, Options{Dir: dir, SegmentSize: 1 << 20, RetryInterval: time.Millisecond})
			releases(t, d, c, 0, 3)
			testkit.Must(t, destroy(dir))
			testkit.Eventually(t, "the store fails", func() bool { d.wakeCommitter(); return d.Err() != nil })
			p := d.PutRelease(1, 4, 1)
			d.Want(p)
			c.Await(t, "refusal", func() bool { return d.Refused() >= p })
			if err := d.Close(); !errors.Is(err, errDeleted) || d.Committed() >= p {
				t.Errorf("got %v, committed %d of %d", err, d.Committed(), p)
			}
			if files, _ := filepath.Glob(filepath.Join(dir, "*"+segmentSuffix+"*")); len(files) > 0 {
				t.Errorf("the store has created %v", files)
			}
		})
	}
}

// A step of the wall clock does not count as commit time.
func TestCommitTimeIsMonotonic(t *testing.T) {
	var hours atomic.Int64
	d, c := running(t, Options{FS: newFaultFS(), Now: func() time.Time { return time.Unix(3600*hours.Add(1), 0) }})
	releases(t, d, c, 0, 3)
	if total := time.Duration(d.Stats().CommitTimes.Sum) * time.Microsecond; total >= time.Hour {
		t.Errorf("the commits took %v", total)
	}
}

// restingClient belongs to a node that rests.
type restingClient struct {
	noop
	scheduler periodic.Scheduler
}

func (c *restingClient) Scheduler() *periodic.Scheduler { return &c.scheduler }

// A rest postpones the store's poll, but not the check before a commit, and not the marker after it.
func TestCommitDuringARest(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		dir, c := filepath.Join(t.TempDir(), "store"), &restingClient{}
		d, err := Open(Options{Dir: dir})
		testkit.Must(t, err)
		_, err = d.Load()
		testkit.Must(t, err)
		d.Start(c)
		c.scheduler.Settle()
		synctest.Sleep(periodic.Linger)
		c.scheduler.Settle()
		synctest.Sleep(periodic.Until(time.Minute) + time.Minute + time.Second)

		d.Want(d.PutRelease(1, 1, 1))
		if synctest.Sleep(markerDelay); d.marked != d.Staged() || d.armedAt != 0 {
			t.Errorf("got the marker at %d of %d, and a timer at %d", d.marked, d.Staged(), d.armedAt)
		}
		testkit.Must(t, os.RemoveAll(dir))
		if synctest.Sleep(watchInterval); d.Err() != nil {
			t.Errorf("the store has polled during the rest: %v", d.Err())
		}
		p := d.PutRelease(1, 2, 1)
		d.Want(p)
		if synctest.Wait(); d.Committed() >= p || d.Refused() < p {
			t.Errorf("committed %d and refused %d of %d", d.Committed(), d.Refused(), p)
		}
		if err := d.Close(); !errors.Is(err, errDeleted) {
			t.Errorf("got %v", err)
		}
	})
}
