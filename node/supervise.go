package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/node/internal/host"
)

// Supervise is [Node.Run] for a node that runs as a service. It also logs the startup summary, reports readiness and
// liveness to systemd, and reloads the ACL file and the certificates whenever reload receives a value.
func (n *Node) Supervise(ctx context.Context, reload <-chan struct{}) error {
	defer n.logging.Flush()
	supervisor := host.NewNotifier()
	defer supervisor.Close()
	n.announce()
	activity := "serving as "
	if n.IsTiebreaker() {
		activity = "running as the tiebreaker "
	}
	supervisor.Ready(activity + n.name)

	done := make(chan struct{})
	var helpers sync.WaitGroup
	helpers.Go(func() { n.feedWatchdog(supervisor, done) })
	helpers.Go(func() { n.serveReloads(ctx, reload, done) })

	failure := n.wait(ctx)
	if failure == nil {
		failure = n.awaitTurnToStop(supervisor)
	}
	if failure == nil {
		failure = n.delayStop(supervisor)
	}
	if !errors.Is(failure, ErrRestart) { // systemd would wait for the process to exit
		supervisor.Stopping(n.ShutdownTimeout())
	}
	n.logging.Always.Info("stopping")
	err := n.shutdownOrAbandon(ctx)
	close(done)
	if !errors.Is(err, errShutdownStuck) { // otherwise a reload may be stuck too, and the node must not be restarted
		helpers.Wait()
		err = errors.Join(failure, err)
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, errShutdownStuck) {
		return &StartError{What: fmt.Sprintf("shutdown did not finish within node.shutdown_timeout (%s)", n.ShutdownTimeout()), Err: err, Code: ExitForced}
	}
	if err == nil {
		n.logging.Always.Info("stopped")
	}
	return err
}

// closeGrace is how long the stores may take to close after node.shutdown_timeout has expired.
const closeGrace = 10 * time.Second

var errShutdownStuck = errors.New("the node cannot close its files; check the disk of the data directory")

// shutdownOrAbandon shuts the node down. A write to a disk that hangs cannot be canceled, so once ctx has ended, it waits only
// for a limited time. After errShutdownStuck, the process must exit.
func (n *Node) shutdownOrAbandon(ctx context.Context) error {
	result := make(chan error, 1)
	go func() { result <- n.shutdown(ctx) }()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-result:
		return err
	case <-time.After(n.ShutdownTimeout() + closeGrace):
		return errShutdownStuck
	}
}

// feedWatchdog resets systemd's watchdog until done is closed, except while an event loop is stuck.
func (n *Node) feedWatchdog(supervisor *host.Notifier, done <-chan struct{}) {
	interval := supervisor.WatchdogInterval()
	if interval == 0 {
		return
	}
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		select {
		case <-done:
			return
		case <-tick.C:
			if n.liveness.err() == nil {
				supervisor.Alive()
			}
		}
	}
}

func (n *Node) serveReloads(ctx context.Context, reload, done <-chan struct{}) {
	for {
		select {
		case <-done:
			return
		case <-reload:
			reloaded, err := n.Reload(ctx)
			if len(reloaded) > 0 {
				n.logging.Always.Info("reloaded", "what", strings.Join(reloaded, ", "))
			}
			if err != nil {
				n.log.Error("reload failed", "err", err)
			}
		}
	}
}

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
