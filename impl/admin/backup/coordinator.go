package backup

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

const (
	retryInterval = 200 * time.Millisecond
	renewInterval = lease / 5
	// callTimeout limits one step. It is below the timeout of the node API.
	callTimeout = 80 * time.Second
	// shortTimeout limits the steps that do no work.
	shortTimeout = 5 * time.Second
	// maxStepWait limits how long one step waits for other nodes.
	maxStepWait = time.Minute
)

// coordinator runs the steps of one backup or restore on the homes that take part in it.
type coordinator struct {
	s       *Service
	id      string
	homes   []home // sorted by name
	missing []missingHome
	spare   string // the home that is left out, or ""; see findSpare
	stop    func() // ends the renewals
}

// home is an engine that takes part.
type home struct {
	id    string
	node  string // the name of the node that runs it
	name  string // the name of its owner, which is another node for a guest
	guest bool
	term  uint64 // of a guest

	isTiebreaker bool // it gets only the retained messages of a restore
}

// missingHome is a home that does not take part.
type missingHome struct {
	node      string // the name of its owner
	adoptable bool   // another node will serve it
}

// servedHomes returns the members' own homes and the guests, according to the metadata.
func (s *Service) servedHomes() (homes []home) {
	members, view := s.o.Cluster.Members(), s.o.Cluster.Store.View()
	for id, name := range members {
		if own := view.HomeOf(id); own != "" {
			record, _ := s.o.Cluster.Store.MemberRecord(id)
			homes = append(homes, home{id: own, node: name, name: name, isTiebreaker: record.Tiebreaker})
		}
	}
	for _, row := range view.Homes() {
		if host := members[view.HostOf(row.ID)]; row.Adopted && host != "" {
			homes = append(homes, home{id: row.ID, node: host, name: cmp.Or(members[row.Owner], row.Owner), guest: true, term: row.Term})
		}
	}
	slices.SortFunc(homes, func(a, b home) int { return cmp.Or(strings.Compare(a.name, b.name), strings.Compare(a.id, b.id)) })
	return homes
}

// findSpare returns the home of a tiebreaker that has neither sessions nor a guest, or "". The servers have all of its data, so a backup
// does not depend on the links to it.
func (s *Service) findSpare() string {
	view, homes := s.o.Cluster.Store.View(), s.servedHomes()
	isItsGuest := func(h home) bool { return h.guest && view.TiebreakerHosts(h.id) }
	if len(homes) < 2 || slices.ContainsFunc(homes, isItsGuest) {
		return ""
	}
	return view.HomeLiveness().Tiebreaker
}

// begin starts a job on every home that responds, except for spare. The caller must end them.
func (s *Service) begin(ctx context.Context, id, spare string) (*coordinator, error) {
	c := &coordinator{s: s, id: id, spare: spare, stop: func() {}}
	homes := slices.DeleteFunc(s.servedHomes(), func(h home) bool { return h.id == spare })
	_, errs := c.callEach(ctx, homes, request{Step: stepBegin}, shortTimeout)
	busy := false
	for i, err := range errs {
		busy = busy || admin.KindOf(err) == admin.Conflict
		if err == nil {
			c.homes = append(c.homes, homes[i])
		}
	}
	if busy {
		_ = c.end(false) // the leases expire anyway
		return nil, admin.Refuse(admin.AlreadyRunning, "another backup or restore is in progress")
	}
	c.missing = c.findMissing()
	renewals, cancel := context.WithCancel(context.Background())
	var renewing sync.WaitGroup
	c.stop = func() { cancel(); renewing.Wait() }
	for _, h := range c.homes {
		renewing.Go(func() {
			for periodic.Sleep(renewals, renewInterval) {
				_, _ = c.call(renewals, h, request{Step: stepRenew}, shortTimeout) // a lost job fails its next step
			}
		})
	}
	return c, nil
}

// findMissing returns the cluster's homes that do not take part, or whose engine has been superseded.
func (c *coordinator) findMissing() (missing []missingHome) {
	members, view := c.s.o.Cluster.Members(), c.s.o.Cluster.Store.View()
	for _, id := range c.s.o.Cluster.Store.HomeIDs() {
		if id == c.spare && id == c.s.findSpare() {
			continue
		}
		row, _ := view.Home(id)
		current := func(h home) bool { return h.id == id && h.guest == row.Adopted && (!h.guest || h.term == row.Term) }
		if owner := cmp.Or(row.Owner, id); !slices.ContainsFunc(c.homes, current) {
			missing = append(missing, missingHome{cmp.Or(members[owner], owner), row.Replicated() || row.Adopted})
		}
	}
	slices.SortFunc(missing, func(a, b missingHome) int { return strings.Compare(a.node, b.node) })
	return missing
}

// findServers returns the indexes of the homes that can have sessions.
func (c *coordinator) findServers() (indexes []int) {
	for i, h := range c.homes {
		if !h.isTiebreaker {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// names returns the sorted names of the nodes whose data takes part.
func (c *coordinator) names() (names []string) {
	for _, h := range c.homes {
		names = append(names, h.name)
	}
	return slices.Compact(names)
}

func (c *coordinator) missingNames() (names []string) {
	for _, m := range c.missing {
		names = append(names, m.node)
	}
	return slices.Compact(names)
}

// checkUnchanged returns an error if a home has been added or adopted since the job began.
func (c *coordinator) checkUnchanged() error {
	for _, m := range c.findMissing() {
		if !slices.Contains(c.missingNames(), m.node) {
			return unavailable("node %s has joined the cluster or lost its sessions to another node", m.node)
		}
	}
	return nil
}

// end ends the job on all nodes. A node that misses this call ends the job when its lease expires.
func (c *coordinator) end(complete bool) error {
	c.stop()
	_, errs := c.callEach(context.Background(), c.homes, request{Step: stepEnd, Complete: complete}, lease)
	return cmp.Or(append(errs, nil)...)
}

// tellSpare reports a complete backup to the tiebreaker that it has left out, because that node may have an alarm about a failed one.
func (c *coordinator) tellSpare(ctx context.Context) {
	for _, h := range c.s.servedHomes() {
		if h.id == c.spare {
			_, _ = c.call(ctx, h, request{Step: stepSucceeded}, time.Second) // the next backup tries again
		}
	}
}

func (c *coordinator) call(ctx context.Context, to home, r request, timeout time.Duration) (reply, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	r.Job, r.Home, r.Name = c.id, to.id, to.name
	for _, h := range c.homes {
		r.Homes = append(r.Homes, h.id)
	}
	out, err := askStep.Call(ctx, c.s.o.Cluster, to.node, r)
	if err != nil && admin.KindOf(err) != admin.Conflict {
		err = unavailable("node %s: %v", to.node, err)
	}
	return out, err
}

func (c *coordinator) callEach(ctx context.Context, homes []home, r request, timeout time.Duration) ([]reply, []error) {
	replies, errs := make([]reply, len(homes)), make([]error, len(homes))
	var calls sync.WaitGroup
	for i, h := range homes {
		calls.Go(func() { replies[i], errs[i] = c.call(ctx, h, r, timeout) })
	}
	calls.Wait()
	return replies, errs
}

// all runs a step on all nodes at once, and waits for them.
func (c *coordinator) all(ctx context.Context, r request) ([]reply, error) {
	replies, errs := c.callEach(ctx, c.homes, r, callTimeout)
	return replies, cmp.Or(append(errs, nil)...)
}

// await runs the steps in turn, each on all nodes, and returns the problems that the nodes report. The steps have wait
// to finish in all, but each gets a moment to find out that it has nothing to wait for.
func (c *coordinator) await(ctx context.Context, wait time.Duration, steps ...step) (problems []string, err error) {
	deadline := time.Now().Add(min(wait, maxStepWait))
	for _, step := range steps {
		replies, err := c.all(ctx, request{Step: step, Wait: max(time.Until(deadline), retryInterval)})
		if err != nil {
			return nil, err
		}
		for i, r := range replies {
			if r.Problem != "" {
				problems = append(problems, fmt.Sprintf("on node %s, %s", c.homes[i].node, r.Problem))
			}
		}
	}
	return problems, nil
}

// nodeReader reads a node's snapshot.
type nodeReader struct {
	ctx  context.Context
	c    *coordinator
	from home
	rest []byte
}

func (r *nodeReader) Read(p []byte) (int, error) {
	if len(r.rest) == 0 {
		out, err := r.c.call(r.ctx, r.from, request{Step: stepRead}, callTimeout)
		if err != nil {
			return 0, err
		}
		if r.rest = out.Data; len(r.rest) == 0 {
			return 0, io.EOF
		}
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

// nodeWriter sends data to a node with the given step.
type nodeWriter struct {
	ctx  context.Context
	c    *coordinator
	to   home
	step step
}

func (w *nodeWriter) Write(p []byte) (n int, err error) {
	for chunk := range slices.Chunk(p, chunkSize) {
		if _, err := w.c.call(w.ctx, w.to, request{Step: w.step, Data: chunk}, callTimeout); err != nil {
			return n, err
		}
		n += len(chunk)
	}
	return n, nil
}
