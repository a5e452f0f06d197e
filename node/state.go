package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// The reasons of conditions that have no details.
var (
	errJoining    = errors.New("the node is joining a cluster")
	errNoMember   = errors.New("the node is not a member of its cluster")
	errRestoring  = errors.New("the node does not accept clients until a backup is completely restored")
	errApplying   = errors.New("the node does not accept clients until it has applied the cluster's settings")
	errStale      = errors.New("the node does not accept clients until it has caught up with the cluster's metadata")
	errCatchingUp = errors.New("the node does not accept clients until it is part of its cluster")
)

// reasonIf returns the reason of a condition if it applies, and nil otherwise.
func reasonIf(applies bool, reason error) error {
	if applies {
		return reason
	}
	return nil
}

// status returns the node's state. It adds the conditions that the listeners and the engine enforce by themselves to the reported ones.
func (n *Node) status() gate.Status {
	facts := n.gate.Facts()
	facts[gate.Starting] = n.checkServing()
	// What the start is waiting for replaces the general reasons, but adds no condition.
	isCatchingUp := facts[gate.CatchingUp] != nil
	if cause := n.unsafeStart.Load(); cause != nil {
		facts[gate.CatchingUp] = reasonIf(isCatchingUp, *cause)
		if errors.Is(facts[gate.Starting], errStarting) {
			facts[gate.Starting] = *cause
		}
	}
	// The components below are asked only while the node runs, because the start may not have built them yet.
	isRunning := facts[gate.Starting] == nil
	if n.cluster != nil && isRunning {
		outage := cmp.Or(n.cluster.CheckExclusion(), n.cluster.CheckMembership()) // it explains why a new member makes no progress
		facts[gate.CatchingUp] = reasonIf(isCatchingUp, cmp.Or(outage, facts[gate.CatchingUp]))
		facts[gate.Drain] = reasonIf(n.drain.Status() != nil, errDraining)
		facts[gate.NoQuorum] = cmp.Or(outage, n.replicator.CheckReady(), n.checkMinority())
		facts[gate.DiskFull] = n.drain.CheckEvacuation()
		facts[gate.LoginRejected] = n.checkOwnLogins()
		// The role precedes these two conditions, and would hide them. The gate still enforces it, because facts is a copy.
		if facts[gate.Drain] != nil || facts[gate.NoQuorum] != nil {
			facts[gate.Tiebreaker] = nil
		}
	}
	if isRunning {
		facts[gate.ListenerClosed] = n.checkListeners()
	}
	return gate.Derive(facts)
}

// checkOwnLogins returns an error if a plugin's server has never accepted this node's credentials, but accepts those of another member.
// A failure that all nodes share leaves them ready, because a load balancer has no better node to choose.
func (n *Node) checkOwnLogins() error {
	logins := n.plugins.Logins()
	for _, plugin := range sortedKeys(logins) {
		login := logins[plugin]
		if login.Rejection != nil && !login.HasWorked && n.cluster.LogsInElsewhere(plugin) {
			return fmt.Errorf("the server of plugin %s rejects the login of this node, and accepts that of another member; "+
				"correct the plugin's settings on this node (see lacewing ctl plugins list)", plugin)
		}
	}
	return nil
}

// describeService implements cluster.Options.Service. It lists the plugins whose logins work only while the node is serving or
// degraded, because the other members compare their own with them; see checkOwnLogins.
func (n *Node) describeService() cluster.Service {
	service := cluster.Service{State: n.status().State}
	if isClosed(n.serving) {
		service.Listeners = n.describeListeners()
	}
	if service.State != gate.Serving && service.State != gate.Degraded {
		return service
	}
	logins := n.plugins.Logins()
	service.Logins = slices.DeleteFunc(sortedKeys(logins), func(plugin string) bool { return !logins[plugin].Works })
	return service
}

// checkMinority returns an error if the node rejects all clients for lack of a leader. Otherwise readiness needs no leader, because a
// cluster that loses its quorum must not lose all its addresses too.
func (n *Node) checkMinority() error {
	if n.Config().String("cluster.minority.connect") == "refuse_all" && !n.meta.HasLeader() && n.cluster.QuorumLost() {
		return errors.New("the cluster has no leader, so clients are rejected (cluster.minority.connect = refuse_all)")
	}
	return nil
}

// checkReady returns an error if a load balancer should not send clients to this node.
func (n *Node) checkReady() error {
	return cmp.Or(n.status().Check(gate.Ready), reasonIf(n.isAboutToStop.Load(), errAboutToStop))
}

// checkReadyForRole is checkReady, but accepts a tiebreaker that votes and has current copies.
func (n *Node) checkReadyForRole() error {
	if n.isAboutToStop.Load() {
		return cmp.Or(n.checkServing(), errAboutToStop)
	}
	if s := n.status(); s.State != gate.Voting {
		return s.Check(gate.Ready)
	}
	// The state Voting means that no stricter condition applies, and status has ruled out a drain and a lost quorum.
	return reasonIf(len(n.cluster.Servers()) == 0, errNoServer)
}

// CheckLastingRefusal returns the reason if the node rejects all clients, and will do so until an operator acts.
func (n *Node) CheckLastingRefusal() error {
	f := n.gate.Facts()
	err := cmp.Or(f[gate.Outside], f[gate.Salvaged], f[gate.Lone], f[gate.ACLMissing], f[gate.PluginMissing])
	if n.cluster == nil { // on a member, these may belong to a change that is in progress
		return cmp.Or(err, f[gate.Restoring], f[gate.Applying])
	}
	return err
}

// checkWritable returns an error if metadata cannot be changed through this node.
func (n *Node) checkWritable() error {
	err := cmp.Or(n.checkServing(), n.gate.Check(gate.API))
	if err == nil && n.cluster != nil {
		err = n.cluster.CheckMembership()
	}
	return cmp.Or(err, reasonIf(!n.meta.HasLeader(), errors.New("the cluster has no leader: metadata cannot be written")))
}

const (
	stateRecheck = 250 * time.Millisecond // between two checks of a node that rejects clients
	alarmDelay   = 5 * time.Second        // a shorter refusal raises no alarm
	inheritTime  = time.Minute            // how long a first start may wait for the settings of the other nodes before that is critical
)

// enforceState makes the engine, and so every listener and gateway, follow the node's state.
func (n *Node) enforceState() {
	changed := make(chan struct{}, 1)
	// A member without a leader may lack new users, so it reports a failed login as a temporary error.
	n.engine.SetLoginDoubt(n.lacksLeader)
	// This function must not block, so the goroutine below maintains the alarm and disconnects clients.
	n.gate.Follow(func(s gate.Status) {
		code := packet.Success
		if s.Check(gate.Handover) != nil { // the engine of a tiebreaker refuses clients by itself, but takes over from its guests
			code = packet.ServerUnavailable
		}
		n.engine.RefuseClients(code)
		// The client of a single node has no other node to try. After an import has failed, waiting would not help.
		n.engine.HoldLogins(s.Cause == gate.Unmigrated && errors.Is(s.Reason, errImporting) && (n.cluster == nil || n.meta.IsAlone()))
		signal(changed)
	})
	n.background.Go(func() {
		for {
			select {
			case <-changed:
				n.watchRefusal(n.backgroundCtx)
			case <-n.backgroundCtx.Done():
				return
			}
		}
	})
}

// watchRefusal maintains the alarm while the node rejects clients. If the node cannot learn which clients have been banned or deleted,
// it also disconnects them. It repeats that, because a login may have begun earlier.
func (n *Node) watchRefusal(ctx context.Context) {
	defer n.engine.Alarms().Clear(alarm.NotServing.ID())
	for began := time.Now(); ; {
		s := gate.Derive(n.gate.Facts())
		if s.Check(gate.Devices) == nil || s.Cause == gate.Tiebreaker { // a tiebreaker is meant to reject clients
			return
		}
		isNoMember := s.State == gate.Retired || s.Cause == gate.Expected
		if isNoMember {
			n.engine.DisconnectClients(ctx, errNoMember.Error())
		} else if s.Cause == gate.Refused {
			n.engine.DisconnectClients(ctx, "the node is refused by its cluster")
		} else if err := n.meta.WriteErr(); err != nil && n.gate.Has(gate.Stale) {
			if count := n.engine.DisconnectClients(ctx, "the node cannot store changes of bans and users"); count > 0 {
				n.log.Error("clients disconnected: the node cannot store metadata", "clients", count, "err", err)
			}
		}
		// An empty summary clears the alarm.
		summary := ""
		if time.Since(began) >= alarmDelay && s.Cause != gate.CatchingUp { // that ends by itself, or has alarms of its own
			summary = s.Reason.Error()
		}
		a := alarm.NotServing.New(summary)
		isPlanned := s.Cause == gate.Outside || s.Cause == gate.Joining || s.Cause == gate.Stale // by a leave, a join or a restart
		mayStillInherit := s.Cause == gate.Inheriting && time.Since(began) < inheritTime
		if isPlanned || mayStillInherit {
			a.Severity = alarm.Warning
		}
		admin.SetAlarm(n.engine.Alarms(), a)
		if summary != "" {
			n.engine.Alarms().Update(a) // its severity can change by itself
		}
		if !periodic.Sleep(ctx, stateRecheck) {
			return
		}
	}
}

// lacksLeader reports whether the node is in a cluster whose metadata has no leader.
func (n *Node) lacksLeader() bool { return !n.meta.HasLeader() && len(n.meta.Members()) > 1 }

var (
	errTiebreaker = errors.New("the node is a tiebreaker, which serves no clients (cluster.role)")
	errNoServer   = errors.New("the node is a tiebreaker, but its cluster has no server; run lacewing ctl cluster join NODE, or remove cluster.role and restart it")
)

// checkRole returns an error if a node cannot have the role that is configured.
func checkRole(cfg *config.Config) error {
	if cfg.IsTiebreaker() && cfg.String("cluster.listen") == "off" {
		return errors.New("cluster.role = tiebreaker needs the cluster port, but cluster.listen is off; remove one of the two settings")
	}
	return nil
}

// takeRole fixes the node's role until it stops.
func (n *Node) takeRole() error {
	if err := checkRole(n.Config()); err != nil {
		return &StartError{What: "invalid configuration", Err: err, Code: ExitConfig}
	}
	n.gate.Set(gate.Tiebreaker, reasonIf(n.Config().IsTiebreaker(), errTiebreaker))
	return nil
}

// IsTiebreaker reports whether the node was started with cluster.role = tiebreaker.
func (n *Node) IsTiebreaker() bool { return n.gate.Has(gate.Tiebreaker) }
