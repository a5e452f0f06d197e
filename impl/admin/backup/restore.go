package backup

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

// Restore restores a backup on the cluster, which must be empty unless replace is set. It returns when everything is
// persisted. The error says whether the cluster has changed.
func (s *Service) Restore(ctx context.Context, file io.Reader, replace bool) (Summary, error) {
	if !admin.CatchUp(ctx, s.o.Cluster.Store.Sync) {
		return Summary{}, unavailable("the cluster has no leader; nothing has changed")
	}
	c, err := s.begin(ctx, rand.Text())
	if err != nil {
		return Summary{}, refused("%v; nothing has changed", err)
	}
	r := &restore{c: c, replace: replace, newest: map[string]engine.Fence{}}
	err = r.run(ctx, file)
	if ended := c.end(err == nil); err == nil && ended != nil {
		err = refused("the data is restored, but a node may reject clients until you run lacewing ctl restore --accept: %v", ended)
	}
	if err == nil && len(r.unfit) > 0 {
		err = refused("the data is restored, but the restored settings cannot be applied: %s. Those nodes reject clients until "+
			"you fix the cause and restart them", strings.Join(r.unfit, "; "))
	}
	if err != nil {
		s.o.Cluster.Log.Error("restore failed", "err", err)
		return Summary{}, err
	}
	s.o.Cluster.Log.Warn("backup restored", "created", r.sum.Created, "sessions", r.sum.Sessions, "queued", r.sum.Queued,
		"retained", r.sum.Retained, "delayed", r.sum.Delayed, "outbound", r.sum.Outbound, "expired", r.sum.Expired, "dropped", r.sum.Dropped)
	return r.sum, nil
}

// restore is the coordinator's state of a restore.
type restore struct {
	c       *coordinator
	replace bool
	sum     Summary
	newest  map[string]engine.Fence // by client ID; after a partition, two nodes can have a session for one client
	unfit   []string                // why nodes cannot apply the restored settings
}

func (r *restore) run(ctx context.Context, file io.Reader) error {
	c := r.c
	// The file is stored first, because nothing may change before its end has been verified.
	spool, err := os.CreateTemp(c.s.o.Dir, "restore-*")
	if err != nil {
		return refused("cannot store the uploaded file: %v; nothing has changed", err)
	}
	if os.Remove(spool.Name()) != nil { // Windows cannot remove an open file
		defer os.Remove(spool.Name())
	}
	defer spool.Close()
	leader, err := r.prepare(ctx, io.TeeReader(file, spool))
	if err != nil {
		return refused("%v; nothing has changed", err)
	}
	ctx = context.WithoutCancel(ctx) // the restored settings may close the caller's connection
	if _, err := c.call(ctx, leader, request{Step: stepInstall, Mark: true}, callTimeout); err != nil {
		return refused("cannot restore the metadata: %v; no sessions or messages have changed", err)
	}
	if err := r.load(ctx, io.NewSectionReader(spool, 0, 1<<62)); err != nil {
		return refused("the restore is incomplete: %v. Clients are rejected until you repeat it with --replace, or accept it with --accept", err)
	}
	if err := c.s.o.Cluster.Store.EndRestore(ctx); err != nil {
		return refused("the data is restored, but that cannot be recorded: %v. Clients are rejected until you run: lacewing ctl restore --accept", err)
	}
	return nil
}

// prepare verifies the file and the cluster, gives the metadata to the leader, and has all nodes reject clients. It
// returns the leader's home.
func (r *restore) prepare(ctx context.Context, file io.Reader) (leader home, err error) {
	c := r.c
	if len(c.missing) > 0 {
		return leader, fmt.Errorf("a restore needs all nodes, but %s is down", strings.Join(c.missingNames(), ", "))
	}
	if i := slices.IndexFunc(c.homes, func(h home) bool { return h.guest }); i >= 0 {
		return leader, fmt.Errorf("the adoption of the sessions of %s is not complete yet", c.homes[i].name)
	}
	if err := cmp.Or(r.awaitRegistry(ctx), r.checkEmpty(ctx)); err != nil {
		return leader, err
	}
	i := slices.Index(c.names(), c.s.o.Cluster.Members()[c.s.o.Cluster.Store.Leader()])
	if i < 0 {
		return leader, unavailable("the cluster has no leader that is ready")
	}
	leader = c.homes[i]
	metadata := bufio.NewWriterSize(&nodeWriter{ctx, c, leader, stepMetadata}, chunkSize)
	r.sum, err = scan(file, metadata, func(s *engine.StoredSession) {
		if f, seen := r.newest[s.ClientID]; !seen || f.Before(s.Fence) {
			r.newest[s.ClientID] = s.Fence
		}
	})
	if err != nil {
		return leader, err
	}
	if err := metadata.Flush(); err != nil {
		return leader, err
	}
	if _, err := c.all(ctx, request{Step: stepReject}); err != nil {
		return leader, err
	}
	return leader, cmp.Or(r.checkEmpty(ctx), c.checkUnchanged())
}

// awaitRegistry waits until a cluster that has just been formed has marked all homes up. The registry would not learn
// about a session that is restored earlier.
func (r *restore) awaitRegistry(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, lease)
	defer cancel()
	isDown := func(h home) bool {
		_, up := r.c.s.o.Cluster.Store.View().HomeLiveness().Up[h.id]
		return !up
	}
	for len(r.c.homes) > 1 && slices.ContainsFunc(r.c.homes, isDown) {
		if !sleep(ctx, retryInterval) {
			return unavailable("the cluster has not marked all nodes as up yet")
		}
	}
	return nil
}

func (r *restore) checkEmpty(ctx context.Context) error {
	if r.replace {
		return nil
	}
	replies, err := r.c.all(ctx, request{Step: stepContents})
	if err != nil {
		return err
	}
	n := total(replies)
	for _, reply := range replies {
		n.Retained = max(n.Retained, reply.Counts.Retained)
	}
	if n == (engine.BackupCounts{}) {
		return nil
	}
	return fmt.Errorf("the cluster is not empty (persistent sessions: %d, retained messages: %d, delayed: %d, outbound: %d); "+
		"use --replace to delete them", n.Sessions, n.Retained, n.Delayed, n.Outbound)
}

// total adds up the counts of all nodes. Each node has all retained messages, so it takes their lowest number.
func total(replies []reply) (n engine.BackupCounts) {
	for i, r := range replies {
		c := r.Counts
		n.Sessions, n.Queued, n.Delayed, n.Outbound = n.Sessions+c.Sessions, n.Queued+c.Queued, n.Delayed+c.Delayed, n.Outbound+c.Outbound
		n.Expired, n.Dropped = n.Expired+c.Expired, n.Dropped+c.Dropped
		if i == 0 || c.Retained < n.Retained {
			n.Retained = c.Retained
		}
	}
	return n
}

// load restores everything but the metadata.
func (r *restore) load(ctx context.Context, file io.Reader) (err error) {
	c := r.c
	if r.unfit, err = c.await(ctx, maxStepWait, stepRefresh); err != nil {
		return err
	}
	// Ending a session can send messages to other nodes, which must arrive before the restored sessions exist.
	steps := []step{stepHold, stepEvict, stepFlush}
	if r.replace {
		steps = append(steps, stepDelete)
	}
	if err := r.require(ctx, steps...); err != nil {
		return err
	}
	replies, err := c.all(ctx, request{Step: stepStamp})
	if err != nil {
		return err
	}
	stamp := slices.MaxFunc(replies, func(a, b reply) int { return a.Stamp.Compare(b.Stamp) }).Stamp
	if _, err := c.all(ctx, request{Step: stepLoad, Stamp: stamp}); err != nil {
		return err
	}
	superseded, err := r.distribute(ctx, store.NewArchiveReader(file))
	if err != nil {
		return err
	}
	if err := r.require(ctx, stepRoutes); err != nil {
		return err
	}
	if replies, err = c.all(ctx, request{Step: stepFinish}); err != nil {
		return err
	}
	n := total(replies)
	n.Expired += r.sum.Retained - n.Retained
	n.Dropped += superseded
	r.sum.BackupCounts = n
	return nil
}

// require is await for steps that must succeed.
func (r *restore) require(ctx context.Context, steps ...step) error {
	problems, err := r.c.await(ctx, maxStepWait, steps...)
	if len(problems) > 0 {
		return unavailable("%s", strings.Join(problems, "; "))
	}
	return err
}

// target is a node that receives items.
type target struct {
	buffer *bufio.Writer
	w      *store.ArchiveWriter
	load   int // approximate bytes of its sessions
}

// itemLoad is the approximate memory that a session or a delivery needs besides the payload.
const itemLoad = 128

// distribute sends each item to its nodes. If the cluster has the backup's nodes, each gets its own part. Otherwise each
// session goes to the node that has received the least. It returns the number of messages in superseded sessions.
func (r *restore) distribute(ctx context.Context, a *store.ArchiveReader) (superseded int64, err error) {
	c := r.c
	all, names := make([]*target, len(c.homes)), c.names()
	for i, h := range c.homes {
		buffer := bufio.NewWriterSize(&nodeWriter{ctx, c, h, stepWrite}, chunkSize)
		all[i] = &target{buffer: buffer, w: store.NewArchiveWriter(buffer)}
	}
	sameNodes, parts := slices.Equal(r.sum.Nodes, names), 0
	var heir, current *target // they receive the current part and the current queue
	var x engine.BackupItem
	for x, err = a.Next(); err == nil; x, err = a.Next() {
		to := all
		switch x.Kind {
		case engine.BackupNote:
			continue
		case engine.BackupPart:
			heir = all[parts%len(all)]
			if slices.Contains(names, x.Name) {
				heir = all[slices.Index(names, x.Name)]
			}
			parts++
		case engine.BackupShared, engine.BackupDelayed:
			to = []*target{heir}
		case engine.BackupOutbox:
			current, to = heir, []*target{heir}
		case engine.BackupSession:
			current = heir
			if !sameNodes {
				current = slices.MinFunc(all, func(a, b *target) int { return a.load - b.load })
			}
			if f, wanted := r.newest[x.Session.ClientID]; !wanted || f != x.Session.Fence {
				current = nil
				continue
			}
			delete(r.newest, x.Session.ClientID)
			fallthrough
		case engine.BackupDelivery:
			if current == nil {
				superseded++
				continue
			}
			current.load += itemLoad
			if x.Message != nil {
				current.load += len(x.Message.Payload)
			}
			to = []*target{current}
		}
		for _, t := range to {
			if err := t.w.Write(&x); err != nil {
				return 0, err
			}
		}
	}
	if err != io.EOF {
		return 0, err
	}
	for _, t := range all {
		if err := cmp.Or(t.w.Close(), t.buffer.Flush()); err != nil {
			return 0, err
		}
	}
	return superseded, nil
}
