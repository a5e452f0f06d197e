package backup

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/plugins/bridge"
)

// RestoreOptions configure [Service.Restore].
type RestoreOptions struct {
	// Replace deletes the cluster's sessions and messages. Otherwise the cluster must be empty.
	Replace bool
	// ResumeBridges lets the bridges take over the sessions that the original cluster has at their remote brokers.
	ResumeBridges bool
}

// Restore restores a backup on the cluster. It returns when everything is
// persisted. The error says whether the cluster has changed.
func (s *Service) Restore(ctx context.Context, file io.Reader, o RestoreOptions) (Summary, error) {
	if !admin.CatchUp(ctx, s.o.Cluster.Store.Sync) {
		return Summary{}, unavailable("the cluster has no leader; nothing has changed")
	}
	c, err := s.begin(ctx, rand.Text(), "")
	if err != nil {
		return Summary{}, refused("%v; nothing has changed", err)
	}
	r := &restore{c: c, o: o, newest: map[string]engine.Fence{}, sizes: map[string]int{}}
	err = r.run(ctx, file)
	if ended := c.end(err == nil); err == nil && ended != nil {
		err = refused("the data is restored, but a node may reject clients until you run lacewing ctl restore --accept: %v", ended)
	}
	if err == nil && len(r.unfit) > 0 {
		err = refused("the data is restored, but the restored settings cannot be applied: %s. Those nodes reject clients until "+
			"you fix the cause and restart them", strings.Join(r.unfit, "; "))
	}
	for _, note := range r.sum.Notes {
		s.o.Cluster.Log.Warn("restore needs attention", "detail", note)
	}
	if err != nil {
		s.o.Cluster.Log.Error("restore failed", "err", err)
		if len(r.sum.Notes) > 0 {
			err = refused("%v. Also, %s", err, strings.Join(r.sum.Notes, ". Also, "))
		}
		return Summary{}, err
	}
	s.o.Cluster.Log.Warn("backup restored", "created", r.sum.Created, "sessions", r.sum.Sessions, "queued", r.sum.Queued,
		"retained", r.sum.Retained, "delayed", r.sum.Delayed, "outbound", r.sum.Outbound, "expired", r.sum.Expired, "dropped", r.sum.Dropped)
	return r.sum, nil
}

// restore is the coordinator's state of a restore.
type restore struct {
	c      *coordinator
	o      RestoreOptions
	sum    Summary
	sizes  map[string]int          // by client ID: the approximate bytes of a session with its queue
	newest map[string]engine.Fence // by client ID; after a partition, two nodes can have a session for one client
	unfit  []string                // why nodes cannot apply the restored settings
}

func (r *restore) run(ctx context.Context, file io.Reader) error {
	c := r.c
	// The file is stored first, because nothing may change before its end has been verified.
	temp, err := os.CreateTemp(c.s.o.Dir, "restore-*")
	if err != nil {
		return refused("cannot store the uploaded file: %v; nothing has changed", err)
	}
	if os.Remove(temp.Name()) != nil { // Windows cannot remove an open file
		defer os.Remove(temp.Name())
	}
	defer temp.Close()
	stored := &spool{file: temp}
	leader, err := r.prepare(ctx, file, stored)
	if err != nil {
		return refused("%v; nothing has changed", err)
	}
	ctx = context.WithoutCancel(ctx) // the restored settings may close the caller's connection
	if _, err := c.call(ctx, leader, request{Step: stepInstall}, callTimeout); err != nil {
		return refused("cannot restore the metadata: %v; no sessions or messages have changed", err)
	}
	if err := r.load(ctx, leader, stored.reader()); err != nil {
		return refused("the restore is incomplete: %v. Clients are rejected until you repeat it with --replace, or accept it with --accept", err)
	}
	if err := c.s.o.Cluster.Store.EndRestore(ctx); err != nil {
		return refused("the data is restored, but that cannot be recorded: %v. Clients are rejected until you run: lacewing ctl restore --accept", err)
	}
	return nil
}

// prepare stores and verifies the file, checks the cluster, gives the metadata to the leader, and has all nodes reject clients. It
// returns the leader's home.
func (r *restore) prepare(ctx context.Context, file io.Reader, stored *spool) (leader home, err error) {
	c := r.c
	if len(c.missing) > 0 {
		return leader, fmt.Errorf("a restore needs all nodes, but %s is down", strings.Join(c.missingNames(), ", "))
	}
	if len(c.findServers()) == 0 {
		return leader, errors.New("a restore needs a node that serves clients, but this one is a tiebreaker; join it to its servers first")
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
	archive := store.NewArchiveReader(io.TeeReader(file, stored))
	r.sum, err = scan(archive, metadata, func(clientID string, x *engine.BackupItem) {
		if r.sizes[clientID] += itemLoad; x.Message != nil {
			r.sizes[clientID] += len(x.Message.Payload)
		}
		if f, seen := r.newest[clientID]; x.Session != nil && (!seen || f.Before(x.Session.Fence)) {
			r.newest[clientID] = x.Session.Fence
		}
	})
	if err := cmp.Or(err, stored.err()); err != nil {
		return leader, err
	}
	if err := cmp.Or(metadata.Flush(), r.checkRoom(ctx, stored)); err != nil {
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
		if !periodic.Sleep(ctx, retryInterval) {
			return unavailable("the cluster has not marked all nodes as up yet")
		}
	}
	return nil
}

func (r *restore) checkEmpty(ctx context.Context) error {
	if r.o.Replace {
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
	return fmt.Errorf("the cluster is not empty (persistent sessions: %d, retained messages: %d, delayed: %d, outbound: %d, streams with messages: %d); "+
		"use --replace to delete them", n.Sessions-n.Streams, n.Retained, n.Delayed, n.Outbound, n.Streams)
}

// total adds up the counts of all nodes. Each node has all retained messages, so it takes their lowest number.
func total(replies []reply) (n engine.BackupCounts) {
	for i, r := range replies {
		c := r.Counts
		n.Sessions, n.Queued, n.Delayed, n.Outbound = n.Sessions+c.Sessions, n.Queued+c.Queued, n.Delayed+c.Delayed, n.Outbound+c.Outbound
		n.Expired, n.Dropped = n.Expired+c.Expired, n.Dropped+c.Dropped
		n.Streams += c.Streams
		n.Recorded += c.Recorded
		if i == 0 || c.Retained < n.Retained {
			n.Retained = c.Retained
		}
	}
	return n
}

// refresh has all nodes apply the metadata and their files, and then prepares the bridges.
func (r *restore) refresh(ctx context.Context, leader home) error {
	c, bridges := r.c, map[string]string{}
	if len(r.sum.files) == 0 {
		r.sum.Notes = append(r.sum.Notes, "the backup is from an earlier release and has no files; check that each node has its ACL file and Lua scripts")
	}
	for _, h := range c.homes {
		own := r.sum.filesFor(h.node)
		out, err := c.call(ctx, h, request{Step: stepRefresh, Wait: maxStepWait, Files: own.Files, Settings: own.Settings}, callTimeout)
		if err != nil {
			return err
		}
		if out.Problem != "" {
			r.unfit = append(r.unfit, fmt.Sprintf("on node %s, %s", h.node, out.Problem))
		}
		r.sum.Notes = append(r.sum.Notes, out.Notes...)
		for name, id := range out.Bridges {
			bridges[name] = cmp.Or(bridges[name], id)
		}
	}
	versions := bridge.Versions{}
	for _, n := range r.sum.files {
		maps.Copy(versions, n.BridgeVersions)
	}
	out, err := c.call(ctx, leader, request{Step: stepBridges, Bridges: bridges, BridgeVersions: versions, Resume: r.o.ResumeBridges}, callTimeout)
	r.sum.Notes = append(r.sum.Notes, out.Notes...)
	return err
}

// load restores everything but the metadata.
func (r *restore) load(ctx context.Context, leader home, file *store.ArchiveReader) error {
	c := r.c
	if err := r.refresh(ctx, leader); err != nil {
		return err
	}
	// Ending a session can send messages to other nodes, which must arrive before the restored sessions exist.
	steps := []step{stepHold, stepEvict, stepFlush}
	if r.o.Replace {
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
	superseded, err := r.send(ctx, file)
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

// send sends each item to its nodes. It returns the number of messages in superseded sessions.
func (r *restore) send(ctx context.Context, a *store.ArchiveReader) (superseded int64, err error) {
	c := r.c
	buffers, writers := make([]*bufio.Writer, len(c.homes)), make([]*store.ArchiveWriter, len(c.homes))
	for i, h := range c.homes {
		buffers[i] = bufio.NewWriterSize(&nodeWriter{ctx, c, h, stepWrite}, chunkSize)
		writers[i] = store.NewArchiveWriter(buffers[i])
	}
	superseded, err = r.distribute(a, func(i int, x *engine.BackupItem) error { return writers[i].Write(x) })
	for i := 0; err == nil && i < len(writers); i++ {
		err = cmp.Or(writers[i].Close(), buffers[i].Flush())
	}
	return superseded, err
}

// itemLoad is the approximate memory that a session or a delivery needs besides the payload.
const itemLoad = 128

// nowhere takes the place of a home's index for a superseded session.
const nowhere = -1

// distribute calls give for each item and the index of each home that gets it, and decides the same way every time. If the cluster has
// the backup's nodes, each gets its own part. Otherwise each session goes to the server that has received the least. It returns the number
// of messages in superseded sessions.
func (r *restore) distribute(a *store.ArchiveReader, give func(home int, x *engine.BackupItem) error) (superseded int64, err error) {
	names := r.c.names()
	loads := make([]int, len(names)) // the approximate bytes of the sessions of each home
	servers := r.c.findServers()
	placed := map[string]int{} // the homes of the sessions of the current part
	wanted := maps.Clone(r.newest)
	sameNodes, parts := slices.Equal(r.sum.Nodes, names), 0
	var heir, current int // they receive the current part and the current queue
	var x engine.BackupItem
	for x, err = a.Next(); err == nil; x, err = a.Next() {
		to, everyone := current, false
		switch x.Kind {
		case engine.BackupNote:
			if !x.IsGap() {
				continue
			}
		case engine.BackupPart:
			if heir = slices.Index(names, x.Name); !slices.Contains(servers, heir) {
				heir = servers[parts%len(servers)]
			}
			parts, everyone = parts+1, true
			clear(placed)
		case engine.BackupShared, engine.BackupDelayed:
			to = heir
		case engine.BackupOutbox:
			current, to = heir, heir
		case engine.BackupSession:
			id := x.Session.ClientID
			if fence, ok := wanted[id]; !ok || fence != x.Session.Fence {
				to = nowhere
			} else {
				if to = heir; !sameNodes {
					to = slices.MinFunc(servers, func(a, b int) int { return cmp.Compare(loads[a], loads[b]) })
				}
				loads[to] += r.sizes[id]
				delete(wanted, id)
			}
			current, placed[id] = to, to
		case engine.BackupResume:
			current, to = placed[x.Name], placed[x.Name]
		case engine.BackupDelivery:
			if to == nowhere {
				superseded++
			}
		default:
			everyone = true
		}
		for i := range names {
			if everyone || i == to {
				if err := give(i, &x); err != nil {
					return 0, err
				}
			}
		}
	}
	if err != io.EOF {
		return 0, err
	}
	return superseded, nil
}
