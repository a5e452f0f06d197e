package backup

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// firstHoldLimit limits how long the first attempt waits for the links while it holds transfers. It is short enough for
// a moving client to get its CONNACK. Each further attempt that gets this far doubles it.
const firstHoldLimit = 4 * time.Second

// CreateOptions configure [Service.Create].
type CreateOptions struct {
	// Partial accepts a backup that lacks the data that cannot be reached or read.
	Partial bool
	// Wait limits the time for adoptions, elections and the messages between nodes.
	Wait time.Duration
}

// Backup is a snapshot that the nodes keep until [Backup.Write] has fetched it.
type Backup struct {
	Manifest
	c        *coordinator
	held     time.Duration // how long transfers were held
	progress *progress
}

// Create takes a snapshot of the cluster, which includes everything that was acknowledged before the call. The caller
// must call [Backup.Write]. Errors: Conflict, NodeDown.
func (s *Service) Create(ctx context.Context, o CreateOptions) (*Backup, error) {
	a := attempts{s: s, o: o, id: rand.Text(), deadline: time.Now().Add(o.Wait), holdLimit: firstHoldLimit, progress: s.beginProgress()}
	for {
		b, err := a.try(ctx)
		switch {
		case err == nil:
			return b, nil
		case admin.KindOf(err) == admin.Conflict:
			a.progress.end()
			return nil, err
		case a.isLast || !periodic.Sleep(ctx, retryInterval):
			a.progress.end()
			s.noteFailure(err)
			return nil, unavailable("cannot make a complete backup: %v", err)
		}
	}
}

// attempts is the state of Create.
type attempts struct {
	s         *Service
	o         CreateOptions
	id        string
	deadline  time.Time
	holdLimit time.Duration
	progress  *progress
	isLast    bool // waiting any longer is not allowed, or cannot help
}

func (a *attempts) try(ctx context.Context) (*Backup, error) {
	s := a.s
	a.isLast = !time.Now().Before(a.deadline)
	b := &Backup{Created: time.Now().UTC().Truncate(time.Second), Release: s.o.Release, progress: a.progress}
	a.progress.setStage(stageNodes)
	if !admin.CatchUp(ctx, s.o.Cluster.Store.Sync) {
		if !a.o.Partial {
			return nil, unavailable("the cluster has no leader")
		}
		a.isLast = true // nothing is adopted without a leader
		b.Warnings = append(b.Warnings, "the cluster had no leader, so the metadata may be out of date")
	}
	var err error
	if b.c, err = s.begin(ctx, a.id, s.findSpare()); err != nil {
		return nil, err
	}
	if err := a.snapshot(ctx, b); err != nil {
		_ = b.c.end(false) // the leases expire anyway
		return nil, err
	}
	return b, nil
}

func (a *attempts) snapshot(ctx context.Context, b *Backup) error {
	c := b.c
	if a.s.isInterrupted() { // no restore is running, because this backup has begun
		a.isLast = true
		if !a.o.Partial {
			return unavailable("the last restore is incomplete; repeat or accept that restore, or accept a partial backup")
		}
		b.Warnings = append(b.Warnings, "it was made after an incomplete restore, so sessions and messages may be missing")
	}
	if b.Nodes, b.Missing = c.names(), c.missingNames(); len(b.Missing) > 0 {
		why := "has not been adopted by another node yet"
		if slices.ContainsFunc(c.missing, func(m missingHome) bool { return !m.adoptable }) {
			a.isLast, why = true, "is unavailable, because the node does not respond"
		}
		if !a.o.Partial || !a.isLast {
			return unavailable("the data of %s %s; try again later, or accept a partial backup", strings.Join(b.Missing, ", "), why)
		}
		b.Warnings = append(b.Warnings, "the sessions and messages of "+strings.Join(b.Missing, ", ")+" are missing")
	}
	// A guest that takes part has to stay until its pages are downloaded. An adoption can stall, so it gets only half of the time.
	isAdopting := slices.ContainsFunc(c.homes, func(h home) bool { return h.guest })
	if isAdopting && !a.isLast && time.Until(a.deadline) > a.o.Wait/2 {
		return unavailable("the sessions of a lost node are still moving")
	}
	a.progress.setStage(stageLinks)
	// Let the links catch up first, so that the hold is short.
	problems, err := c.await(ctx, time.Until(a.deadline), stepFlush)
	if err != nil {
		return err
	}
	if len(problems) > 0 && !a.isLast {
		return unavailable("%s", strings.Join(problems, "; "))
	}
	holdStart := time.Now()
	if problems, err = c.await(ctx, a.holdLimit, stepHold, stepDepartures, stepArrivals, stepFlush); err != nil {
		return err
	}
	a.holdLimit = min(2*a.holdLimit, maxStepWait)
	if len(problems) > 0 && !(a.o.Partial && a.isLast) {
		return unavailable("%s; try again later, or accept a partial backup", strings.Join(problems, "; "))
	}
	for _, p := range problems {
		b.Warnings = append(b.Warnings, "messages may be missing: "+p)
	}
	a.progress.setStage(stageSnapshot)
	if _, err = c.all(ctx, request{Step: stepSnapshot, Partial: a.o.Partial}); err != nil {
		return err
	}
	if _, err = c.all(ctx, request{Step: stepRelease}); err != nil {
		return err
	}
	b.held = time.Since(holdStart)
	if len(b.Warnings) == 0 && !admin.CatchUp(ctx, a.s.o.Cluster.Store.Sync) {
		return unavailable("the cluster has no leader")
	}
	return c.checkUnchanged()
}

// Write writes the backup to w and releases it. After an error, w has an incomplete file that no restore accepts.
func (b *Backup) Write(ctx context.Context, w io.Writer) error {
	s := b.c.s
	err := b.write(ctx, store.NewArchiveWriter(clientWriter{w, b.progress}))
	b.progress.end()
	complete := err == nil && len(b.Warnings) == 0
	_ = b.c.end(complete) // the file does not depend on the nodes any more
	if err != nil {
		s.noteFailure(err)
		return err
	}
	if complete {
		b.c.tellSpare(ctx)
	}
	s.mu.Lock()
	if complete {
		s.stats.Complete++
	} else {
		s.stats.Partial++
	}
	s.mu.Unlock()
	b.progress.log.Info("backup written", "nodes", len(b.Nodes), "partial", !complete, "held", b.held.Round(time.Millisecond))
	return nil
}

// clientWriter tells the errors of the download from those of the nodes, and counts its bytes.
type clientWriter struct {
	w        io.Writer
	progress *progress
}

func (c clientWriter) Write(p []byte) (int, error) {
	n, err := c.w.Write(p)
	c.progress.addBytes(n)
	if err != nil {
		err = fmt.Errorf("the client stopped reading, for example because it was interrupted or its disk is full: %w", err)
	}
	return n, err
}

func (s *Service) noteSuccess() {
	s.mu.Lock()
	s.stats.LastComplete = time.Now().Unix()
	s.mu.Unlock()
	s.o.Cluster.Engine.Alarms().Clear(alarm.BackupFailed.ID())
}

func (s *Service) noteFailure(err error) {
	s.mu.Lock()
	s.stats.Failed++
	s.mu.Unlock()
	alarms := s.o.Cluster.Engine.Alarms()
	alarms.Clear(alarm.BackupFailed.ID()) // it may have another cause
	alarms.Raise(alarm.BackupFailed.New(err.Error()))
}

func (b *Backup) write(ctx context.Context, w *store.ArchiveWriter) error {
	contents, err := b.c.all(ctx, request{Step: stepContents})
	if err != nil {
		return err
	}
	b.progress.beginWriting(contents)
	put := func(x *engine.BackupItem) error {
		b.progress.addItem(x)
		return w.Write(x)
	}
	files, err := b.c.collectFiles(ctx)
	if err != nil {
		return err
	}
	if err := (noteWriter{w, noteManifest}).encode(b.Manifest); err != nil {
		return err
	}
	if err := b.c.s.o.Cluster.Store.Backup(noteWriter{w, noteMetadata}); err != nil {
		return err
	}
	for _, n := range files {
		if err := (noteWriter{w, noteFiles}).encode(n); err != nil {
			return err
		}
	}
	sources := make([]*source, len(b.c.homes))
	for i, h := range b.c.homes {
		sources[i] = &source{r: store.NewArchiveReader(&nodeReader{ctx: ctx, c: b.c, from: h})}
		sources[i].advance()
	}
	if err := mergeRetained(put, sources); err != nil {
		return err
	}
	for _, s := range sources {
		for ; s.err == nil; s.advance() {
			if s.item.Kind == engine.BackupNote && s.item.Name == noteWarning {
				b.Warnings = append(b.Warnings, string(s.item.Data))
				b.c.s.o.Cluster.Log.Warn("backup is partial", "missing", string(s.item.Data))
			}
			if err := put(&s.item); err != nil {
				return err
			}
		}
		if s.err != io.EOF {
			return s.err
		}
	}
	return w.Close()
}

// source is the snapshot of one node, with its next item.
type source struct {
	r    *store.ArchiveReader
	item engine.BackupItem
	err  error
}

func (s *source) advance() { s.item, s.err = s.r.Next() }

// topic returns the topic of the next item if that is a retained message, and otherwise "".
func (s *source) topic() string {
	if s.err != nil || s.item.Kind != engine.BackupRetained {
		return ""
	}
	return s.item.Message.Topic
}

// mergeRetained writes the newest retained message of each topic. Every node has a copy of the retained messages, but a
// change that one node has acknowledged may not have reached the others. A source that fails keeps its error.
func mergeRetained(put func(*engine.BackupItem) error, sources []*source) error {
	for {
		first := ""
		for _, s := range sources {
			if t := s.topic(); t != "" && (first == "" || t < first) {
				first = t
			}
		}
		if first == "" {
			return nil
		}
		var newest engine.BackupItem
		for _, s := range sources {
			for ; s.topic() == first; s.advance() {
				if newest.Message == nil || s.item.Stamp.Compare(newest.Stamp) > 0 {
					newest = s.item
				}
			}
		}
		if len(newest.Message.Payload) == 0 { // a tombstone
			continue
		}
		if err := put(&newest); err != nil {
			return err
		}
	}
}
