// Package replica keeps copies of each node's journal on other nodes, so that a lost node can be restarted elsewhere.
//
// A journal with its engine is a home. A replicated home is one raft group on go.etcd.io/raft, whose entries are the
// journal's commit groups. The leader runs the engine; followers only store. A [Node] holds all copies of one process,
// and a [Journal] is the store that it gives to an engine for one term. This package never starts an election on its
// own: the caller decides when a home is adopted, and by whom. DESIGN.md explains the rest.
package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store"
)

// DefaultHeartbeat is the default of Options.Heartbeat.
const DefaultHeartbeat = 500 * time.Millisecond

// maxCopies limits the copies on one node.
const maxCopies = 256

var (
	// ErrNoQuorum is wrapped by a Journal's Err while too few copies can store its changes.
	ErrNoQuorum = engine.ErrNoQuorum
	// ErrDeposed means that an engine has to stop, because its term is over or the log differs from what it has loaded.
	ErrDeposed = errors.New("another copy of the journal has been elected")
	// ErrAdopted means that another node has adopted this node's home. That is final.
	ErrAdopted = errors.New("the home has been adopted by another node")
	// ErrHosted means that an engine runs on the home, or that its owner has returned.
	ErrHosted = errors.New("the home has a running host")
	// ErrNoCopy means that this node has no copy of the home.
	ErrNoCopy = errors.New("this node has no copy of the home")
	// ErrNotVoter means that this node's copy is a learner, or has been removed from its group.
	ErrNotVoter = errors.New("this node's copy of the home is not a voter")
	// ErrIncomplete means that a copy is still catching up, and cannot be replayed.
	ErrIncomplete = errors.New("this node's copy of the home is incomplete")
	// ErrContradicted means that the leader lacks entries that this copy has as committed, because a node was rolled back.
	ErrContradicted = errors.New("the leader's log lacks changes that were committed")
	// ErrRolledBack means that this copy lacks entries that it has acknowledged to the current leader.
	ErrRolledBack = errors.New("this node has lost changes that it had stored, as after a rollback to a snapshot")
	// ErrResigned means that the journal was ended by [Node.Resign].
	ErrResigned = errors.New("this node has stopped leading the journal")
	// ErrClosed means that the Node or the Journal has been closed.
	ErrClosed = errors.New("replication has been stopped")
)

// Options configure a Node.
type Options struct {
	Node  string        // this node's ID
	Dir   string        // holds the copies of other homes; on the same file system as Store.Dir
	Store store.Options // of this node's own journal; copies use them too, except for Dir and the limit
	// VotesDir records the reserved votes that this node has taken, and must last as long as its ID. If it is empty, the node takes none.
	VotesDir string

	// Dial connects to a node, which passes its end of the connection to [Node.Accept]. A failure is retried.
	Dial func(ctx context.Context, node string) (net.Conn, error)

	// Heartbeat is the unit of all timeouts; default DefaultHeartbeat. A copy that is silent for three is not counted.
	Heartbeat time.Duration
	Logger    *slog.Logger // default: nothing is logged

	// HoldLimit, if set, returns how long a Journal without a quorum reports that through Holding instead of Err. It must not block.
	HoldLimit func() time.Duration
	// RoundTrip, if set, returns the round-trip time of the network to a node, without queuing. It must not block.
	RoundTrip func(node string) time.Duration
	// MaxUnwritten, if set, lowers how many bytes a copy's disk may fall behind before the copy takes no more entries.
	MaxUnwritten int64

	// Changed, if set, is called when a role, a membership or a quorum changes. It must not block or call the Node.
	Changed func()
	// Unusable, if set, is called with a [*store.DamageError], ErrContradicted or ErrRolledBack when a copy on this node
	// turns out to need replacement. It must not block or call the Node.
	Unusable func(home string, err error)
	// Flawed, if set, is called with the result of [store.Log.Flaw] when a copy opens although its end was damaged. It must
	// not block or call the Node.
	Flawed func(home string, err error)
}

// Node holds this node's own journal and its copies of other homes.
type Node struct {
	o  Options
	fs store.FS

	opened time.Time
	added  chan struct{} // receives a value when a group has been added

	stopVerifying context.CancelFunc
	verifying     sync.WaitGroup

	// gate is held while a directory is opened, created, converted, moved or deleted. It is taken before mu.
	gate chan struct{}
	// isOwnUnknown means that the own journal could not be opened, so it may belong to any home. Guarded by gate.
	isOwnUnknown bool

	mu       sync.Mutex // guards the fields below; it is never held together with a group's lock
	groups   map[string]*group
	unopened map[string]failure // copies that could not be opened
	own      *group             // nil while the own journal is plain
	journal  *Journal           // the last result of Own
	closed   bool
}

// failure is the result of the last attempt to open a copy.
type failure struct {
	err error
	at  time.Time
}

// Open opens all copies, which then store and vote. A copy that cannot be opened is reported by Status, or by Own.
func Open(o Options) (*Node, error) {
	if o.Node == "" || o.Dir == "" || o.Store.Dir == "" || o.Dial == nil {
		return nil, errors.New("open the replicas: Node, Dir, Store.Dir and Dial are required")
	}
	if o.Heartbeat <= 0 {
		o.Heartbeat = DefaultHeartbeat
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Changed == nil {
		o.Changed = func() {}
	}
	if o.Unusable == nil {
		o.Unusable = func(string, error) {}
	}
	if o.Flawed == nil {
		o.Flawed = func(string, error) {}
	}
	n := &Node{o: o, fs: o.Store.FS, opened: time.Now(), added: make(chan struct{}, 1), gate: make(chan struct{}, 1), groups: map[string]*group{}, unopened: map[string]failure{}}
	if n.fs == nil {
		n.fs = store.SystemFS()
	}
	homes, err := n.listCopies()
	if err != nil {
		return nil, fmt.Errorf("open the replicas: %w", err)
	}
	_ = n.probeOwn() // Own tries again and reports an error
	for _, home := range homes {
		_, _ = n.openCopy(home) // it logs and records the error
	}
	ctx, stop := context.WithCancel(background)
	n.stopVerifying = stop
	n.verifying.Go(func() { n.verifyLoop(ctx) })
	return n, nil
}

// enter takes the gate. It fails once the node is closed.
func (n *Node) enter() error {
	n.gate <- struct{}{}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		n.leave()
		return ErrClosed
	}
	return nil
}

func (n *Node) leave() { <-n.gate }

func (n *Node) group(home string) *group {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.groups[home]
}

func (n *Node) allGroups() []*group {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Collect(maps.Values(n.groups))
}

// add registers and starts g.
func (n *Node) add(g *group) {
	n.mu.Lock()
	n.groups[g.home] = g
	delete(n.unopened, g.home)
	if g.own {
		n.own = g
	}
	n.mu.Unlock()
	g.start()
	select {
	case n.added <- struct{}{}:
	default:
	}
}

// remove closes g and forgets it. Its directory stays.
func (n *Node) remove(g *group) error {
	n.mu.Lock()
	delete(n.groups, g.home)
	if n.own == g {
		n.own = nil
	}
	n.mu.Unlock()
	defer n.o.Changed()
	return g.close()
}

// Own returns this node's own journal, not yet loaded. If it is replicated, the node starts to campaign for it; see
// [Journal.Lead]. Own may be called again once that journal is closed.
func (n *Node) Own() (*Journal, error) {
	if err := n.enter(); err != nil {
		return nil, err
	}
	defer n.leave()
	if n.journal != nil && !n.journal.closed.Load() {
		return nil, fmt.Errorf("open the own journal: %w", store.ErrInUse)
	}
	if g := n.own; g != nil && g.failure() != nil {
		_ = n.remove(g) // the attempt to open it again reports what is wrong
	}
	var j *Journal
	if n.own == nil {
		d, err := n.openOwn()
		if err != nil {
			return nil, err
		}
		if d != nil {
			j = newJournal(n)
			j.Disk = d
			close(j.ready)
		}
	}
	if j == nil {
		var err error
		if j, err = n.own.newJournal(false); err != nil {
			return nil, fmt.Errorf("open the own journal: %w", err)
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.journal = j
	return j, nil
}

// Disown turns the node's own journal into an ordinary copy, so that Own returns an empty, plain journal. It is for a
// home that has been adopted. A journal that is not replicated stays as it is, and a damaged or contradicted one is set aside.
func (n *Node) Disown() error {
	if err := n.enter(); err != nil {
		return err
	}
	defer n.leave()
	if n.journal != nil && !n.journal.closed.Load() || n.own != nil && n.own.inUse() {
		return fmt.Errorf("disown the journal: %w", store.ErrInUse)
	}
	if n.own == nil {
		d, err := n.openOwn()
		if damage, ok := errors.AsType[*store.DamageError](err); ok && damage.Replicated {
			return n.setAside(n.o.Store.Dir, ownName)
		}
		if err != nil {
			return err
		}
		if d != nil {
			// A replicated journal looks like a plain one if none of its headers and records is left.
			if _, err := d.Load(); isDamage(err) {
				_ = d.Close() // it can only repeat the error
				return n.setAside(n.o.Store.Dir, ownName)
			}
			return d.Close()
		}
	}
	g, home := n.own, n.own.home
	if err := n.remove(g); err != nil {
		n.o.Logger.Warn("cannot write the end of a copy", "home", home, "err", err)
	}
	if g.isContradicted() {
		return n.keepIfContradicted(g)
	}
	if err := n.move(n.o.Store.Dir, n.copyDir(home)); err != nil {
		return fmt.Errorf("disown the journal: %w", err)
	}
	_, _ = n.openCopy(home) // it logs and records the error
	return nil
}

// Adopt makes this node the host of a home whose host is lost, and returns its journal, not yet loaded. Any voter can
// adopt: if another copy has a longer log, that copy is elected first and hands over.
//
// After an error from ctx, the home may have been marked as adopted all the same. Call Adopt again, here or elsewhere.
func (n *Node) Adopt(ctx context.Context, home string) (*Journal, error) {
	g := n.group(home)
	if g == nil {
		return nil, fmt.Errorf("adopt %s: %w", home, ErrNoCopy)
	}
	j, err := g.newJournal(true)
	if err == nil {
		if err = j.Lead(ctx); err != nil {
			_ = j.Close() // nothing was staged
		}
	}
	if err != nil {
		return nil, fmt.Errorf("adopt %s: %w", home, err)
	}
	return j, nil
}

// Resign ends all replicated journals on this node with ErrResigned, so that other nodes can adopt their homes. It does
// not need the disk.
func (n *Node) Resign() {
	for _, g := range n.allGroups() {
		_ = g.do(func() { // a group that has stopped has ended its journal
			if g.journal != nil {
				g.journal.end(ErrResigned)
			}
		})
	}
}

// DisconnectAllBut closes the connections to all but the given nodes, for the copies on which this node runs no engine. If the caller
// also refuses new ones, no other node can lead those copies. A removed node keeps its other connections, so that it can vote
// for its removal from those groups.
func (n *Node) DisconnectAllBut(nodes []string) {
	for _, g := range n.allGroups() {
		g.mu.Lock()
		for _, p := range g.peers {
			for p.link() != nil && g.host() == nil && !slices.Contains(nodes, p.node) {
				g.removeLink(p.link())
			}
		}
		g.mu.Unlock()
	}
}

// Drop deletes this node's copy of a home, if it has one. It is for a home that has been retired, and for a node that is
// no longer a member of the group. For a voter it has the same effect as losing the disk.
func (n *Node) Drop(home string) error {
	if err := n.enter(); err != nil {
		return err
	}
	defer n.leave()
	if checkHome(home) != nil {
		return nil // there can be no such copy
	}
	if g := n.group(home); g != nil {
		if g.own || g.inUse() {
			return fmt.Errorf("drop %s: %w", home, store.ErrInUse)
		}
		_ = n.remove(g) // what it could not write is being deleted anyway
		if err := n.keepIfContradicted(g); err != nil {
			return fmt.Errorf("drop %s: %w", home, err)
		}
	}
	n.mu.Lock()
	delete(n.unopened, home)
	n.mu.Unlock()
	if err := errors.Join(n.deleteDir(n.copyDir(home)), n.deleteDir(n.damagedDir(escape(home)))); err != nil {
		return fmt.Errorf("drop %s: %w", home, err)
	}
	return nil
}

// Force makes this node's copy the only voter of its group, and commits all of its entries. It is the last resort when a
// quorum is lost for good: changes that only other copies had are lost. Those copies can no longer join the group, and
// are replaced if their nodes are named in SetCopies again. No Journal of the home may be open.
func (n *Node) Force(home string) error {
	if err := n.enter(); err != nil {
		return err
	}
	defer n.leave()
	g := n.group(home)
	if g == nil {
		return fmt.Errorf("force %s: %w", home, ErrNoCopy)
	}
	if err := g.force(); err != nil {
		return fmt.Errorf("force %s: %w", home, err)
	}
	err := n.remove(g)
	if oerr := n.openGroup(g.own, home); err != nil || oerr != nil {
		return fmt.Errorf("force %s: %w", home, errors.Join(err, oerr))
	}
	n.o.Logger.Warn("journal forced down to one copy; changes may have been lost", "home", home)
	return nil
}

// ClientIDs returns the client IDs of the sessions in this node's copy of a home, without loading the copy.
func (n *Node) ClientIDs(ctx context.Context, home string) ([]string, error) {
	g := n.group(home)
	if g == nil {
		return nil, ErrNoCopy
	}
	if !g.status().Complete {
		return nil, ErrIncomplete
	}
	return g.log.ClientIDs(ctx)
}

// Status describes the copies on this node, sorted by home. It does no I/O.
func (n *Node) Status() []Status {
	n.mu.Lock()
	groups := slices.Collect(maps.Values(n.groups))
	var list []Status
	for home, f := range n.unopened {
		list = append(list, Status{Home: home, Role: Learner, Err: f.err})
	}
	n.mu.Unlock()
	for _, g := range groups {
		list = append(list, g.status())
	}
	slices.SortFunc(list, func(a, b Status) int { return cmp.Compare(a.Home, b.Home) })
	return list
}

// Close closes all copies and their connections. The journals should be closed first, so that their last changes are
// committed.
func (n *Node) Close() error {
	if n.enter() != nil {
		return nil
	}
	n.mu.Lock()
	n.closed = true
	groups, journal := slices.Collect(maps.Values(n.groups)), n.journal
	n.mu.Unlock()
	n.leave()
	n.stopVerifying()
	n.verifying.Wait()
	var err error
	if journal != nil && !journal.closed.Load() {
		err = journal.Close()
	}
	for _, g := range groups {
		err = errors.Join(err, n.remove(g))
	}
	return err
}
