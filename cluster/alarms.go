package cluster

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// Alarm IDs.
const (
	alarmRefused  = "cluster_refused" // this node rejected another node, or was rejected by one
	alarmNoLeader = "cluster_no_leader"
	alarmDown     = "node_down."      // followed by the member's name
	alarmRemoved  = "cluster_removed" // this node was removed from its cluster
	alarmMetadata = "metadata_damaged"
	alarmStale    = "metadata_stale"
	alarmDiskHung = "disk_hung." // followed by the member's name
)

const (
	refusalLogInterval = 10 * time.Second // between log lines with the same reason
	refusalAlarmTime   = 5 * time.Minute  // how long the alarm stays raised after the last rejection
)

// refusals rate-limits the logging of failed handshakes, which anyone who can reach the port can cause.
type refusals struct {
	verdictLog [256]loglimit.Limiter // by Verdict
	failureLog loglimit.Limiter      // for failures without a verdict

	mu   sync.Mutex
	last time.Time // guarded by mu: the last rejection, or zero if the alarm is not raised
}

// reportRefusal logs a failed handshake in either direction, and raises an alarm if one side rejected the other. Other
// failures are usually port scans or health checks, so they are logged at debug level only.
func (c *Cluster) reportRefusal(remote string, err error) {
	r, refused := errors.AsType[*RefusedError](err)
	if !refused {
		if suppressed, ok := c.refused.failureLog.Allow(refusalLogInterval); ok {
			c.log.Debug("cluster handshake failed", "peer", remote, "err", err, loglimit.Key, suppressed)
		}
		return
	}
	if r.Verdict == noService {
		return // one of the two nodes is still starting
	}
	c.refused.mu.Lock()
	if c.refused.last.IsZero() {
		wake(c.hurry) // the heartbeat loop clears the alarm
	}
	c.refused.last = time.Now()
	c.refused.mu.Unlock()
	if suppressed, ok := c.refused.verdictLog[r.Verdict].Allow(refusalLogInterval); ok {
		c.log.Warn("cluster connection rejected", "reason", r.Verdict.String(), "peer", remote, "peer_node", r.Peer.Node,
			"peer_cluster", r.Peer.Cluster, loglimit.Key, suppressed)
	}
	c.raise(alarmRefused, "warning", "A cluster connection was rejected", fmt.Sprintf(
		"The handshake with %s failed: %s.%s This alarm clears %.0f minutes after the last rejection.", remote, r.Verdict, refusalAdvice[r.Verdict], refusalAlarmTime.Minutes()))
}

var refusalAdvice = map[Verdict]string{
	wrongCookie:  " If that node belongs to this cluster, restart it with the node.cookie of the other nodes.",
	wrongCluster: " If that node belongs to this cluster, restart it with the cluster.name of the other nodes.",
	wrongVersion: " Upgrade the node that runs the older release.",
}

// expireRefusalAlarm clears the alarm once there has been no rejection for refusalAlarmTime. It reports whether the alarm
// is still raised.
func (c *Cluster) expireRefusalAlarm(now time.Time) (raised bool) {
	c.refused.mu.Lock()
	raised = !c.refused.last.IsZero()
	quiet := raised && now.Sub(c.refused.last) > refusalAlarmTime
	if quiet {
		c.refused.last = time.Time{}
	}
	c.refused.mu.Unlock()
	if quiet {
		c.clearAlarm(alarmRefused)
	}
	return raised && !quiet
}

// reportMetadataDamage raises the alarm about new damage to this node's metadata. Damage that has been repaired is an
// incident. Otherwise the alarm stays until a repair succeeds.
func (c *Cluster) reportMetadataDamage() {
	switch d := c.store.Load().LastDamage(); {
	case d == nil:
	case d.RepairErr != nil:
		c.forgetIncident(alarmMetadata)
		c.raise(alarmMetadata, "critical", "The metadata on disk is damaged", fmt.Sprintf(
			"The metadata of %s cannot be repaired: %v. The node may not start again. Check its disk, and make a backup before you stop it. "+
				"If other nodes have current copies of its sessions, restart it with an empty data directory.", c.o.Node, d.RepairErr))
	case d != c.metadataDamage:
		c.metadataDamage = d
		c.noteIncident(alarmMetadata, incident{
			Severity: "warning", Title: "The metadata on disk was found damaged",
			Summary: fmt.Sprintf("The metadata of %s has been written again, and nothing was lost. Check the disk of %[1]s.", c.o.Node),
		})
	}
}

func (c *Cluster) raise(id, severity, title, summary string) {
	c.raiseAlarm(engine.Alarm{ID: id, Severity: severity, Title: title, Summary: summary})
}

func (c *Cluster) raiseAlarm(alarm engine.Alarm) {
	if a := c.alarms.Load(); a != nil {
		a.Update(alarm)
	}
}

func (c *Cluster) clearAlarm(id string) {
	if a := c.alarms.Load(); a != nil {
		a.Clear(id)
	}
}
