package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// refusalLogInterval is the time between log lines with the same reason.
const refusalLogInterval = 10 * time.Second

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
	advice := c.adviseVerdict(r.Verdict)
	if suppressed, ok := c.refused.verdictLog[r.Verdict].Allow(refusalLogInterval); ok {
		c.log.Warn("cluster connection rejected", "reason", r.Verdict.String(), "peer", remote, "peer_node", r.Peer.Node,
			"peer_cluster", r.Peer.Cluster, "advice", strings.TrimSpace(advice), loglimit.Key, suppressed)
	}
	if r.Verdict == duplicateID && r.Here {
		advice = fmt.Sprintf(" The data directory of %s (%s) is a copy of that of the member at %s, which keeps running. "+
			"Start the copy with an empty data directory and its own node.name.", r.Peer.Node, r.Peer.Address, r.Holder)
	}
	c.raiseAlarm(alarm.ClusterRefused.New(fmt.Sprintf(
		"The handshake with %s failed: %s.%s This alarm clears %.0f minutes after the last rejection.", remote, r.Verdict, advice, alarm.ClusterRefused.Lifetime.Minutes())))
}

// adviseVerdict returns "", or a sentence with a leading space.
func (c *Cluster) adviseVerdict(v Verdict) string {
	if v == wrongCookie && c.o.CookieAdvice != "" {
		return " " + c.o.CookieAdvice
	}
	return refusalAdvice[v]
}

var refusalAdvice = map[Verdict]string{
	wrongCookie:  " If both nodes belong to this cluster, find the one that differs, and restart it with the node.cookie of the other nodes.",
	wrongCluster: " If both nodes belong to this cluster, find the one that differs, and restart it with the cluster.name of the other nodes.",
	wrongVersion: " Upgrade the older nodes one at a time, or stop the whole cluster and upgrade all nodes together.",
}

// expireRefusalAlarm clears the alarm once there has been no rejection for its lifetime. It reports whether the alarm
// is still raised.
func (c *Cluster) expireRefusalAlarm(now time.Time) (raised bool) {
	c.refused.mu.Lock()
	raised = !c.refused.last.IsZero()
	quiet := raised && now.Sub(c.refused.last) > alarm.ClusterRefused.Lifetime
	if quiet {
		c.refused.last = time.Time{}
	}
	c.refused.mu.Unlock()
	if quiet {
		c.clearAlarm(alarm.ClusterRefused.ID())
	}
	return raised && !quiet
}

// reportMetadataDamage raises the alarm about new damage to this node's metadata. Damage that has been repaired is an
// incident. Otherwise the alarm stays until a repair succeeds.
func (c *Cluster) reportMetadataDamage() {
	switch d := c.store.Load().LastDamage(); {
	case d == nil:
	case d.RepairErr != nil:
		c.forgetIncident(alarm.MetadataDamaged.ID())
		c.raiseAlarm(alarm.MetadataUnrepairable.New(fmt.Sprintf(
			"The metadata of %s cannot be repaired: %v. The node may not start again. Check its disk, and make a backup before you stop it. "+
				"If other nodes have current copies of its sessions, restart it with an empty data directory.", c.o.Node, d.RepairErr)))
	case d != c.metadataDamage:
		c.metadataDamage = d
		c.noteIncident(alarm.MetadataDamaged.New(fmt.Sprintf("The metadata of %s has been written again, and nothing was lost. Check the disk of %[1]s.", c.o.Node)))
	}
}

func (c *Cluster) raiseAlarm(a engine.Alarm) {
	if alarms := c.alarms.Load(); alarms != nil {
		alarms.Update(a)
	}
}

func (c *Cluster) clearAlarm(id string) {
	if a := c.alarms.Load(); a != nil {
		a.Clear(id)
	}
}

// slowSync is the duration from which a sync is named as a possible cause of a missing leader.
const slowSync = 100 * time.Millisecond

// describeNoLeader returns the summary of the alarm of a node without a leader.
func (c *Cluster) describeNoLeader() string {
	failed, advice := c.listUnreachable()
	var sentences []string
	if failed != nil {
		sentences = append(sentences, fmt.Sprintf("Node %s cannot reach %s.", c.o.Node, formatUnreachable(failed)))
	}
	if took := c.store.Load().SyncTime(); took >= slowSync {
		sentences = append(sentences, fmt.Sprintf("A disk sync takes %d ms on %s, which slows elections. Use a faster disk, or raise cluster.heartbeat on all nodes.",
			took.Milliseconds(), c.o.Node))
	}
	switch {
	case c.seesOtherLeader():
		return alarm.LeaderElsewhere
	case advice != "":
		return alarm.HandshakeFails + " " + strings.Join(append(sentences, advice), " ")
	}
	return strings.Join(append([]string{alarm.NoLeader}, sentences...), " ")
}

func (c *Cluster) seesOtherLeader() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.peers {
		if p.hasAnswered() && hasLeader(p.state) {
			return true
		}
	}
	return false
}

// listUnreachable returns the members that are down with their last errors, and what to do if any of them refuses this node.
func (c *Cluster) listUnreachable() (failed []unreachable, advice string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.peers {
		if p.lastError != "" && c.isDown(p, time.Now()) {
			failed, advice = append(failed, unreachable{p.name, describePeerError(p.name, p.lastError)}), max(advice, p.advice)
		}
	}
	slices.SortFunc(failed, func(a, b unreachable) int { return strings.Compare(a.address, b.address) })
	return failed, advice
}

// describeOutage returns the summary of the alarm about a member that is down. The caller holds c.mu.
func (p *peer) describeOutage() string {
	summary := fmt.Sprintf("The node has not responded since %s (%s).", p.lastSeen.Format(time.RFC3339), describePeerError(p.name, p.lastError))
	if p.advice != "" {
		return alarm.HandshakeFails + " " + summary + " " + p.advice
	}
	return summary
}
