package settings

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// A disconnected client cannot be rolled back, so the nodes check a change of MQTT listeners before it is stored.
const (
	askPrepareListeners admin.Query[config.Overrides, ListenerEffect] = "listeners.prepare"
	askOpenListeners    admin.Query[struct{}, ListenerState]          = "listeners.open"
	askReleaseListeners admin.Query[struct{}, struct{}]               = "listeners.release"
)

// ListenerEffect is what a change would do to the MQTT listeners of a node.
type ListenerEffect struct {
	Changed      []string // the keys of the listeners that it adds or changes
	Warnings     []string // about those listeners
	Clients      int      // the connections that it would end
	Disconnected int      // as in [ListenerState], before the change
}

// ListenerState describes the MQTT listeners of a node after a change.
type ListenerState struct {
	Failures     map[string]string // why listeners are not open, by key
	Disconnected int               // the clients that changes have disconnected since the node started
}

// Verify returns the number of clients that the change has disconnected, and an error if one of its listeners has failed.
func (e ListenerEffect) Verify(after ListenerState) (disconnected int, err error) {
	for _, key := range e.Changed {
		if why, failed := after.Failures[key]; failed {
			err = errors.Join(err, errors.New(why))
		}
	}
	return max(after.Disconnected-e.Disconnected, 0), err
}

// WarnOfDisconnected tells the caller how many clients a change of listeners has disconnected.
func WarnOfDisconnected(ctx context.Context, clients int) {
	if clients == 1 {
		admin.Warn(ctx, "the change of listeners disconnected 1 client")
	} else if clients > 1 {
		admin.Warn(ctx, "the change of listeners disconnected %d clients", clients)
	}
}

// WithDisconnected adds to the error of a change that is undone how many clients it has already disconnected.
func WithDisconnected(err error, clients int) error {
	if clients == 0 {
		return err
	}
	return fmt.Errorf("%w; clients that it had already disconnected: %d", err, clients)
}

func (s *Service) answerListeners(q admin.Queries) {
	askPrepareListeners.Answer(q, func(_ context.Context, o config.Overrides) (ListenerEffect, error) {
		effect, err := s.host.PrepareListeners(s.host.ConfigWith(o))
		if err != nil {
			return effect, refuseFor(s.cluster.NodeName(), err)
		}
		return effect, nil
	})
	askOpenListeners.Answer(q, func(ctx context.Context, _ struct{}) (ListenerState, error) { return s.host.OpenListeners(ctx) })
	askReleaseListeners.Answer(q, func(context.Context, struct{}) (struct{}, error) {
		s.host.ReleaseListeners()
		return struct{}{}, nil
	})
}

// listenerNodes returns the nodes that take part in a change of listeners. There are none for other changes.
func (p *plan) listenerNodes() []admin.Node {
	if len(p.listeners()) == 0 {
		return nil
	}
	return p.respondingNodes()
}

// prepareListeners has the nodes check the planned listeners, and returns how many clients they would disconnect. The caller must
// call releaseListeners, even after an error.
func (s *Service) prepareListeners(ctx context.Context, p *plan) (clients int, err error) {
	type nodeEffect = admin.Of[ListenerEffect]
	all, err := admin.Gather(ctx, s.cluster, p.listenerNodes(), admin.ChangeTimeout, func(ctx context.Context, n admin.Node) (nodeEffect, error) {
		effect, err := askPrepareListeners.With(overridesOf(p.after, n.ID()))(ctx, n)
		return nodeEffect{Node: n.Name(), Value: effect}, err
	})
	p.effects = map[string]ListenerEffect{}
	for _, result := range all {
		effect := result.Value
		p.effects[effect.Node] = effect.Value
		clients += effect.Value.Clients
	}
	return clients, err
}

func (p *plan) releaseListeners(ctx context.Context) {
	admin.OnEach(context.WithoutCancel(ctx), p.listenerNodes(), askReleaseListeners.With(struct{}{})) // a reservation also expires
}

// openListeners has the nodes open the stored listeners, and adds the outcome to out.
func (p *plan) openListeners(ctx context.Context, out *api.OverridesChanged) error {
	nodes := p.listenerNodes()
	states, errs := admin.OnEach(ctx, nodes, askOpenListeners.With(struct{}{}))
	var failure error
	for i, n := range nodes {
		effect, hasChecked := p.effects[n.Name()]
		if errs[i] != nil {
			admin.Warn(ctx, "node %s has not confirmed that its listeners are open: %v", n.Name(), errs[i])
		}
		if errs[i] != nil || !hasChecked {
			if !slices.Contains(out.PendingNodes, n.Name()) {
				out.PendingNodes = append(out.PendingNodes, n.Name())
			}
			continue
		}
		disconnected, err := effect.Verify(states[i])
		if err != nil && failure == nil {
			failure = fmt.Errorf("the change was undone, because it failed on node %s: %w", n.Name(), err)
		}
		out.DisconnectedClients += disconnected
	}
	if failure != nil {
		return WithDisconnected(failure, out.DisconnectedClients)
	}
	p.warnOfListeners(ctx)
	WarnOfDisconnected(ctx, out.DisconnectedClients)
	return nil
}

// warnOfListeners tells the caller what the nodes have found when they checked the listeners.
func (p *plan) warnOfListeners(ctx context.Context) {
	warned := map[string][]string{} // nodes by warning
	for _, node := range slices.Sorted(maps.Keys(p.effects)) {
		for _, warning := range p.effects[node].Warnings {
			warned[warning] = append(warned[warning], node)
		}
	}
	for _, warning := range slices.Sorted(maps.Keys(warned)) {
		admin.Warn(ctx, "on %s: %s", strings.Join(warned[warning], ", "), warning)
	}
}

// warnOfValues tells the caller of a change or a dry run which values are probably mistakes.
func (s *Service) warnOfValues(ctx context.Context, p *plan) {
	admin.WarnAll(ctx, p.warnings)
	p.warnOfLastWebHookRule(ctx)
	for _, listener := range slices.Sorted(maps.Keys(p.listeners())) {
		name := strings.TrimSpace(p.Set[listener+".tenant"])
		if name != "" && !slices.ContainsFunc(s.cluster.Store.View().Tenants(), func(t raftstore.Tenant) bool { return t.Name == name }) {
			admin.Warn(ctx, "%s refuses all clients until the tenant %s exists", listener, name)
		}
	}
}
