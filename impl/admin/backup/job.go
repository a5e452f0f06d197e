package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/plugins/bridge"
)

// askStep is the query that runs one step of a job on a node.
const askStep admin.Query[request, reply] = "backup.step"

// A step is what the coordinator asks a node to do. DESIGN.md lists their order.
type step string

const (
	stepBegin   step = "begin"
	stepRenew   step = "renew"
	stepFlush   step = "flush"
	stepHold    step = "hold"
	stepRelease step = "release"
	stepEnd     step = "end"

	stepDepartures step = "departures"
	stepArrivals   step = "arrivals"
	stepSnapshot   step = "snapshot"
	stepFiles      step = "files"
	stepRead       step = "read"
	stepSucceeded  step = "succeeded" // for a tiebreaker, which has no job

	stepContents step = "contents"
	stepRoom     step = "room"
	stepReject   step = "reject"
	stepMetadata step = "metadata"
	stepInstall  step = "install"
	stepRefresh  step = "refresh"
	stepBridges  step = "bridges"
	stepEvict    step = "evict"
	stepDelete   step = "delete"
	stepStamp    step = "stamp"
	stepLoad     step = "load"
	stepWrite    step = "write"
	stepRoutes   step = "routes"
	stepFinish   step = "finish"
)

type request struct {
	Job      string
	Home     string // the home that is to run the step
	Name     string `json:",omitempty"` // the name of its part
	Step     step
	Homes    []string      `json:",omitempty"` // the homes that take part
	Wait     time.Duration `json:",omitempty"` // limits a step that waits for other nodes
	Data     []byte        `json:",omitempty"`
	Stamp    engine.Stamp  `json:",omitzero"`
	Complete bool          `json:",omitempty"` // of stepEnd: the whole backup or restore has succeeded
	Partial  bool          `json:",omitempty"` // of stepSnapshot: leave out what cannot be read

	Files    []File            `json:",omitempty"` // of stepRefresh
	Settings map[string]string `json:",omitempty"` // of stepRefresh; see Options.UpgradeSettings
	Bridges  map[string]string `json:",omitempty"` // of stepBridges: those of all nodes, as in reply
	Resume   bool              `json:",omitempty"` // of stepBridges: RestoreOptions.ResumeBridges

	BridgeVersions bridge.Versions `json:",omitempty"` // of stepBridges
}

type reply struct {
	Problem string              `json:",omitempty"` // what the step could not achieve; the job can go on
	Data    []byte              `json:",omitempty"`
	Stamp   engine.Stamp        `json:",omitzero"`
	Counts  engine.BackupCounts `json:",omitzero"`
	Room    room                `json:",omitzero"`

	Files    []File            `json:",omitempty"` // of stepFiles
	Settings map[string]string `json:",omitempty"` // of stepFiles; see Options.UpgradeSettings
	Bridges  map[string]string `json:",omitempty"` // of stepRefresh: the value of client_id, or "", by the bridge's name
	Notes    []string          `json:",omitempty"` // see Summary.Notes

	BridgeVersions bridge.Versions `json:",omitempty"` // of stepFiles
}

const (
	// lease is how long a node keeps a job without hearing from its coordinator.
	lease = 15 * time.Second
	// chunkSize is the most data in one request or reply.
	chunkSize = 2 << 20
	// maxMetadata limits the metadata of a backup, which the leader holds in memory.
	maxMetadata = 1 << 30
)

// job is one home's share of a backup or restore.
type job struct {
	s      *Service
	id     string
	home   string
	e      *engine.Engine  // the node's own, or a guest
	ctx    context.Context // ends with the job
	cancel context.CancelFunc
	expiry *time.Timer

	rejects bool // the job makes the node reject clients; guarded by s.mu

	mu       sync.Mutex // serializes the steps, and guards the fields below
	hold     *engine.BackupHold
	out      *io.PipeReader // the encoded snapshot
	in       *io.PipeWriter // the encoded items to restore
	worker   sync.WaitGroup // the goroutine at the other end of the pipe
	loadErr  error          // valid once the worker has ended
	metadata bytes.Buffer
	restore  *engine.Restore
	changed  bool  // the metadata has been replaced
	unfit    error // why the node cannot run with that metadata
}

var errNoJob = unavailable("it has restarted, or has lost contact with the coordinating node")

func (s *Service) handleStep(ctx context.Context, r request) (reply, error) {
	switch r.Step {
	case stepBegin:
		return reply{}, s.beginJob(r.Job, r.Home)
	case stepSucceeded:
		s.noteSuccess()
		return reply{}, nil
	}
	s.mu.Lock()
	j := s.jobs[r.Home]
	s.mu.Unlock()
	if j == nil || j.id != r.Job || j.ctx.Err() != nil {
		return reply{}, errNoJob
	}
	j.expiry.Reset(lease)
	switch r.Step {
	case stepRenew:
		return reply{}, nil
	case stepEnd:
		if r.Complete && s.o.Cluster.Store.View().RestoreIncomplete() {
			s.o.Cluster.Store.Sync(ctx) // if it fails, Run notices the removal of the mark
		}
		j.end(r.Complete)
		return reply{}, nil
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.ctx.Err() != nil {
		return reply{}, errNoJob
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(j.ctx, cancel)()
	if r.Wait > 0 {
		ctx, cancel = context.WithTimeout(ctx, r.Wait)
		defer cancel()
	}
	out, err := j.run(ctx, &r)
	if p, ok := errors.AsType[*engine.PeerError](err); ok {
		if name := s.o.Cluster.Homes()[p.Peer]; name != "" {
			p.Peer = name
		}
		return reply{Problem: p.Error()}, nil
	} else if err != nil {
		return out, unavailable("%v", err)
	}
	return out, nil
}

// beginJob starts a job. It replaces an earlier attempt with the same ID.
func (s *Service) beginJob(id, home string) error {
	e := s.o.Cluster.Engine
	if home != s.o.Home {
		if e = s.o.Guest(home); e == nil {
			return unavailable("it does not serve the home %s", home)
		}
	}
	s.mu.Lock()
	old := s.jobs[home]
	s.mu.Unlock()
	if old != nil && old.id == id {
		old.end(false)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, other := range s.jobs {
		if other.id != id || other.home == home {
			return refused("another backup or restore is in progress")
		}
	}
	j := &job{s: s, id: id, home: home, e: e}
	j.ctx, j.cancel = context.WithCancel(context.Background())
	j.mu.Lock() // the timer's function must see j.expiry
	defer j.mu.Unlock()
	j.expiry = time.AfterFunc(lease, func() {
		s.o.Cluster.Log.Warn("backup or restore abandoned: its coordinating node does not respond")
		j.end(false)
	})
	s.jobs[home] = j
	return nil
}

// Close ends all jobs.
func (s *Service) Close() {
	s.mu.Lock()
	jobs := maps.Clone(s.jobs)
	s.mu.Unlock()
	for _, j := range jobs {
		j.end(false)
	}
}

// end releases everything that the job holds. After a restore that has changed the node but is not complete, the node
// keeps rejecting clients, which would otherwise get empty sessions or queues with gaps.
func (j *job) end(complete bool) {
	j.cancel()
	j.mu.Lock()
	defer j.mu.Unlock()
	j.expiry.Stop()
	j.worker.Wait()
	s := j.s
	s.mu.Lock()
	if s.jobs[j.home] != j {
		s.mu.Unlock()
		return
	}
	switch {
	case j.changed && j.unfit != nil && complete:
		s.incomplete = fmt.Sprintf("The restored settings cannot be applied: %v. Fix that and restart the node.", j.unfit)
	case j.changed && (complete || s.o.Cluster.Store.View().RestoreIncomplete()):
		s.incomplete = ""
	case j.changed: // this node has missed the end
		s.incomplete = interruptedAdvice
	}
	s.mu.Unlock()
	if j.restore != nil {
		j.restore.Close()
	}
	if j.hold != nil {
		j.hold.Release()
	}
	if complete && !j.changed {
		s.noteSuccess()
	}
	s.mu.Lock()
	delete(s.jobs, j.home)
	s.mu.Unlock()
	s.updateClientRejection()
}

var errOrder = errors.New("the coordinating node has sent a step out of order")

// run runs a step. j.mu is held.
func (j *job) run(ctx context.Context, r *request) (out reply, err error) {
	o := &j.s.o
	switch r.Step {
	case stepFlush:
		err = j.e.FlushLinks(ctx, r.Homes)
	case stepHold:
		if j.hold == nil {
			j.hold, err = j.e.HoldForBackup()
		}
	case stepRead:
		out.Data, err = j.read()
	case stepContents:
		out.Counts = j.e.Contents()
	case stepRoom:
		out.Room = j.measureRoom()
	case stepReject:
		j.s.mu.Lock()
		j.rejects = true
		j.s.mu.Unlock()
		j.s.updateClientRejection()
		j.s.syncBridges(ctx) // they disconnect
	case stepFiles:
		out.Files, err = j.s.listFiles()
		out.Settings, out.Notes = j.s.o.UpgradeSettings(), j.s.noteLostFiles()
		out.BridgeVersions = bridge.VersionsForBackup(o.Cluster.Store, j.e)
	case stepBridges:
		out.Notes, err = j.inheritBridges(ctx, r.Bridges, r.BridgeVersions, r.Resume)
	case stepMetadata:
		j.metadata.Write(r.Data)
	case stepInstall:
		err = o.Cluster.Store.BeginRestore(bytes.NewReader(j.metadata.Bytes())) // stepBridges reads it again
	case stepRefresh:
		return j.refresh(ctx, r.Files, r.Settings)
	case stepStamp:
		out.Stamp = j.e.NextStamp()
	default:
		return j.runHeld(ctx, r)
	}
	return out, err
}

// runHeld runs a step that needs a hold.
func (j *job) runHeld(ctx context.Context, r *request) (out reply, err error) {
	if j.hold == nil {
		return out, errOrder
	}
	switch r.Step {
	case stepDepartures:
		err = j.hold.AwaitDepartures(ctx, r.Homes)
	case stepArrivals:
		err = j.hold.AwaitArrivals(ctx, r.Homes)
	case stepSnapshot:
		err = j.startSnapshot(r.Name, r.Partial)
	case stepRelease:
		j.hold.Release()
	case stepEvict:
		j.hold.EndSessions()
	case stepDelete:
		j.hold.DeleteMessages(ctx)
	case stepLoad:
		err = j.startLoading(r.Stamp)
	default:
		return j.runRestoring(ctx, r)
	}
	return out, err
}

// runRestoring runs a step that follows stepLoad.
func (j *job) runRestoring(ctx context.Context, r *request) (out reply, err error) {
	if j.restore == nil {
		return out, errOrder
	}
	if r.Step == stepWrite {
		_, err = j.in.Write(r.Data)
		return out, err
	}
	j.in.Close()
	j.worker.Wait()
	if j.loadErr != nil {
		return out, j.loadErr
	}
	switch r.Step {
	case stepRoutes:
		err = j.restore.AwaitRoutes(ctx, r.Homes)
	case stepFinish:
		out.Counts, err = j.restore.Finish(ctx)
	default:
		err = fmt.Errorf("unknown step %q", r.Step)
	}
	return out, err
}

// startSnapshot copies the engine, and encodes the copy as fast as stepRead fetches it.
func (j *job) startSnapshot(name string, partial bool) error {
	if j.out != nil {
		return errOrder
	}
	snapshot, err := j.hold.Snapshot()
	if err != nil {
		return err
	}
	snapshot.Partial = partial
	r, w := io.Pipe()
	j.out = r
	context.AfterFunc(j.ctx, func() { w.CloseWithError(errNoJob) })
	j.worker.Go(func() {
		defer snapshot.Close()
		w.CloseWithError(writeSnapshot(store.NewArchiveWriter(w), snapshot, name))
	})
	return nil
}

// maxOmissions is the number of queues that the warnings of one node name.
const maxOmissions = 100

// writeSnapshot writes the items of a snapshot, and a warning for each queue that it could not read completely.
func writeSnapshot(a *store.ArchiveWriter, snapshot *engine.Snapshot, name string) error {
	for x := range snapshot.Items(name) {
		if err := a.Write(x); err != nil {
			return err
		}
	}
	if err := snapshot.Err(); err != nil { // without its end, the archive is not valid
		return fmt.Errorf("%w; a partial backup saves the rest", err)
	}
	var warnings []string
	omissions, unnamed := snapshot.Omissions(), int64(0)
	for i, o := range omissions {
		if i < maxOmissions {
			warnings = append(warnings, fmt.Sprintf("on node %s, %d messages of %s are missing: %v", name, o.Messages, o.Queue, o.Err))
		} else {
			unnamed += o.Messages
		}
	}
	if unnamed > 0 {
		warnings = append(warnings, fmt.Sprintf("on node %s, %d messages of %d more queues are missing", name, unnamed, len(omissions)-maxOmissions))
	}
	for _, text := range warnings {
		if _, err := io.WriteString(noteWriter{a, noteWarning}, text); err != nil {
			return err
		}
	}
	return a.Close()
}

// read returns the next chunk of the snapshot, which is empty at the end.
func (j *job) read() ([]byte, error) {
	if j.out == nil {
		return nil, errOrder
	}
	return io.ReadAll(io.LimitReader(j.out, chunkSize))
}

// refresh applies the restored metadata and files. If that fails, the data is restored all the same, but the node does not accept
// clients, because it may be less strict than the restored settings.
func (j *job) refresh(ctx context.Context, files []File, settings map[string]string) (out reply, err error) {
	j.changed = true
	for !j.s.o.Cluster.Store.Sync(ctx) {
		if !periodic.Sleep(ctx, retryInterval) {
			return out, errors.New("it has not received the restored metadata")
		}
	}
	installErr := j.s.installFiles(ctx, files)
	added, settingsErr := j.s.o.RestoreUpgradeSettings(ctx, settings)
	adapted, applyErr := j.s.o.Refresh(ctx)
	j.unfit = errors.Join(installErr, settingsErr, applyErr)
	if j.unfit != nil {
		out.Problem = j.unfit.Error()
	}
	out.Bridges = j.s.syncBridges(ctx)
	out.Notes, err = j.s.compareFiles(files)
	out.Notes = slices.Concat(out.Notes, added, adapted, j.s.noteMissingZones())
	return out, err
}

// noteMissingZones returns a note for each tenant whose zone this node lacks.
func (s *Service) noteMissingZones() (notes []string) {
	c := s.o.Cluster
	for _, t := range c.Store.View().Tenants() {
		if _, found := c.Engine.Zone(t.Zone); t.Zone != "" && !found && !t.Deleting {
			notes = append(notes, fmt.Sprintf("node %s lacks the zone %s, so it rejects the clients of tenant %s; "+
				"add the zone's keys to its configuration file and reload it", c.NodeName(), t.Zone, t.Name))
		}
	}
	return notes
}

// A restore commits a batch when it has this many sessions, items or bytes.
const (
	batchSessions = 1024
	batchItems    = 16384
	batchBytes    = 4 << 20
)

// startLoading restores the items that stepWrite brings.
func (j *job) startLoading(stamp engine.Stamp) error {
	if j.restore != nil || j.out != nil {
		return errOrder
	}
	r, w := io.Pipe()
	j.in, j.restore = w, j.hold.Restore(stamp)
	context.AfterFunc(j.ctx, func() { r.CloseWithError(errNoJob) })
	j.worker.Go(func() {
		j.loadErr = j.load(store.NewArchiveReader(r))
		r.CloseWithError(j.loadErr)
	})
	return nil
}

func (j *job) load(a *store.ArchiveReader) error {
	var batch []engine.BackupItem
	for sessions, from := 0, int64(0); ; {
		x, err := a.Next()
		if err == io.EOF {
			return j.restore.Add(j.ctx, batch)
		} else if err != nil {
			return err
		}
		batch = append(batch, x)
		if x.Kind == engine.BackupSession {
			sessions++
		}
		if sessions >= batchSessions || len(batch) >= batchItems || a.Offset()-from >= batchBytes {
			if err := j.restore.Add(j.ctx, batch); err != nil {
				return err
			}
			batch, sessions, from = batch[:0], 0, a.Offset()
		}
	}
}
