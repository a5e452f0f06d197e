package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/control"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
)

// members implements the cluster membership operations of the node API.
type members Node

var _ control.Members = (*members)(nil)

var errNoCluster = errors.New("clustering is disabled on this node (cluster.listen = off)")

// joinUnlessDuplicate calls joinCluster. If another process runs with this node's ID, it fails the start, or the node if that
// turns out later.
func (n *Node) joinUnlessDuplicate(ctx context.Context) error {
	if n.cluster == nil {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	unique := n.cluster.Unique()
	context.AfterFunc(unique, func() {
		cancel()
		n.fail(n.data.Unusable(context.Cause(unique)))
	})
	err := n.joinCluster(ctx)
	if unique.Err() != nil {
		return n.data.Unusable(context.Cause(unique))
	}
	return err
}

// Status implements control.Members.
func (m *members) Status() (api.ClusterStatus, error) {
	if m.cluster == nil {
		return api.ClusterStatus{}, errNoCluster
	}
	n := (*Node)(m)
	s, err := n.cluster.Status()
	s.Drain = n.drain.Status()
	links := n.linkStates()
	for i, m := range s.Members {
		if state, known := links[n.meta.View().HomeOf(m.Id)]; known {
			s.Members[i].Link = &state
		} else if m.Id != n.cluster.Self() {
			s.Members[i].Link = new(api.Down)
		}
	}
	return s, err
}

// ConfirmedStatus implements control.Members.
func (m *members) ConfirmedStatus(ctx context.Context) (api.ClusterStatus, error) {
	s, err := m.Status()
	if err == nil {
		m.cluster.ConfirmStatus(ctx, &s)
	}
	return s, err
}

// linkStates returns the state of the link to each other home, by home ID.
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

// afterChange applies the metadata that the node has after a membership change. If the change failed with err, it
// only returns err.
func (m *members) afterChange(ctx context.Context, err error) error {
	if err != nil {
		return err
	}
	n := (*Node)(m)
	if err = n.meta.AwaitLeader(ctx, admin.ChangeTimeout); err == nil { // a node that has just joined has an empty view
		err = n.createDefaultUsers(ctx)
	}
	n.inherit(ctx, func(context.Context) {})
	if cause := n.awaitInherited(ctx); cause != nil {
		err = errors.Join(err, fmt.Errorf("%w: the node has joined, but does not accept clients yet: %w", cluster.ErrUnfinished, cause))
	}
	rejected, pluginErr := n.applyMetadata(ctx, true)
	if cause := errors.Join(rejected, pluginErr); cause != nil {
		err = errors.Join(err, fmt.Errorf("the membership has changed, but the node cannot apply its settings: %w", cause))
	}
	return err
}

// afterReplacement is afterChange for a change that has replaced the metadata, and with it the configured credentials.
func (m *members) afterReplacement(ctx context.Context, err error) error {
	if err == nil {
		err = m.credentials.Forget()
	}
	return m.afterChange(ctx, err)
}

// Join implements control.Members.
func (m *members) Join(ctx context.Context, address string, force bool) error {
	if m.cluster == nil {
		return errNoCluster
	}
	if m.isConfined {
		return errConfined
	}
	m.replacement.mu.Lock()
	defer m.replacement.mu.Unlock()
	if m.replacement.hasJoined && m.cluster.IsWith(ctx, address) { // a script that replaces a node expects its join to succeed
		return nil
	}
	return m.join(ctx, address, force)
}

// join implements Join. The caller holds replacement.mu.
func (m *members) join(ctx context.Context, address string, force bool) error {
	n := (*Node)(m)
	alone := len(m.cluster.Peers()) == 0
	if alone {
		streams := n.mgmt.services.Streams
		defer func() {
			if !m.cluster.WillRestart() {
				streams.Resume(context.WithoutCancel(ctx))
			}
		}()
		if err := streams.Suspend(ctx); err != nil {
			return fmt.Errorf("%w: %w", cluster.ErrRefused, err)
		}
	}
	hasBegun := false
	err := m.cluster.Join(ctx, address, force, func(requiresLogin bool) error {
		hasBegun = true
		n.gate.Set(gate.Joining, errJoining)
		return m.prepareJoin(ctx, requiresLogin, force)
	})
	if !hasBegun {
		return err
	}
	if err == nil || errors.Is(err, cluster.ErrUnfinished) {
		n.gate.Set(gate.Expected, nil)
	}
	if errors.Is(err, cluster.ErrUnfinished) {
		n.goBackground(m.finishJoin)
		return err
	}
	defer n.gate.Set(gate.Joining, nil)
	if err != nil && (!alone || len(m.cluster.Peers()) == 0) {
		err = errors.Join(err, n.setJoining(false)) // the membership is unchanged
	}
	if m.awaitsRestart() {
		return err
	}
	joined := err == nil
	err = m.afterReplacement(ctx, err)
	if joined {
		n.awaitSafeStart(ctx, true)
		err = errors.Join(err, n.awaitCatchUp(ctx))
	}
	return err
}

// prepareJoin ends the logins that the node's own metadata has granted. What anonymous clients have published must not enter a cluster
// that would have refused them.
func (m *members) prepareJoin(ctx context.Context, requiresLogin, force bool) error {
	n := (*Node)(m)
	discards := requiresLogin && !n.requiresLogin() && !n.gate.Has(gate.Outside)
	if held := n.engine.Contents(); discards && !force && held.Retained+held.Delayed > 0 {
		return fmt.Errorf("%w: this node admits anonymous clients and the cluster does not, so joining deletes its retained and delayed messages; "+
			"confirm with --force (force: true), or keep them by turning mqtt.allow_anonymous off first", cluster.ErrRefused)
	}
	n.engine.DisconnectClients(ctx, errJoining.Error())
	if discards {
		delayed, err := n.engine.DeleteDelayed(ctx, engine.DelayedQuery{})
		if err != nil {
			return err
		}
		if retained := n.engine.CleanRetained("#"); retained+delayed > 0 {
			n.logging.Always.Warn("deleted the messages that anonymous clients may have published", "node", n.name, "retained", retained, "delayed", delayed)
		}
	}
	return n.setJoining(true)
}

// requiresLogin reports whether the default listeners reject anonymous clients from other machines.
func (n *Node) requiresLogin() bool {
	isServing := isClosed(n.serving)
	return !n.Config().Zone("external").Anonymous.IsOpen(isServing && n.engine.HasLogins()) || (isServing && n.plugins.Strict())
}

// finishJoin continues a join whose request has ended. Clients are rejected until the cluster's metadata is in effect.
func (m *members) finishJoin(ctx context.Context) {
	n := (*Node)(m)
	if n.awaitSync(ctx) != nil || m.awaitsRestart() {
		return
	}
	if err := m.afterReplacement(ctx, nil); err != nil {
		n.log.Error("cannot apply the cluster's metadata", "err", err)
	}
	n.awaitSafeStart(ctx, true)
	n.gate.Set(gate.Joining, nil)
}

// Leave implements control.Members. With now, the node leaves even if it has not been drained.
func (m *members) Leave(ctx context.Context, now bool) error {
	if m.cluster == nil {
		return errNoCluster
	}
	n := (*Node)(m)
	if !now {
		if err := m.awaitSafeLeave(ctx); err != nil {
			return err
		}
		m.commitDeliveries(ctx)
	}
	err := n.cluster.Leave(ctx, n.saveParting)
	if err != nil && !errors.Is(err, cluster.ErrUnfinished) || m.awaitsRestart() {
		return err
	}
	ctx = context.WithoutCancel(ctx) // the request may have ended during the wait for the other nodes
	n.drain.Stop()
	if n.Config().String("cluster.discovery") == cluster.Manual {
		return errors.Join(err, m.afterReplacement(ctx, nil))
	}
	return errors.Join(err, m.afterReplacement(ctx, n.setJoining(true))) // discovery makes it join again at its next start
}

// A drained node still passes on a message now and then, so a leave waits for a moment in which it has none.
const (
	safeLeaveTimeout  = 10 * time.Second
	safeLeaveInterval = 20 * time.Millisecond
)

// awaitSafeLeave returns the result of checkSafeLeave. During a drain, it waits for that to succeed.
func (m *members) awaitSafeLeave(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, safeLeaveTimeout)
	defer cancel()
	for {
		err := m.checkSafeLeave(ctx)
		if err == nil || m.drain.Status() == nil {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(safeLeaveInterval):
		}
	}
}

// commitDeliveries commits the ends of this node's last deliveries, which the adopter of its journal would otherwise send again. A store
// that fails does not keep the node in the cluster.
func (m *members) commitDeliveries(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, safeLeaveTimeout)
	defer cancel()
	if err := m.engine.Sync(ctx); err != nil {
		m.log.Warn("cannot commit the store before leaving: other nodes may repeat its last messages", "err", err)
	}
}

// checkSafeLeave returns an error if the cluster would lose something if the node left now.
func (m *members) checkSafeLeave(ctx context.Context) error {
	if s := m.drain.Remaining(); len(m.cluster.Peers()) > 0 && !s.Done {
		return fmt.Errorf("%w: the node still has %d sessions, %d messages for other nodes, web hooks or bridges, and %d delayed messages: drain the node first, or leave with --now and the cluster loses them",
			cluster.ErrRefused, s.Sessions, s.Messages, s.Delayed)
	}
	if s := m.cluster.ConfirmedReplication(ctx); m.replicator.Replicated() && !s.SafeToStop {
		return fmt.Errorf("%w: replicated sessions would become unavailable: wait until all copies are current, or leave with --now. %s",
			cluster.ErrRefused, strings.Join(s.Reasons, " "))
	}
	return nil
}

// awaitsRestart reports whether a membership change makes the node restart, and rejects clients until then. The caller must
// then respond at once, before the node closes its connection. The start applies the new metadata.
func (m *members) awaitsRestart() bool {
	if !m.cluster.WillRestart() {
		return false
	}
	m.gate.Set(gate.CatchingUp, errCatchingUp)
	if err := m.credentials.Forget(); err != nil { // the start would take the configured credentials for deleted ones
		m.log.Error("cannot reset the record of the configured credentials", "err", err)
	}
	return true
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
		return errors.New("recovery needs --force (force: true): it keeps metadata changes that the lost nodes never confirmed, and those nodes must never return with their data")
	}
	return m.afterChange(ctx, m.cluster.Recover(ctx))
}

// UndoRecovery implements control.Members.
func (m *members) UndoRecovery(ctx context.Context) error {
	if m.cluster == nil {
		return errNoCluster
	}
	return m.cluster.UndoRecovery(ctx)
}

// Drain implements control.Members.
func (m *members) Drain(ctx context.Context, force bool) error {
	if m.cluster == nil {
		return errNoCluster
	}
	if force {
		return m.drain.Start()
	}
	return m.mgmt.services.Monitor.GuardDrain(ctx, m.drain.Start)
}

// StopDrain implements control.Members.
func (m *members) StopDrain() {
	if m.cluster != nil {
		m.drain.Stop()
	}
}
