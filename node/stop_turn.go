package node

import (
	"context"
	"errors"
	"time"

	"github.com/lacewing-mqtt/lacewing/node/internal/host"
)

// awaitTurnToStop keeps a node that has been told to stop serving for up to cluster.stop_wait, while the cluster's quorum
// depends on it. It returns an error if the node fails meanwhile.
func (n *Node) awaitTurnToStop(supervisor *host.Notifier) error {
	if n.cluster == nil {
		return nil
	}
	timeout := n.Config().Duration("cluster.stop_wait")
	if timeout > 0 {
		supervisor.Stopping(timeout + n.ShutdownTimeout())
	}
	ctx, cancel := context.WithTimeout(n.backgroundCtx, timeout)
	defer cancel()
	turn := make(chan struct{})
	n.background.Go(func() {
		defer close(turn)
		n.cluster.AwaitTurnToStop(ctx)
	})
	select {
	case <-turn:
		return nil
	case err := <-n.failed:
		return ignoreRestart(err)
	}
}

// delayStop fails /readyz for node.stop_delay while the node still serves everything, so that load balancers stop choosing it before
// it refuses anything. It returns an error if the node fails meanwhile.
func (n *Node) delayStop(supervisor *host.Notifier) error {
	delay := n.Config().Duration("node.stop_delay")
	if delay == 0 {
		return nil
	}
	supervisor.Stopping(delay + n.ShutdownTimeout())
	n.engine.AnnounceShutdown()
	n.isAboutToStop.Store(true)
	n.logging.Always.Info("stopping after node.stop_delay", "delay", delay)
	select {
	case <-time.After(delay):
		return nil
	case err := <-n.failed:
		return ignoreRestart(err)
	}
}

// ignoreRestart drops the wish to restart of a node that is about to stop anyway.
func ignoreRestart(failure error) error {
	if errors.Is(failure, ErrRestart) {
		return nil
	}
	return failure
}
