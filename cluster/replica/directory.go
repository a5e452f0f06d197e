package replica

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"path/filepath"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/store"
)

// The names in Options.Dir. The functions of this file are called with the node's gate held, or before Open returns.
const (
	copySuffix    = ".copy"
	damagedSuffix = ".damaged"
	keptSuffix    = ".contradicted" // only the operator deletes such a copy
	deletedSuffix = ".deleted"      // a directory is renamed first, so that a crash does not leave half of a copy
	lockSuffix    = ".lock"
	ownName       = "@own" // stands for the home in the name of a damaged own journal; no home escapes to it

	maxNameLength = 200
)

// errEmpty means that a crash interrupted the creation of a copy.
var errEmpty = errors.New("the copy is empty")

func escape(home string) string { return url.QueryEscape(home) }

func checkHome(home string) error {
	if home == "" || len(escape(home)) > maxNameLength {
		return fmt.Errorf("invalid home ID %q", home)
	}
	return nil
}

func (n *Node) copyDir(home string) string    { return filepath.Join(n.o.Dir, escape(home)+copySuffix) }
func (n *Node) damagedDir(name string) string { return filepath.Join(n.o.Dir, name+damagedSuffix) }

// CopyDirs returns the directories of the copies in the Options.Dir of a stopped node.
func CopyDirs(dir string) (dirs []string, err error) {
	names, err := store.SystemFS().List(dir)
	for _, name := range names {
		if strings.HasSuffix(name, copySuffix) {
			dirs = append(dirs, filepath.Join(dir, name))
		}
	}
	return dirs, ignoreMissing(err)
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// randomID returns an identifier for a group or a copy. It avoids the values that raft reserves.
func randomID() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // it never fails
	return binary.LittleEndian.Uint64(b[:])>>1 | 1
}

// listCopies returns the homes that have a directory, and finishes interrupted deletions.
func (n *Node) listCopies() (homes []string, err error) {
	names, err := n.fs.List(n.o.Dir)
	if err != nil {
		return nil, ignoreMissing(err)
	}
	for _, name := range names {
		if strings.HasSuffix(name, deletedSuffix) {
			if err := n.removeDir(filepath.Join(n.o.Dir, name)); err != nil {
				n.o.Logger.Warn("cannot delete an obsolete copy", "dir", filepath.Join(n.o.Dir, name), "err", err)
			}
		}
		if name, ok := strings.CutSuffix(name, copySuffix); ok {
			if home, err := url.QueryUnescape(name); err == nil && escape(home) == name {
				homes = append(homes, home)
			}
		}
	}
	return homes, nil
}

// storeOptions returns the options of the own journal, or of the copy of home.
func (n *Node) storeOptions(own bool, home string) store.Options {
	o := n.o.Store
	if own {
		return o
	}
	// The owner enforces the limit. A guest that did so could not hand over the sessions of a full store.
	if o.MaxBytes > 0 {
		o.SegmentSize = min(cmp.Or(o.SegmentSize, store.DefaultSegmentSize), o.MaxBytes/8)
	}
	o.Dir, o.MaxBytes, o.CurrentMaxBytes = n.copyDir(home), 0, nil
	return o
}

// openOwn opens the own journal. It returns a plain one, or else starts its group and returns nil.
func (n *Node) openOwn() (_ *store.Disk, err error) {
	defer func() { n.isOwnUnknown = err != nil && !isDamage(err) }()
	d, err := store.Open(n.o.Store)
	if err != nil {
		return nil, err
	}
	// If the headers cannot be read, loading the journal reports that in detail.
	if replicated, err := d.HoldsLog(); err != nil || !replicated {
		return d, nil
	}
	if err := d.Close(); err != nil {
		return nil, err
	}
	return nil, n.openGroup(true, "")
}

// probeOwn starts the group of the own journal, if it has one.
func (n *Node) probeOwn() error {
	d, err := n.openOwn()
	if d != nil {
		_ = d.Close() // nothing was loaded
	}
	return err
}

// openGroup opens and starts the own journal's group, or the group of the copy of home.
func (n *Node) openGroup(own bool, home string) error {
	log, controls, err := store.OpenLog(n.storeOptions(own, home))
	if err != nil {
		return err
	}
	g, err := newGroup(n, own, log, controls)
	if err == nil && (!own && g.home != home || n.group(g.home) != nil) {
		err = fmt.Errorf("%s holds a second copy of home %s", n.storeOptions(own, home).Dir, g.home)
	}
	if err == nil && !own {
		err = n.recordVote(g.identity)
	}
	if err != nil {
		return errors.Join(err, log.Close())
	}
	if flaw := log.Flaw(); flaw != nil {
		n.o.Flawed(g.home, flaw)
	}
	n.add(g)
	return nil
}

// openCopy opens the existing copy of home. It returns nil, and no error, if the copy turns out to be empty.
func (n *Node) openCopy(home string) (*group, error) {
	err := n.openGroup(false, home)
	if errors.Is(err, errEmpty) {
		err = n.deleteDir(n.copyDir(home))
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if err == nil {
		delete(n.unopened, home)
		return n.groups[home], nil
	}
	if earlier, known := n.unopened[home]; !known || isDamage(err) != isDamage(earlier.err) {
		n.o.Logger.Error("cannot open the copy of a journal", "home", home, "err", describe(err))
		if isDamage(err) {
			n.o.Unusable(home, err)
		}
	}
	n.unopened[home] = failure{err, time.Now()}
	return nil, err
}

// OpenErrors returns, by home, why copies cannot be opened although they are not damaged. Such a copy is tried again, but never replaced.
func (n *Node) OpenErrors() map[string]error {
	n.mu.Lock()
	defer n.mu.Unlock()
	errs := map[string]error{}
	for home, f := range n.unopened {
		if !isDamage(f.err) {
			errs[home] = f.err
		}
	}
	return errs
}

// createCopy creates an empty copy. Its raft ID must never have been used.
func (n *Node) createCopy(id identity) (*group, error) {
	n.mu.Lock()
	count := len(n.groups) + len(n.unopened)
	n.mu.Unlock()
	if count >= maxCopies {
		return nil, fmt.Errorf("this node has reached its limit of %d copies", maxCopies)
	}
	if err := n.makeDir(); err != nil {
		return nil, err
	}
	log, _, err := store.OpenLog(n.storeOptions(false, id.Home))
	if isDamage(err) { // an earlier copy could not be moved or deleted; once it is recorded, the next request sets it aside
		return n.openCopy(id.Home)
	}
	if err != nil {
		return nil, err
	}
	if log.State().Meta == nil { // otherwise an earlier attempt got further than it knew
		log.SetState(store.LogState{Meta: encode(meta{identity: id})})
	}
	if err := log.Close(); err != nil {
		return nil, err
	}
	n.o.Logger.Info("copy of a journal created", "home", id.Home)
	return n.openCopy(id.Home)
}

// copyFor returns the group that h asks for, or nil if this node has no copy. At the request of a leader it creates the
// copy, in place of one that is damaged or that has been cut off by Force.
func (n *Node) copyFor(h hello) (*group, error) {
	usable := func(g *group) bool {
		return g != nil && g.failure() == nil && (!h.Create || g.Group != h.Group || g.Generation >= h.Generation)
	}
	if g := n.group(h.Home); usable(g) {
		return g, nil
	}
	if err := n.enter(); err != nil {
		return nil, err
	}
	defer n.leave()
	if h.Create && n.isOwnUnknown { // a second copy of the own home would collide with the journal
		if err := n.probeOwn(); n.isOwnUnknown {
			return nil, fmt.Errorf("open the own journal: %w", err)
		}
	}
	n.mu.Lock()
	g, f := n.groups[h.Home], n.unopened[h.Home]
	n.mu.Unlock()
	err := f.err
	if err != nil && !isDamage(err) && time.Since(f.at) > reopenAfter*n.o.Heartbeat {
		g, err = n.openCopy(h.Home)
	}
	switch {
	case usable(g):
		return g, nil
	case g != nil && (g.own || !h.Create || g.inUse() || errors.Is(g.failure(), store.ErrNewer)):
		return g, g.failure()
	case err != nil && (!h.Create || !isDamage(err)):
		return nil, err
	case !h.Create:
		return nil, nil
	}
	if g != nil {
		_ = n.remove(g) // it is being replaced
		if err := n.keepIfContradicted(g); err != nil {
			return nil, err
		}
	}
	if (g != nil && !g.isContradicted()) || err != nil {
		if err := n.setAside(n.copyDir(h.Home), escape(h.Home)); err != nil {
			return nil, err
		}
	}
	id := h.identity
	id.Copy = randomID()
	return n.createCopy(id)
}

func isDamage(err error) bool {
	_, ok := errors.AsType[*store.DamageError](err)
	return ok
}

// setAside moves an unusable copy out of the way. It is kept for the operator until Drop, or until the next one.
func (n *Node) setAside(dir, name string) error {
	to := n.damagedDir(name)
	if err := n.deleteDir(to); err != nil {
		return err
	}
	n.o.Logger.Warn("setting aside an unusable copy of a journal", "dir", dir, "to", to)
	return ignoreMissing(n.move(dir, to))
}

// keepIfContradicted moves the files of the closed group g to a directory of their own, if they have committed entries that the home has lost.
func (n *Node) keepIfContradicted(g *group) error {
	if !g.isContradicted() {
		return nil
	}
	to := filepath.Join(n.o.Dir, fmt.Sprintf("%s.%x%s", escape(g.home), randomID(), keptSuffix))
	n.o.Logger.Error("keeping a copy with committed changes that its home has lost", "home", g.home, "dir", to)
	return n.move(n.storeOptions(g.own, g.home).Dir, to)
}

func (n *Node) makeDir() error {
	if err := n.fs.MkdirAll(n.o.Dir); err != nil {
		return err
	}
	return n.fs.SyncDir(filepath.Dir(n.o.Dir))
}

// move renames a directory into Options.Dir, durably.
func (n *Node) move(from, to string) error {
	if err := n.makeDir(); err != nil {
		return err
	}
	if err := n.fs.Rename(from, to); err != nil {
		return err
	}
	return errors.Join(n.fs.SyncDir(n.o.Dir), n.fs.SyncDir(filepath.Dir(from)))
}

// deleteDir deletes a directory in Options.Dir with its lock file, if it exists.
func (n *Node) deleteDir(dir string) error {
	if _, err := n.fs.List(dir); err != nil {
		return ignoreMissing(err)
	}
	if err := n.removeDir(dir + deletedSuffix); err != nil {
		return err
	}
	if err := n.move(dir, dir+deletedSuffix); err != nil {
		return err
	}
	return errors.Join(ignoreMissing(n.fs.Remove(dir+lockSuffix)), n.removeDir(dir+deletedSuffix))
}

func (n *Node) removeDir(dir string) error {
	names, err := n.fs.List(dir)
	if err != nil {
		return ignoreMissing(err)
	}
	for _, name := range names {
		if err := n.fs.Remove(filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return n.fs.Remove(dir)
}
