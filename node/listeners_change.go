package node

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/settings"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

func changesListeners(changes []config.Change) bool {
	return slices.ContainsFunc(changes, func(c config.Change) bool { return config.ListenerOf(c.Key) != "" })
}

// applyReloaded is apply for a reloaded file. It checks the changed listeners first, and opens them afterward.
func (n *Node) applyReloaded(ctx context.Context, next *config.Config, refresh plugins.Refresh) error {
	old := n.Config()
	if !changesListeners(config.Diff(old, next)) {
		return n.apply(ctx, next, refresh)
	}
	defer n.listeners.Release()
	effect, err := controlled{n}.PrepareListeners(next)
	if err != nil {
		return fmt.Errorf("%w; nothing was changed", err)
	}
	if err := n.apply(ctx, next, refresh); err != nil {
		return err
	}
	n.openListeners(false)
	disconnected, err := effect.Verify(n.listenerState())
	if err != nil {
		defer n.openListeners(false)
		return errors.Join(settings.WithDisconnected(err, disconnected), n.apply(context.WithoutCancel(ctx), old, refresh))
	}
	admin.WarnAll(ctx, effect.Warnings)
	settings.WarnOfDisconnected(ctx, disconnected)
	return nil
}

// PrepareListeners implements settings.Host.
func (n controlled) PrepareListeners(next *config.Config) (none settings.ListenerEffect, err error) {
	if err := errors.Join(n.checkServing(), validateForEngine(next)); err != nil {
		return none, err
	}
	if n.isImporting() {
		return none, errors.New("listeners cannot change while an import is being applied")
	}
	return n.listeners.Prepare(next)
}

// OpenListeners implements settings.Host.
func (n controlled) OpenListeners(ctx context.Context) (settings.ListenerState, error) {
	if err := n.checkServing(); err != nil {
		return settings.ListenerState{}, admin.NodeDownError(n.name, err)
	}
	rejected, _ := n.applyMetadata(ctx, false) // a plugin that fails has its own alarm
	return n.listenerState(), rejected
}

// ReleaseListeners implements settings.Host.
func (n controlled) ReleaseListeners() { n.listeners.Release() }

func (n *Node) listenerState() settings.ListenerState {
	state := settings.ListenerState{Failures: map[string]string{}, Disconnected: n.listeners.Disconnected()}
	for key, err := range n.listeners.Failures() {
		state.Failures[key] = err.Error()
	}
	return state
}

// openListeners gives the MQTT listeners their configured settings, and opens those that are closed. With retry, it also tries those
// that have failed.
func (n *Node) openListeners(retry bool) {
	n.listeners.OpenMissing(retry)
	n.reportClosedListeners()
}

// retryListeners opens the listeners whose files have returned.
func (n *Node) retryListeners() error {
	if len(n.closedListeners.keys()) == 0 || n.isImporting() {
		return nil
	}
	defer n.reportClosedListeners()
	return n.listeners.RetryFiles()
}

// reviewListeners opens the listeners that an abandoned import has left closed. That would be a third of a resting node's work, and only a
// request can have begun an import there.
func (n *Node) reviewListeners() {
	if wasReviewed := n.areListenersReviewed.Swap(true); !wasReviewed || !n.engine.Scheduler().IsResting() {
		n.openListeners(false)
	}
}
