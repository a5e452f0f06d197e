package backup

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/internal/bytesize"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// This file refuses a restore that cannot fit.

// room is the space that a node has for restored data once its present data is deleted, in bytes. A limit of 0 is no limit.
type room struct {
	Store       int64 `json:",omitempty"`
	Disk        int64 `json:",omitempty"` // for its store and its copies of other stores together
	Memory      int64 `json:",omitempty"`
	QueueMemory int64 `json:",omitempty"`
	SegmentSize int64 `json:",omitempty"`
}

func (j *job) measureRoom() room {
	o, backlog := &j.s.o, j.e.Backlog()
	r := room{Store: backlog.Capacity(), Memory: o.MemoryRoom(), QueueMemory: backlog.Stats().Memory, SegmentSize: backlog.SegmentSize()}
	if files, ok := store.SystemFS().(store.SpaceFS); ok {
		if free, size, err := files.Space(o.Dir); err == nil && size > 0 {
			st, _ := j.e.StoreStats() // the statistics are valid even if the store is failing
			r.Disk = max(free+st.Bytes+o.CopiesBytes(), 1)
		}
	}
	return r
}

// storeReaction is how long a store may take to notice that the uploaded file has taken disk space.
const storeReaction = 2 * time.Second

// checkRoom returns an error that says how much space is missing, if a node cannot hold its part of the verified file.
func (r *restore) checkRoom(ctx context.Context, file *spool) error {
	c := r.c
	replies, err := c.all(ctx, request{Step: stepRoom})
	if err != nil {
		return err
	}
	estimates := make([]engine.RestoreEstimate, len(replies))
	for i := range estimates {
		estimates[i] = engine.RestoreEstimate{QueueMemory: replies[i].Room.QueueMemory, SegmentSize: replies[i].Room.SegmentSize, Now: time.Now()}
	}
	_, err = r.distribute(file.reader(), func(i int, x *engine.BackupItem) error {
		estimates[i].Add(x)
		return ctx.Err()
	})
	if err != nil {
		return err
	}
	needs, tight := make([]engine.Footprint, len(estimates)), false
	for i := range estimates {
		needs[i] = estimates[i].Total()
		limit := replies[i].Room.Store
		tight = tight || needs[i].Store <= limit && needs[i].Store+file.size > limit
	}
	if tight && periodic.Sleep(ctx, storeReaction) {
		if replies, err = c.all(ctx, request{Step: stepRoom}); err != nil {
			return err
		}
	}
	var problems []string
	for i, h := range c.homes {
		problems = append(problems, shortages(h.node, needs[i], r.copiedTo(h, needs), replies[i].Room)...)
	}
	if len(problems) > 0 {
		return fmt.Errorf("the backup does not fit: %s", strings.Join(problems, "; "))
	}
	return nil
}

// copiedTo returns the bytes that the node of h has to store for other homes.
func (r *restore) copiedTo(h home, needs []engine.Footprint) (bytes int64) {
	members, view := r.c.s.o.Cluster.Members(), r.c.s.o.Cluster.Store.View()
	for i, other := range r.c.homes {
		row, _ := view.Home(other.id)
		for _, k := range row.Copies {
			if other != h && members[k.Node] == h.node {
				bytes += needs[i].Store
			}
		}
	}
	return bytes
}

// shortages describes what a node lacks.
func shortages(node string, need engine.Footprint, copies int64, has room) (problems []string) {
	check := func(what string, need, has int64, advice string) {
		if has > 0 && need > has {
			problems = append(problems, fmt.Sprintf("node %s needs about %s %s and has room for %d MB, so %s is missing (%s)",
				node, bytesize.Format(need), what, has>>20, bytesize.Format(need-has), advice))
		}
	}
	check("in its store", need.Store, has.Store, "raise store.max_bytes, or free disk space")
	if copies > 0 {
		check("on its disk, with the copies of other nodes' stores,", need.Store+copies, has.Disk, "free disk space")
	}
	check("of memory", need.Memory, has.Memory, "raise node.memory_limit, or the limit of its container")
	return problems
}

// spool stores the uploaded file. After a failed write it only counts, so that the error can say how much space is missing.
type spool struct {
	file interface {
		io.Writer
		io.ReaderAt
	}
	size, stored int64
	failure      error
}

func (s *spool) Write(p []byte) (int, error) {
	if s.size += int64(len(p)); s.failure == nil {
		var n int
		n, s.failure = s.file.Write(p)
		s.stored += int64(n)
	}
	return len(p), nil
}

func (s *spool) err() error {
	if s.failure == nil {
		return nil
	}
	return fmt.Errorf("cannot store the last %s of the uploaded file in the data directory: %w", bytesize.Format(s.size-s.stored), s.failure)
}

func (s *spool) reader() *store.ArchiveReader {
	return store.NewArchiveReader(io.NewSectionReader(s.file, 0, s.size))
}
