package replica

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// pageData is the content of the page file with the given ID of its only page.
func pageData(id uint64) []byte { return bytes.Repeat([]byte(fmt.Sprint(id, " ")), 300) }

// addPage writes a file with one page, and stages the page.
func (q *queue) addPage() error {
	ctx, cancel := timeout(20)
	defer cancel()
	q.mu.Lock()
	q.lastPage++
	p := engine.StoredPage{ID: q.lastPage}
	q.mu.Unlock()
	data := pageData(p.ID)
	var err error
	if q.plant.earlyUse {
		cancel()
		p.File, err = q.writeUnreplicated(data)
	} else {
		p.File, err = q.WritePageFile(ctx, data)
	}
	if err != nil {
		return err
	}
	p.Length = int64(len(data))
	q.mu.Lock()
	defer q.mu.Unlock()
	q.pages = append(q.pages, p)
	q.Want(q.ChangePages(&engine.PageChange{Session: 1, Put: []engine.StoredPage{p}}))
	return nil
}

// writeUnreplicated is a WritePageFile that does not wait for the other copies.
func (j *Journal) writeUnreplicated(data []byte) (id uint64, err error) {
	s := &j.pages
	s.update(func() {
		s.newest = max(s.newest, j.Term()<<termShift) + 1
		id, s.files[s.newest] = s.newest, &pageFile{intact: true, usedAt: time.Now()}
	})
	return id, j.PageFiles().Write(id, data)
}

// readPage reads a page and compares it.
func (q *queue) readPage(p engine.StoredPage) error {
	ctx, cancel := timeout(20)
	defer cancel()
	got := make([]byte, p.Length)
	if err := q.ReadPageFile(ctx, p.File, []engine.FilePart{{Data: got}}); err != nil {
		return err
	}
	if !bytes.Equal(got, pageData(p.ID)) {
		return fmt.Errorf("%w: page %d has other content", engine.ErrPageLost, p.ID)
	}
	return nil
}

// takePage reads and removes the oldest page, and deletes its file once that is committed.
func (q *queue) takePage() error {
	p := q.pages[0]
	if err := q.readPage(p); err != nil {
		return err
	}
	q.mu.Lock()
	q.pages = q.pages[1:]
	at := q.ChangePages(&engine.PageChange{Session: 1, Remove: []uint64{p.ID}})
	q.mu.Unlock()
	ctx, cancel := timeout(20)
	defer cancel()
	for q.Want(at); q.Committed() < at && !q.plant.earlyDelete; time.Sleep(heartbeat / 10) {
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return q.RemovePageFiles(ctx, []uint64{p.File})
}

// turnPages adds and takes pages until q stops, and returns early if a page is lost.
func (q *queue) turnPages(isAlive func() bool) error {
	for ; q.Cause() == nil && isAlive(); time.Sleep(heartbeat) {
		step := q.addPage
		if len(q.pages) > 3 {
			step = q.takePage
		}
		if err := step(); errors.Is(err, engine.ErrPageLost) && q.Term() != 0 && q.Cause() == nil && isAlive() {
			return err
		}
	}
	return nil
}

// pageFiles returns the paths of the page files on a disk.
func (d *disk) pageFiles() (paths []string) {
	d.set(func(d *disk) { paths = slices.Sorted(maps.Keys(d.names)) })
	return slices.DeleteFunc(paths, func(p string) bool {
		return !strings.HasSuffix(p, ".page") || path.Dir(p) != ownDir && path.Dir(p) != copyOfHome
	})
}

func (c *cluster) addPages(q *queue, n int) {
	c.t.Helper()
	for range n {
		if err := q.addPage(); err != nil {
			c.t.Fatal(err)
		}
	}
	c.commit(q, 1, 1)
}

func (c *cluster) awaitPageFiles(n int, nodes ...string) {
	c.t.Helper()
	for _, id := range nodes {
		for start := time.Now(); len(c.disks[id].pageFiles()) != n; time.Sleep(heartbeat) {
			if time.Since(start) > 500*heartbeat {
				c.t.Fatalf("node %s has the page files %q, want %d", id, c.disks[id].pageFiles(), n)
			}
		}
	}
}

func (c *cluster) readPages(q *queue, n int) {
	c.t.Helper()
	if len(q.pages) != n {
		c.t.Fatalf("got %d pages, want %d", len(q.pages), n)
	}
	for _, p := range q.pages {
		if err := q.readPage(p); err != nil {
			c.t.Fatal(err)
		}
	}
}

func (d *disk) damage(t testing.TB, path string) {
	f, err := d.Open(path)
	if err == nil {
		_, err = f.WriteAt([]byte("damage"), 100)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestPageFilesFollowTheCopies(t *testing.T) {
	scenario(t, 4, func(t *testing.T, c *cluster) {
		c.startAll()
		q := c.run(c.lead("a"))
		c.addPages(q, 2) // while the journal is plain
		c.place(q, "a", "b", "c")
		c.addPages(q, 2)
		c.place(q, "a", "b", "d")
		if got := len(c.disks["d"].pageFiles()); got < 2 {
			t.Fatalf("the new voter has %d page files", got)
		}
		c.awaitPageFiles(4, "a", "b", "d")
		for range 4 {
			if err := q.takePage(); err != nil {
				t.Fatal(err)
			}
		}
		c.awaitPageFiles(0, "a", "b", "d")
	})
}

// A transfer to a lagging copy reports a file as damaged if it is missing while it counts as in use.
func TestPageFileIsForgottenBeforeItIsDeleted(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		q := c.replicated(3)
		c.addPages(q, 1)
		s, inUse := &q.Journal.pages, -1
		c.disks["a"].beforeRemove.Store(new(func(path string) {
			if strings.HasSuffix(path, ".page") {
				s.update(func() { inUse = max(inUse, len(s.files)) })
			}
		}))
		if err := q.takePage(); err != nil || inUse != 0 {
			t.Errorf("%d files were in use when the only one was deleted: %v", inUse, err)
		}
	})
}

func TestPageFileNeedsAQuorum(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		q := c.replicated(3)
		c.isolate("a", true)
		wantErr(t, "write", q.addPage(), ErrNoQuorum)
		c.isolate("a", false)
		c.awaitPageFiles(0, "a", "b", "c")
	})
}

func TestAdopterFetchesThePageFilesThatItLacks(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		q := c.replicated(3)
		c.stop("c")
		c.addPages(q, 3)
		c.destroy("a")
		c.start("c")
		c.readPages(c.run(c.adopt("c")), 3)
	})
}

func TestDamagedPageFilesAreReplaced(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		q := c.replicated(3)
		c.addPages(q, 2)
		c.awaitPageFiles(2, "b", "c")
		c.disks["a"].damage(t, c.disks["a"].pageFiles()[0])
		c.readPages(q, 2)

		// Nobody reads these, so only the background check can find them.
		paths := map[string]string{"a": c.disks["a"].pageFiles()[1], "b": c.disks["b"].pageFiles()[1]}
		want, _ := c.disks["a"].ReadFile(paths["a"])
		want = bytes.Clone(want)
		for id, path := range paths {
			c.disks[id].damage(t, path)
		}
		time.Sleep((verifyAfter + 2*relistAfter) * heartbeat)
		for id, path := range paths {
			if got, err := c.disks[id].ReadFile(path); !bytes.Equal(got, want) {
				t.Errorf("the file on node %s has not been replaced: %v", id, err)
			}
		}
	})
}

func TestPageFileIsFetchedAfterAnyReadError(t *testing.T) {
	for _, fault := range []error{syscall.EIO, syscall.EILSEQ, syscall.ETIMEDOUT, syscall.ENOLINK, syscall.EACCES} {
		t.Run(fault.Error(), func(t *testing.T) {
			scenario(t, 3, func(t *testing.T, c *cluster) {
				q := c.replicated(3)
				c.addPages(q, 1)
				c.awaitPageFiles(1, "b", "c")
				path := c.disks["a"].pageFiles()[0]
				c.disks["a"].set(func(d *disk) { d.names[path].readErr = fault })
				c.readPages(q, 1)
			})
		})
	}
}

func TestOnlyPageFileSurvivesTemporaryReadError(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		q := c.replicated(3)
		c.addPages(q, 1)
		c.awaitPageFiles(1, "b", "c")
		path := c.disks["a"].pageFiles()[0]
		c.disks["a"].set(func(d *disk) { d.names[path].readErr = syscall.ETIMEDOUT })
		for _, id := range []string{"b", "c"} {
			c.disks[id].damage(t, c.disks[id].pageFiles()[0])
		}
		err := q.readPage(engine.StoredPage{File: q.PageFiles().IDs()[0], Length: 1})
		if err == nil || errors.Is(err, engine.ErrPageLost) {
			t.Fatalf("got %v, want an error that does not give up the page", err)
		}
		c.awaitPageFiles(0, "b", "c")
		c.disks["a"].set(func(d *disk) { d.names[path].readErr = nil })
		time.Sleep((verifyAfter + 2*relistAfter) * heartbeat)
		c.awaitPageFiles(1, "b", "c")
		c.readPages(q, 1)
	})
}

func TestPageIsLostOnlyIfNoCopyHasIt(t *testing.T) {
	scenario(t, 3, func(t *testing.T, c *cluster) {
		q := c.replicated(3)
		c.addPages(q, 1)
		c.awaitPageFiles(1, "b", "c")
		c.stop("c")
		for _, id := range []string{"a", "b"} {
			c.disks[id].damage(t, c.disks[id].pageFiles()[0])
		}
		wantErr(t, "read while the last copy is down", q.readPage(q.pages[0]), errNoIntactCopy)
		c.disks["c"].damage(t, c.disks["c"].pageFiles()[0])
		c.start("c")
		wantErr(t, "read", q.readPage(q.pages[0]), engine.ErrPageLost)
	})
}
