package node

import (
	"errors"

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
		defer n.takeover.retryImportNow()                    // the node must serve when the restore returns
		_ = n.mgmt.services.Streams.Refresh(n.backgroundCtx) // the service repeats it, and raises an alarm
		_ = n.mgmt.services.Tenants.Refresh()                // the service repeats it, and logs the error
	}
	n.gate.Set(gate.Salvaged, reasonIf(on && n.meta.IsSalvaged(), errSalvaged))
	n.engine.SetRestoring(on)
	n.gate.Set(gate.Restoring, reasonIf(on, errRestoring))
}

var errSalvaged = errors.New("a repair has kept only a part of the metadata; check the users, bans and settings, and then run: lacewing ctl restore --accept")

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
