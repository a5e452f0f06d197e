package store

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{byte(n)}).Read(b) // it never fails
	return b
}

func noPace(int) error { return nil }

func TestPageFileRoundTrip(t *testing.T) {
	files := newPageFiles(systemFS{}, t.TempDir())
	buf := bytes.Repeat([]byte{1}, blockSize) // too large for the first files, and too small for the others
	for _, n := range []int{0, 1, blockData - pageHeaderSize, blockData, blocksPerStep*blockData - pageHeaderSize, 3*blocksPerStep*blockData + 5} {
		id, data := files.NextID(0), randomBytes(n)
		testkit.Must(t, files.Write(id, data))
		testkit.Must(t, files.Verify(id, noPace))
		part := engine.FilePart{Offset: int64(n / 3), Data: make([]byte, n/2)}
		testkit.Must(t, files.Read(id, []engine.FilePart{part}))
		all, err := files.ReadInto(buf, id)
		if size, _ := files.dataSize(id); err != nil || !bytes.Equal(all, data) || !bytes.Equal(part.Data, data[n/3:][:n/2]) || size != int64(n) {
			t.Errorf("%d bytes do not come back: size %d, %v", n, size, err)
		}
		if err := files.Read(id, []engine.FilePart{{Offset: int64(n), Data: []byte{0}}}); !errors.Is(err, engine.ErrPageLost) {
			t.Errorf("read after %d bytes: got %v", n, err)
		}
	}
}

// Any change to a page file is noticed.
func FuzzPageFile(f *testing.F) {
	f.Add(uint16(0), byte(1), uint16(0))
	f.Add(uint16(5000), byte(0), uint16(blockSize))
	f.Fuzz(func(t *testing.T, at uint16, flip byte, cut uint16) {
		fsys := newFaultFS()
		files := newPageFiles(fsys, "/d")
		testkit.Must(t, files.Write(1, randomBytes(3*blockData-pageHeaderSize)))
		raw, _ := fsys.ReadFile(files.path(1))
		changed := slices.Clone(raw)
		changed[int(at)%len(raw)] ^= flip
		changed = changed[:len(raw)-int(cut)%len(raw)]
		file, err := fsys.Create(files.path(1))
		testkit.Must(t, err)
		_, err = file.WriteAt(changed, 0)
		testkit.Must(t, err)
		if err := files.Verify(1, noPace); errors.Is(err, engine.ErrPageLost) == bytes.Equal(raw, changed) {
			t.Errorf("got %v", err)
		}
	})
}

func started(t *testing.T, o Options) (*Disk, *engine.Stored) {
	t.Helper()
	d := disk(t, o)
	stored, err := d.Load()
	testkit.Must(t, err)
	d.Start(noop{})
	return d, stored
}

// addPages stores a file with two pages, in separate blocks.
func addPages(t *testing.T, d *Disk, session uint64) uint64 {
	t.Helper()
	file, err := d.WritePageFile(t.Context(), randomBytes(3*blockSize))
	testkit.Must(t, err)
	d.Want(d.ChangePages(&engine.PageChange{Session: session, Put: []engine.StoredPage{
		{ID: 1, File: file, Length: 100, Messages: 3}, {ID: 2, File: file, Offset: 2 * blockSize, Length: 100, Messages: 4},
	}}))
	return file
}

// With any durability, a power loss must not leave a page without its file.
func TestPowerLossAfterRemovalOfPageFile(t *testing.T) {
	for _, durability := range []Durability{Fsync, Interval, Off} {
		testkit.Bubble(t, func(t *testing.T) {
			fsys := newFaultFS()
			d, _ := started(t, Options{FS: fsys, Durability: durability, SegmentSize: 64 << 10})
			file := addPages(t, d, 1)
			time.Sleep(2 * DefaultSyncInterval)
			_, err := d.WritePageFile(t.Context(), []byte("never used"))
			testkit.Must(t, err)
			d.Want(d.ChangePages(&engine.PageChange{Session: 1, Remove: []uint64{1, 2}}))
			synctest.Wait()
			testkit.Must(t, d.RemovePageFiles(t.Context(), []uint64{file}))
			testkit.Must(t, fsys.SyncDir(d.o.Dir))
			next, stored := started(t, Options{FS: fsys.powerLoss(func(int) int { return 0 }), SegmentSize: 64 << 10})
			if ids := next.pages.IDs(); len(stored.Pages)+len(ids) != 0 {
				t.Errorf("%s: got the pages %v and the files %v", durability, stored.Pages, ids)
			}
		})
	}
}

func TestCheckAndRepairPages(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "store")
	d, _ := started(t, Options{Dir: dir})
	damaged, missing := d.pages.path(addPages(t, d, 1)), d.pages.path(addPages(t, d, 2))
	testkit.Must(t, d.Close())
	if r, err := Check(dir); err != nil || len(r.Damage) != 0 || r.Paged != 14 || r.PageFiles != 2 {
		t.Fatalf("got %+v, %v", r, err)
	}
	raw, err := os.ReadFile(damaged)
	testkit.Must(t, err)
	raw[50] ^= 1
	testkit.Must(t, errors.Join(os.WriteFile(damaged, raw, 0o600), os.Remove(missing)))
	if _, err := loadDir(t, dir); !errors.As(err, new(*DamageError)) {
		t.Errorf("got %v from a store without one of its files", err)
	}
	if r, err := Repair(dir); err != nil || len(r.Damage) != 2 || !strings.Contains(r.Damage[1].String(), "7 queued") || r.Paged != 4 {
		t.Fatalf("got %+v, %v", r, err)
	}
	if r, err := Check(dir); err != nil || len(r.Damage) != 0 || r.Paged != 4 || r.PageFiles != 1 {
		t.Errorf("got %+v, %v after the repair", r, err)
	}
}

func TestPageFilesCountTowardTheLimit(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		d, _ := started(t, Options{FS: newFaultFS(), MaxBytes: MinMaxBytes})
		var files []uint64
		for {
			file, err := d.WritePageFile(t.Context(), make([]byte, 100<<10))
			if errors.Is(err, engine.ErrStoreFull) {
				break
			}
			files = append(files, file)
		}
		time.Sleep(time.Second)
		d.remeasure()
		synctest.Wait()
		if !errors.Is(d.Err(), engine.ErrStoreFull) || d.Stats().Bytes > MinMaxBytes {
			t.Errorf("got %v with %d bytes", d.Err(), d.Stats().Bytes)
		}
		testkit.Must(t, d.RemovePageFiles(t.Context(), files))
		synctest.Wait()
		testkit.Must(t, d.Err())
	})
}

// emptyClient has no live data, so everything that a test stages is garbage.
type emptyClient struct{ noop }

func (emptyClient) Rewrite(engine.Position) bool { return true }

func TestDiskSpaceFollowsTheData(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		d := disk(t, Options{Dir: filepath.Join(t.TempDir(), "store"), Durability: Off, SegmentSize: 8 << 20})
		_, err := d.Load()
		testkit.Must(t, err)
		d.Start(emptyClient{})
		size := func() (total int64) {
			synctest.Wait()
			entries, err := os.ReadDir(d.o.Dir)
			testkit.Must(t, err)
			for _, e := range entries {
				info, err := e.Info()
				testkit.Must(t, err)
				total += info.Size()
			}
			return total
		}
		if got := size(); got > 3*minScaledSegment {
			t.Errorf("an empty store takes %d bytes", got)
		}
		for i := range uint64(40) {
			d.Want(d.PutMessage(i+1, &engine.Message{Topic: "t", Payload: make([]byte, 512<<10)}, false))
			synctest.Wait()
		}
		if got := d.segmentSize(); got != d.o.SegmentSize {
			t.Errorf("a busy store has segments of %d bytes", got)
		}
		time.Sleep(2 * settleAfter)
		if got := size(); got > 3*minScaledSegment {
			t.Errorf("an idle store without data takes %d bytes", got)
		}
	})
}

// removalFS calls remove in place of each removal.
type removalFS struct {
	systemFS
	remove func(path string) error
}

func (f removalFS) Remove(path string) error { return f.remove(path) }

// The background check would take a listed file that has just been deleted for a damaged one.
func TestPageFileIsNotListedWhileItIsDeleted(t *testing.T) {
	var files *PageFiles
	failure := errors.New("cannot remove")
	files = newPageFiles(removalFS{remove: func(string) error {
		if ids := files.IDs(); len(ids) > 0 {
			t.Errorf("got the files %v", ids)
		}
		return failure
	}}, t.TempDir())
	testkit.Must(t, files.Write(1, []byte("page")))
	size := files.Bytes()
	if err := files.Remove(1); !errors.Is(err, failure) || len(files.IDs()) != 1 || files.Bytes() != size {
		t.Errorf("after a failed removal, got %v, the files %v and %d of %d bytes", err, files.IDs(), files.Bytes(), size)
	}
}
