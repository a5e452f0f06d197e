package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
)

// This file has the steps of "Shutdown" in DESIGN.md.

// Run waits until ctx ends or the node fails, and then closes the node within [Node.ShutdownTimeout]. If the error
// matches [ErrRestart], the caller should start the node again.
func (n *Node) Run(ctx context.Context) error {
	failure := n.wait(ctx)
	return errors.Join(failure, n.shutdown(ctx))
}

// wait returns nil when ctx ends, or the error when the node fails.
func (n *Node) wait(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case failure := <-n.failed:
		if errors.Is(failure, ErrRestart) {
			n.log.Warn("restarting the node", "reason", failure)
			return failure
		}
		n.log.Error("fatal error: shutting down", "err", failure)
		return failure
	}
}

func (n *Node) shutdown(ctx context.Context) error {
	deadline, cancel := context.WithTimeout(context.WithoutCancel(ctx), n.ShutdownTimeout())
	defer cancel()
	return n.Close(deadline)
}

// ShutdownTimeout returns how long a graceful shutdown may take.
func (n *Node) ShutdownTimeout() time.Duration { return n.Config().Duration("node.shutdown_timeout") }

// Close shuts the node down gracefully. It stops accepting connections, disconnects the clients, stops the plugins
// and the HTTP listeners, closes the stores and flushes the log. When ctx ends, whatever is still open is closed
// without waiting. Later calls return the result of the first.
func (n *Node) Close(ctx context.Context) error {
	n.closeOnce.Do(func() {
		close(n.closing)
		n.closeErr = n.close(ctx)
		n.memoryLimit.Release()
		rulesql.StopIdleWorkers()
		n.logging.Flush()
	})
	return n.closeErr
}

// close stops the components, from the listeners to the stores. A step that fails does not prevent the later ones. It also
// cleans up after a failed start, so any component may be nil.
func (n *Node) close(ctx context.Context) error {
	var errs []error
	try := func(what string, err error) {
		if err != nil {
			errs = append(errs, fmt.Errorf("stop %s: %w", what, err))
		}
	}
	if n.listeners != nil {
		try("listeners", n.listeners.StopAccepting())
	}
	if n.mgmt.server != nil && !n.restarting.Load() {
		quarter, cancel := context.WithTimeout(ctx, timeLeft(ctx)/4)
		n.mgmt.server.Drain(quarter)
		cancel()
	}
	n.handOverSessions(ctx) // it needs the engine and the links
	isGraceful := isClosed(n.serving) && !n.restarting.Load()
	if isGraceful { // a damaged journal can be rewritten only while the engine has its content
		try("store", n.saveJournal(ctx))
	}
	if n.replicator != nil {
		n.replicator.Stop(ctx, isGraceful)
	}
	if n.engine != nil {
		// The plugins are still running, so they see the wills and the last messages. The engine gets only half of the
		// time, so that a client that does not read cannot use up the time of the later steps.
		half, cancel := context.WithTimeout(ctx, timeLeft(ctx)/2)
		err := n.engine.Close(half)
		cancel()
		if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
			n.log.Warn("shutdown: some clients did not read their last messages in time")
			err = nil
		}
		try("engine", err)
		n.flushRegistry(ctx)
		if isClosed(n.serving) {
			n.mgmt.services.Tenants.RecordTraffic(ctx)
		}
	}
	if n.plugins != nil {
		try("plugins", n.plugins.Close(ctx))
	}
	if n.listeners != nil {
		try("HTTP", n.listeners.CloseHTTP())
	}
	if n.driver != nil {
		try("connections", n.driver.Close(ctx))
	}
	// The background work uses the registry and both stores, so it ends before they close.
	n.stopBackground()
	n.background.Wait()
	if n.registry != nil {
		n.registry.Close()
	}
	if n.engine != nil {
		// Other nodes can still call the engine, and a closed store ignores the changes that they ask for.
		n.engine.Halt()
	}
	if n.replicator != nil {
		try("store", n.replicator.Close())
	} else if n.journal != nil {
		try("store", n.journal.Close())
	}
	if isGraceful {
		try("metadata", n.meta.SaveBeforeClose(ctx))
	}
	if n.cluster != nil {
		if n.meta != nil && n.meta.Leads() { // this spares the other nodes an election timeout
			if err := n.meta.HandOver(); err != nil {
				n.log.Debug("leadership transfer failed", "err", err)
			}
		}
		try("cluster", n.cluster.Close())
	}
	if n.meta != nil {
		try("metadata", n.meta.Close())
	}
	return errors.Join(errs...)
}

// timeLeft returns the time until the deadline of ctx, but at most a minute.
func timeLeft(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(time.Until(deadline), time.Minute)
	}
	return time.Minute
}

// handOverSessions begins a graceful shutdown by moving the sessions of connected clients to other nodes. It uses at
// most half of the remaining time.
func (n *Node) handOverSessions(ctx context.Context) {
	if n.drain == nil {
		return
	}
	n.drain.Stop()
	if timeout := n.Config().Duration("cluster.handover_timeout"); timeout > 0 && isClosed(n.serving) && !n.restarting.Load() {
		ctx, cancel := context.WithTimeout(ctx, min(timeout, timeLeft(ctx)/2))
		defer cancel()
		n.drain.HandOver(ctx)
	}
}
