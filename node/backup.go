package node

import (
	"context"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/impl"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
)

func (n *Node) guestEngine(home string) *engine.Engine {
	if n.cluster == nil {
		return nil
	}
	return n.cluster.GuestEngine(home)
}

// rejectDuringRestore starts or stops rejecting clients. The first client that returns must find the restored streams
// and tenants.
func (n *Node) rejectDuringRestore(on bool) {
	if !on && n.gate.Has(gate.Restoring) {
		_ = n.mgmt.services.Streams.Refresh(n.backgroundCtx) // the service repeats it, and raises an alarm
		_ = n.mgmt.services.Tenants.Refresh()                // the service repeats it, and logs the error
	}
	n.gate.Set(gate.Restoring, reasonIf(on, errRestoring))
}

const (
	firstPageCheck    = 30 * time.Second // after the start
	pageCheckInterval = time.Hour        // between the end of one check and the next
	pageCheckRate     = 8 << 20          // bytes per second
)

// checkPages looks for damaged page files until ctx ends. Such a file would otherwise fail every full backup until a client reads it.
func (n *Node) checkPages(ctx context.Context) {
	wait := func(d time.Duration) error {
		select {
		case <-ctx.Done():
		case <-time.After(d):
		}
		return ctx.Err()
	}
	pace := func(bytes int) error { return wait(time.Duration(bytes) * time.Second / pageCheckRate) }
	for pause := firstPageCheck; wait(pause) == nil; pause = pageCheckInterval {
		_ = n.engine.Backlog().CheckPages(ctx, pace) // it fails only when the node stops
	}
}

func (n *Node) backupMetrics() []impl.Metric {
	s := n.mgmt.services.Backups.Stats()
	count := func(result string, v int64) impl.Metric {
		return impl.Metric{
			Name: "lacewing_backups_total", Help: "Full backups that this node was asked for, by result.",
			Labels: map[string]string{"result": result}, Counter: true, Value: float64(v),
		}
	}
	inProgress := 0.0
	if s.InProgress {
		inProgress = 1
	}
	return []impl.Metric{count("complete", s.Complete), count("partial", s.Partial), count("failed", s.Failed), {
		Name: "lacewing_backup_last_success_timestamp_seconds", Value: float64(s.LastComplete),
		Help: "Unix time of the last complete full backup, or 0 if there was none since this node started.",
	}, {
		Name: "lacewing_backup_in_progress", Help: "1 while this node takes part in a full backup or its restore.", Value: inProgress,
	}}
}
