package replica

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store"
)

// Page files do not pass through the raft log, where they would delay commits. The leader copies them on connections of
// their own (pages_transfer.go), and keeps this invariant:
//
//	A file that a record of the log refers to is on a quorum of the voters.
//
// The engine gets a file's number only when that holds, and the voters change only if it will still hold. Any later leader
// can therefore reach a copy that has the file, although it need not have the file itself. See "Page files" in DESIGN.md.

// termShift places the term in the number of a file. Two leaders thus never use the same number, and a deposed one can tell
// the files of its successor from its own garbage.
const termShift = 32

var errNoIntactCopy = errors.New("no copy that has the file intact is reachable")

// pageSet is what a Journal knows about its page files.
type pageSet struct {
	mu      sync.Mutex // guards the fields below; it is taken after the group's lock
	loaded  bool
	files   map[uint64]*pageFile
	newest  uint64               // the highest number that this journal has assigned
	copies  map[uint64]*pageCopy // of the other members, by raft ID
	changed chan struct{}        // closed and replaced after each change
}

// pageFile is a file that is in use, or is being written.
type pageFile struct {
	intact bool      // this node has it, as far as it knows
	usedAt time.Time // when the engine got it; zero before that
}

// pageCopy is the leader's view of another member's files.
type pageCopy struct {
	has    map[uint64]bool // nil until the member has listed them
	listed time.Time
}

// update makes a change, and wakes whoever waits for one.
func (s *pageSet) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// watch returns a channel that is closed by the next update. s.mu is held.
func (s *pageSet) watch() <-chan struct{} {
	if s.changed == nil {
		s.changed = make(chan struct{})
	}
	return s.changed
}

// holds reports whether the member id has a file. self is this node's ID. s.mu is held.
func (s *pageSet) holds(id, self, file uint64) bool {
	if id == self {
		return s.files[file].intact
	}
	return s.copies[id] != nil && s.copies[id].has[file]
}

// loadPages starts from the pages that the engine has loaded.
func (j *Journal) loadPages(pages []engine.StoredPage) {
	local, s := j.PageFiles().IDs(), &j.pages
	s.update(func() {
		s.loaded, s.files, s.copies = true, map[uint64]*pageFile{}, map[uint64]*pageCopy{}
		for i := range pages {
			if id := pages[i].File; id != 0 && s.files[id] == nil {
				_, intact := slices.BinarySearch(local, id)
				s.files[id] = &pageFile{intact: intact, usedAt: time.Unix(1, 0)}
			}
		}
		if j.group.Load() == nil {
			s.newest = j.PageFiles().NextID(0)
		}
	})
	if g := j.group.Load(); g != nil {
		_ = g.do(func() { j.pagesLoaded = true }) // a group that has stopped copies nothing
	} else {
		j.pagesLoaded = true
	}
}

// WritePageFile implements [engine.PageStore]. It returns when a quorum has the file.
func (j *Journal) WritePageFile(ctx context.Context, data []byte) (id uint64, err error) {
	select {
	case <-j.ready:
	default:
		return 0, errNotElected
	}
	s, f := &j.pages, &pageFile{}
	s.update(func() {
		s.newest = max(s.newest, j.Term()<<termShift) + 1
		id, s.files[s.newest] = s.newest, f
	})
	if err = j.PageFiles().Write(id, data); err == nil {
		s.update(func() { f.intact = true })
		err = j.awaitPages(ctx, transferTimeout, func(g *group) (bool, error) {
			// A change of the voters that is under way has not taken this file into account.
			if g != nil && (g.lastChange > g.applied || !g.config().hasQuorum(func(voter uint64) bool { return s.holds(voter, g.Copy, id) })) {
				return false, fmt.Errorf("%w: too few of its copies have stored a page file; check the disks of their nodes", ErrNoQuorum)
			}
			f.usedAt = time.Now()
			return true, nil
		})
	}
	if err != nil {
		s.forget(id)
		return 0, errors.Join(err, j.PageFiles().Remove(id))
	}
	return id, nil
}

// awaitPages calls check after each change until it is done, for at most the given number of heartbeats, and returns its
// last error. check is called with the locks of the page set and the group, which is nil for a plain journal.
func (j *Journal) awaitPages(ctx context.Context, heartbeats int, check func(*group) (done bool, err error)) error {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(heartbeats)*j.n.o.Heartbeat)
	defer cancel()
	for {
		g := j.group.Load()
		if g != nil {
			g.mu.Lock()
		}
		j.pages.mu.Lock()
		done, err := check(g)
		changed := j.pages.watch()
		j.pages.mu.Unlock()
		if g != nil {
			g.mu.Unlock()
		}
		if done {
			return err
		}
		select {
		case <-changed:
		case <-time.After(j.n.o.Heartbeat / ticksPerHeartbeat): // the members may have changed
		case <-j.done:
			return j.Err()
		case <-ctx.Done():
			return err
		}
	}
}

// ReadPageFile implements [engine.PageStore]. A file that cannot be read here is fetched from another copy.
func (j *Journal) ReadPageFile(ctx context.Context, id uint64, parts []engine.FilePart) error {
	failure := j.PageFiles().Read(id, parts)
	// Fetching a file discards nothing, so it needs no proof of damage.
	if failure == nil || j.group.Load() == nil {
		return failure
	}
	s := &j.pages
	j.notePageDamage(id, failure)
	if err := j.awaitPages(ctx, stallAfter, func(g *group) (bool, error) {
		switch f := s.files[id]; {
		case f == nil:
			return true, failure
		case f.intact:
			return true, nil
		case g.host() != j:
			return false, errNotElected
		}
		for member := range g.config().Nodes {
			if c := s.copies[member]; member != g.Copy && (c == nil || c.has == nil || c.has[id]) {
				return false, fmt.Errorf("read page file %016x: %w", id, errNoIntactCopy)
			}
		}
		return true, failure
	}); err != nil {
		return err
	}
	if err := j.PageFiles().Read(id, parts); err != nil { // the other copies still have it, so it is not lost
		return errors.New(err.Error())
	}
	return nil
}

// notePageDamage has a file of this node replaced.
func (j *Journal) notePageDamage(id uint64, err error) {
	s := &j.pages
	s.update(func() {
		if f := s.files[id]; f != nil && f.intact {
			f.intact = false
			j.n.o.Logger.Error("page file is damaged: fetching it from another copy", "home", j.Home(), "err", err)
		}
	})
}

// RemovePageFiles implements [engine.PageStore]. The other copies delete theirs in the background, once the files are forgotten.
// That has to follow the sync of the journal, and to precede the deletion, which a transfer would otherwise take for damage.
func (j *Journal) RemovePageFiles(ctx context.Context, ids []uint64) error {
	if err := j.Disk.RemovePageFiles(ctx, nil); err != nil { // only syncs
		return err
	}
	j.pages.forget(ids...)
	return j.Disk.RemovePageFiles(ctx, ids)
}

func (s *pageSet) forget(ids ...uint64) {
	s.update(func() {
		for _, id := range ids {
			delete(s.files, id)
		}
	})
}

// isGarbage reports whether no leader will ever need a file. That holds for one that the leader of this term does not use,
// unless a later leader has written it. s.mu is held.
func (s *pageSet) isGarbage(id, term uint64) bool { return s.files[id] == nil && id>>termShift <= term }

// hasPages reports whether the member id has the files that have been in use for a while. A file that nobody can supply
// does not count.
func (g *group) hasPages(id uint64) bool {
	return g.checkPages(func(s *pageSet, file uint64) bool {
		return s.holds(id, g.Copy, file) || g.within(s.files[file].usedAt, idleAfter)
	})
}

// keepsPages reports whether each file in use is on a quorum of the given voters.
func (g *group) keepsPages(voters []uint64) bool {
	return g.checkPages(func(s *pageSet, file uint64) bool {
		return isMajority(voters, func(id uint64) bool { return s.holds(id, g.Copy, file) })
	})
}

// checkPages reports whether ok holds for all files in use that an active member may have.
func (g *group) checkPages(ok func(s *pageSet, file uint64) bool) bool {
	j := g.host()
	if j == nil {
		return true
	}
	s := &j.pages
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.loaded { // the files in use are not known yet
		return false
	}
	for file, f := range s.files {
		if f.usedAt.IsZero() || ok(s, file) {
			continue
		}
		for id := range g.config().Nodes {
			if c := s.copies[id]; s.holds(id, g.Copy, file) || id != g.Copy && g.active(id) && (c == nil || c.has == nil) {
				return false
			}
		}
	}
	return true
}

// followMembers starts to copy page files to the members that have joined.
func (j *Journal) followMembers() {
	g, s := j.group.Load(), &j.pages
	index := g.history[len(g.history)-1].index
	if !j.pagesLoaded || j.pagesFor == index+1 {
		return
	}
	term := j.Term()
	if j.pagesFor == 0 {
		g.tasks.Go(func() { j.deleteGarbage(term) })
	}
	j.pagesFor = index + 1
	s.update(func() {
		maps.DeleteFunc(s.copies, func(id uint64, _ *pageCopy) bool { return !g.config().isMember(id) })
		for id, node := range g.config().Nodes {
			if id != g.Copy && s.copies[id] == nil {
				t := &transfer{j: j, g: g, term: term, node: node, id: id, copy: &pageCopy{}}
				s.copies[id] = t.copy
				g.tasks.Go(t.run)
			}
		}
	})
}

// deleteGarbage deletes the files of this node that earlier terms have left behind.
func (j *Journal) deleteGarbage(term uint64) {
	for _, id := range j.PageFiles().IDs() {
		j.pages.mu.Lock()
		garbage := j.pages.isGarbage(id, term)
		j.pages.mu.Unlock()
		if !garbage {
			continue
		}
		if err := j.PageFiles().Remove(id); err != nil {
			j.n.o.Logger.Warn("cannot delete an obsolete page file", "home", j.Home(), "err", err)
		}
	}
}

// verifiedFiles is how many page files of a copy one round verifies. A long queue must not delay the next round for the log.
const verifiedFiles = 8

// verifyPages checks the next few page files, and has those replaced that are damaged. Only verifyLoop calls it.
func (g *group) verifyPages(pace func(bytes int) error) error {
	files := g.log.PageFiles()
	ids := files.IDs()
	next, _ := slices.BinarySearch(ids, g.verifiedPage+1)
	ids = append(ids[next:], ids[:next]...)
	for _, id := range ids[:min(len(ids), verifiedFiles)] {
		g.verifiedPage = id
		err := files.Verify(id, pace)
		switch {
		case err == nil:
			g.notePageIntact(id)
		case !store.IsUnreadable(err):
			return err
		case slices.Contains(files.IDs(), id): // otherwise it has been deleted meanwhile
			g.discardDamagedPage(id, err)
		}
	}
	return nil
}

// notePageIntact lets a leader supply a file again after a temporary read error. No other copy may have been able to replace it.
func (g *group) notePageIntact(id uint64) {
	var j *Journal
	if g.do(func() { j = g.journal }) != nil || j == nil {
		return
	}
	j.pages.update(func() {
		if f := j.pages.files[id]; f != nil {
			f.intact = true
		}
	})
}

// discardDamagedPage has a page file replaced. A leader keeps the file until then, because the other pages in it are intact.
func (g *group) discardDamagedPage(id uint64, damage error) {
	var j *Journal
	if g.do(func() { j = g.journal }) != nil { // the files of a group that has stopped may have been moved
		return
	}
	if j != nil {
		j.notePageDamage(id, damage)
		return
	}
	g.logger.Error("page file is damaged: deleting it, so that the leader sends it again", "err", damage)
	if err := g.log.PageFiles().Remove(id); err != nil {
		g.logger.Warn("cannot delete a damaged page file", "err", err)
	}
}

var _ engine.PageStore = (*Journal)(nil)
