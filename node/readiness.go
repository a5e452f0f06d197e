package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/node/internal/host"
)

const (
	safeStartInterval = 50 * time.Millisecond // between two checks whether a starting node may accept clients
	readinessInterval = 5 * time.Second       // between two log lines about a node that is not ready
)

// awaitSafeStart keeps the listeners of a clustered node closed until it can serve clients, so that the first ones are not refused.
// After cluster.start_wait it returns anyway. The engine then refuses clients until it has caught up, and a node that is new to the
// cluster also does so until its store has its copies.
func (n *Node) awaitSafeStart(ctx context.Context, isNew bool) {
	timeout := n.Config().Duration("cluster.start_wait")
	if !n.meta.HasLeader() { // the start has already waited for one
		timeout = 0
	}
	n.supervisor.Extend(timeout + host.ExtendBy)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err := n.pollSafeStart(ctx)
	unsafe := err != nil && isNew
	n.gate.Set(gate.CatchingUp, reasonIf(unsafe, errCatchingUp))
	if unsafe {
		n.background.Go(func() {
			if n.pollSafeStart(n.backgroundCtx) == nil {
				n.gate.Set(gate.CatchingUp, nil)
			}
		})
	}
}

// pollSafeStart waits until the node may accept clients. If ctx ends first, it returns what is still missing.
func (n *Node) pollSafeStart(ctx context.Context) error {
	for {
		err := n.replicator.CheckSafeStart(ctx)
		if err == nil {
			n.unsafeStart.Store(nil)
			if n.cluster.HasLiveness() { // followRegistry may not have noticed yet
				n.engine.SetHomes(n.registry)
			}
			return nil
		}
		if ctx.Err() == nil || n.unsafeStart.Load() == nil { // otherwise the error may be due to ctx
			n.unsafeStart.Store(&err)
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(safeStartInterval):
		}
	}
}

// awaitCatchUp waits until a node that has joined a cluster accepts clients, for as long as it makes progress.
func (n *Node) awaitCatchUp(ctx context.Context) error {
	last, changed := "", time.Now()
	for n.gate.Has(gate.CatchingUp) {
		err := fmt.Errorf("the node has joined, but does not accept clients yet: %w", n.explainUnready(errors.New("it has not yet confirmed that it has caught up with the other nodes")))
		if err.Error() != last || errors.Is(err, engine.ErrCatchingUp) { // the engine watches its own progress
			last, changed = err.Error(), time.Now()
		}
		if errors.Is(err, engine.ErrCatchUpStalled) || time.Since(changed) > 3*n.cluster.StallTimeout() || ctx.Err() != nil {
			return fmt.Errorf("%w: %w", cluster.ErrUnfinished, err)
		}
		time.Sleep(safeStartInterval)
	}
	return nil
}

// explainUnready returns what pollSafeStart is waiting for, or general if that is not known.
func (n *Node) explainUnready(general error) error {
	if cause := n.unsafeStart.Load(); cause != nil {
		return *cause
	}
	return general
}

// logReadiness logs why the node is not ready whenever the reason or its progress changes, until ctx ends.
func (n *Node) logReadiness(ctx context.Context) {
	for logged := ""; ; {
		select {
		case <-ctx.Done():
			return
		case <-n.engine.Scheduler().Next(readinessInterval):
		}
		switch err := n.checkReadyForRole(); {
		case errors.Is(err, errStopping), errors.Is(err, errDraining):
		case err == nil && logged != "":
			logged = ""
			n.logging.Always.Info("node is ready", "node", n.name)
		case err != nil && err.Error() != logged && time.Since(n.started) >= readinessInterval:
			logged = err.Error()
			n.logging.Always.Info("node is not ready", "node", n.name, "reason", err)
		}
	}
}
