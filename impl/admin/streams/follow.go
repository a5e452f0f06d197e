package streams

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// This file keeps the engine's definitions up to date, and raises the alarms.

const (
	retryInterval   = 200 * time.Millisecond // while the definitions cannot be applied
	inspectInterval = 10 * time.Second
	suspendTimeout  = 20 * time.Second // the engine removes an empty stream 5 seconds after its definition
)

// Refresh gives the engine the current definitions. It fails, and leaves the engine's as they are, unless the metadata is
// up to date: an engine that lacks a definition stops recording, and one with an obsolete definition creates a deleted stream.
func (s *Service) Refresh(ctx context.Context) error {
	err := s.checkCurrent(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.suspended {
		err = errors.New("the node is joining a cluster")
	}
	if c := s.definitions(); err == nil && c != s.defined {
		err = s.define(c)
	}
	s.blocked = err
	return err
}

func (s *Service) checkCurrent(ctx context.Context) error {
	store := s.cluster.Store
	// A node that starts without a leader must not wait for an election here.
	if current := store.Sync(ctx) || store.HasLeader() && admin.CatchUp(ctx, store.Sync); !current {
		return errors.New("the cluster has no leader")
	}
	if store.View().RestoreIncomplete() {
		return errors.New("a restore is incomplete")
	}
	return s.ready()
}

// define passes a catalog to the engine. mu is held.
func (s *Service) define(c *catalog) error {
	defs, err := parseAll(c.active)
	if err == nil {
		err = s.engine.Define(defs)
	}
	if err != nil {
		return err
	}
	s.defined = c
	if total, store, exceeded := s.compareWithStore(c); exceeded {
		s.cluster.Log.Warn("streams may not fit into the store: lower their max_size or raise store.max_bytes", "streams_mb", int64(total), "store_mb", int64(store))
	}
	return nil
}

// Start applies the definitions before the node accepts clients. A node that is alone also waits until its streams record.
// What fails here is repeated by [Service.Run], and raises an alarm if it keeps failing.
func (s *Service) Start(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, admin.ChangeTimeout)
	defer cancel()
	if s.Refresh(ctx) != nil || len(s.cluster.Peers()) > 0 {
		return
	}
	for _, d := range s.engine.Definitions() {
		if _, err := s.engine.Ensure(ctx, d.Name); err != nil {
			s.cluster.Log.Error("stream does not record yet", "stream", d.Name, "err", err)
		}
	}
}

// Reconfigured tells the service that the node's configuration has changed. It does not block.
func (s *Service) Reconfigured() {
	select {
	case s.wake <- struct{}{}:
	default: // a signal is already pending
	}
}

// Run follows the metadata and the configuration, and maintains the alarms. It returns when ctx is done.
func (s *Service) Run(ctx context.Context) {
	var suspects map[string]bool
	inspect := s.cluster.Engine.Scheduler().Next(inspectInterval)
	for {
		changed := s.cluster.Store.Watch(raftstore.Streams)
		var retry <-chan time.Time
		if s.Refresh(ctx) != nil {
			retry = periodic.Next(retryInterval)
		}
		for waiting := true; waiting; {
			waiting = false
			select {
			case <-ctx.Done():
				return
			case <-changed:
			case <-s.wake:
			case <-retry:
			case <-inspect:
				suspects, waiting = s.inspect(ctx, suspects), true
				inspect = s.cluster.Engine.Scheduler().NextAt(periodic.SteadyIf(len(suspects) > 0, periodic.Relaxed), inspectInterval, nil)
			}
		}
	}
}

// inspect maintains the alarms. A stream must fail two inspections in a row, because it takes a moment to create or move
// one. suspects are the streams that failed the previous inspection, and the result those that fail this one.
func (s *Service) inspect(ctx context.Context, suspects map[string]bool) map[string]bool {
	c, failing := s.definitions(), map[string]bool{}
	var conflicts, problems []string
	for _, err := range c.conflicts {
		conflicts = append(conflicts, err.Error())
	}
	if len(c.active) > 0 {
		conflicts = append(conflicts, s.compareFiles(ctx, c.file)...)
		for _, st := range s.describeAll(ctx, c) {
			if _, isActive := find(c.active, st.Name); isActive && st.Problem != nil {
				failing[st.Name] = true
			}
			if failing[st.Name] && suspects[st.Name] {
				problems = append(problems, "stream "+st.Name+": "+*st.Problem)
			}
		}
	}
	summarize := func(all []string) string { return strings.Join(all[:min(len(all), 3)], "; ") }
	alarms := s.cluster.Engine.Alarms()
	admin.SetAlarm(alarms, alarm.StreamConflict.New(summarize(conflicts)))
	admin.SetAlarm(alarms, alarm.StreamNotRecording.New(summarize(problems)))
	return failing
}

// compareFiles describes the streams of this node's file that another node's file lacks or defines differently.
func (s *Service) compareFiles(ctx context.Context, own []Definition) (differences []string) {
	if len(own) == 0 {
		return nil
	}
	files, _ := askFiles.Ask(ctx, s.cluster, "", struct{}{}) // unreachable nodes have their own alert
	for _, d := range own {
		for _, f := range files {
			if other, _ := find(f.Value, d.Name); !isSame(d, other) {
				differences = append(differences, fmt.Sprintf("the configuration file of node %s differs in stream %s: make the files equal, and reload them", f.Node, d.Name))
				break
			}
		}
	}
	return differences
}

// problemOf explains why a defined stream in the given state does not record the definition's filters. It returns "" if it does.
func (s *Service) problemOf(d Definition, state api.StreamState, info engine.StreamInfo) string {
	if state == api.StreamRecording && slices.Equal(slices.Compact(slices.Sorted(slices.Values(d.Filters))), slices.Compact(slices.Sorted(slices.Values(info.Filters)))) {
		return ""
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case state == api.StreamUnavailable:
		return "its home node does not respond, or it cannot be created while a node is down"
	case s.blocked != nil:
		return fmt.Sprintf("node %s cannot apply its definition: %v", s.cluster.NodeName(), s.blocked)
	case state == api.StreamPending:
		return "it has not been created yet"
	}
	return "its home node does not have this definition; check that all configuration files are equal"
}

// Suspend prepares a standalone node for joining a cluster. It removes the node's empty streams, and fails if a stream has
// messages, because the cluster may have a stream of the same name, and would then discard one of the two. The caller must
// call [Service.Resume] in either case, unless the node is about to restart.
func (s *Service) Suspend(ctx context.Context) error {
	if err := s.checkEmpty(); err != nil {
		return err
	}
	s.mu.Lock()
	s.suspended = true
	err := s.define(&catalog{})
	s.mu.Unlock()
	// Deleting the streams could lose a message that has just been acknowledged. The engine removes only empty ones.
	ctx, cancel := context.WithTimeout(ctx, suspendTimeout)
	defer cancel()
	for err == nil && len(s.engine.Local()) > 0 {
		select {
		case <-ctx.Done():
			return fmt.Errorf("cannot remove this node's empty streams: %w", ctx.Err())
		case <-time.After(retryInterval):
			err = s.checkEmpty()
		}
	}
	return err
}

func (s *Service) checkEmpty() error {
	for _, info := range s.engine.Local() {
		if info.Messages > 0 {
			return fmt.Errorf("stream %s of this node has messages, and cannot be merged into a cluster: stop its publishers, export what you need, and run: lacewing ctl streams purge %[1]s", info.Name)
		}
	}
	return nil
}

// Resume undoes [Service.Suspend].
func (s *Service) Resume(ctx context.Context) {
	s.mu.Lock()
	s.suspended = false
	s.mu.Unlock()
	s.Start(ctx)
	s.Reconfigured()
}
