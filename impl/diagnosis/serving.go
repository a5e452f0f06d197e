package diagnosis

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// servingInterval is how often a node that serves no clients checks whether another node does.
const servingInterval = 5 * time.Second

// describeIdlePeers returns the states of the other nodes, or "" if one of them serves clients or there is none.
func (m *Monitor) describeIdlePeers(ctx context.Context) string {
	peers := m.cluster.Peers()
	ctx, cancel := context.WithTimeout(ctx, admin.NodeTimeout/2) // the request for a drain may itself be a call from another node
	defer cancel()
	states, errs := admin.OnEach(ctx, peers, func(ctx context.Context, n admin.Node) (gate.State, error) {
		r, err := askState.With(struct{}{})(ctx, n)
		if err == nil && r.Tiebreaker {
			return gate.Voting, nil
		}
		if err != nil || r.AboutToDrain || conv.Deref(r.Draining) {
			return gate.Draining, err
		}
		state := gate.State(conv.Or(r.State, string(gate.Serving)))
		if state == gate.Serving {
			cancel()
		}
		return state, nil
	})
	var parts []string
	for i, n := range peers {
		switch {
		case errs[i] != nil:
			parts = append(parts, n.Name()+" is not responding")
		case states[i] == gate.Serving:
			return ""
		case states[i] == gate.Voting:
			parts = append(parts, n.Name()+" is a tiebreaker")
		default:
			parts = append(parts, n.Name()+" is "+string(states[i]))
		}
	}
	return strings.Join(parts, ", ")
}

// GuardDrain calls start, unless no other node serves clients. Two nodes that are drained at the same time do not count on each other.
func (m *Monitor) GuardDrain(ctx context.Context, start func() error) error {
	m.drainRequests.Add(1)
	defer m.drainRequests.Add(-1)
	if m.o.Status().State != gate.Draining && !m.o.IsTiebreaker {
		if idle := m.describeIdlePeers(ctx); idle != "" {
			return fmt.Errorf("no other node serves clients (%s), so a drain would lock out every client; "+
				"resume or start another node first, or run on this node: lacewing ctl cluster drain --force", idle)
		}
	}
	return start()
}

// watchServing maintains the alarm about a cluster in which no node serves clients. A node that serves them asks nobody.
func (m *Monitor) watchServing(ctx context.Context) {
	alarms := m.o.Engine.Alarms()
	isRefusal := func(a engine.Alarm) bool { return a.ID == alarm.NotServing.ID() } // a brief refusal has no alarm
	m.o.Engine.Scheduler().Run(ctx, servingInterval, func() periodic.Pace {
		state, idle := m.o.Status().State, ""
		if state == gate.Draining || state == gate.Closed && slices.ContainsFunc(alarms.List(), isRefusal) {
			idle = m.describeIdlePeers(ctx)
		}
		if idle == "" || ctx.Err() != nil {
			alarms.Clear(alarm.NoServingNode.ID())
			return periodic.Relaxed
		}
		alarms.Update(alarm.NoServingNode.New(fmt.Sprintf(`%s is %s, %s. To resume a drained node, run "lacewing ctl cluster drain --stop" on it.`, m.o.Node, state, idle)))
		return periodic.Steady
	})
}
