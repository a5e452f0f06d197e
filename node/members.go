package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/lacewing-mqtt/lacewing/cluster"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/control"
)

// members is the node's place in its cluster, as operators see and change it.
type members Node

var _ control.Members = (*members)(nil)

var errNoCluster = errors.New("the node has no cluster port (cluster.listen = off)")

// Status implements control.Members.
func (m *members) Status() (api.ClusterStatus, error) {
	if m.cluster == nil {
		return api.ClusterStatus{}, errNoCluster
	}
	n := (*Node)(m)
	s, err := n.cluster.Status()
	s.Drain = n.drainStatus()
	links := n.linkStates()
	for i, m := range s.Members {
		if state, known := links[m.Id]; known {
			s.Members[i].Link = &state
		} else if m.Id != n.cluster.Self() {
			s.Members[i].Link = new(api.Down)
		}
	}
	return s, err
}

// linkStates are those of the links by the identity of the other node.
func (n *Node) linkStates() map[string]api.ClusterMemberLink {
	out := map[string]api.ClusterMemberLink{}
	for _, l := range n.engine.Links() {
		state := api.Down
		switch {
		case l.Up && l.Late:
			state = api.Late
		case l.Up:
			state = api.Up
		}
		out[l.Peer] = state
	}
	return out
}

// changed puts into effect what a change of membership has brought.
func (m *members) changed(ctx context.Context, err error) error {
	if err != nil {
		return err
	}
	n := (*Node)(m)
	return errors.Join(n.firstUsers(ctx), n.Reconfigure(ctx), n.protect(ctx), n.plugins.Sync(ctx))
}

// Join implements control.Members.
func (m *members) Join(ctx context.Context, address string, force bool) error {
	if m.cluster == nil {
		return errNoCluster
	}
	n := (*Node)(m)
	alone := len(m.cluster.Peers()) == 0
	if err := n.arrive(true); err != nil {
		return err
	}
	n.refuse(joins, true)
	defer n.refuse(joins, false)
	err := m.cluster.Join(ctx, address, force)
	if err != nil && (!alone || len(m.cluster.Peers()) == 0) {
		err = errors.Join(err, n.arrive(false)) // it is where it was
	}
	return m.changed(ctx, err)
}

// Leave implements control.Members. now: with what the node has.
func (m *members) Leave(ctx context.Context, now bool) error {
	if m.cluster == nil {
		return errNoCluster
	}
	n := (*Node)(m)
	if s := n.undrained(); !now && len(n.cluster.Peers()) > 0 && !s.Done {
		return fmt.Errorf("%w: %d sessions, %d messages for other nodes and %d delayed ones are here: drain the node first, or have the cluster give them up",
			cluster.ErrRefused, s.Sessions, s.Messages, s.Delayed)
	}
	if err := n.cluster.Leave(ctx); err != nil {
		return err
	}
	n.stopDrain()
	if n.Config().String("cluster.discovery") == cluster.Manual {
		return m.changed(ctx, nil)
	}
	return m.changed(ctx, n.arrive(true)) // at its next start
}

// ForceLeave implements control.Members.
func (m *members) ForceLeave(ctx context.Context, name string) error {
	if m.cluster == nil {
		return errNoCluster
	}
	return m.cluster.ForceLeave(ctx, name)
}

// Recover implements control.Members.
func (m *members) Recover(ctx context.Context, force bool) error {
	switch {
	case m.cluster == nil:
		return errNoCluster
	case !force:
		return errors.New("it needs --force (force: true): entries that the lost nodes had not confirmed are kept, and the nodes must never come back with their data")
	}
	return m.changed(ctx, m.cluster.Recover(ctx))
}

// Drain implements control.Members.
func (m *members) Drain() error {
	if m.cluster == nil {
		return errNoCluster
	}
	return (*Node)(m).beginDrain()
}

// StopDrain implements control.Members.
func (m *members) StopDrain() { (*Node)(m).stopDrain() }
