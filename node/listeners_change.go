package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/settings"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/node/internal/listen"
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
		return errors.Join(err, n.apply(context.WithoutCancel(ctx), old, refresh))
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

// reportClosedListeners maintains the alarm about configured listeners that could not be opened.
func (n *Node) reportClosedListeners() {
	var reasons, stored []string
	failures := n.listeners.Failures()
	if len(failures) > 0 {
		for _, l := range n.Config().Listeners() {
			if err := failures[l.Key()]; err != nil {
				reasons = append(reasons, l.Key()+": "+err.Error(), "fix the cause, and open it with lacewing ctl listeners restart "+listen.Name(l))
			}
		}
		for _, o := range n.ownConfig().Overrides() {
			if failures[config.ListenerOf(o.Key)] != nil {
				stored = append(stored, o.Key)
			}
		}
	}
	if len(stored) > 0 {
		reasons = append(reasons, "to return all nodes to their configuration files instead, run lacewing ctl config unset "+strings.Join(stored, " "))
	}
	for _, key := range n.Config().WithheldListeners() {
		reasons = append(reasons, key+": its address was changed at runtime, but this node's configuration file does not define the listener",
			"add it to the file and run lacewing ctl reload configuration, or remove the address from all nodes with lacewing ctl config unset "+key)
	}
	admin.SetAlarm(n.engine.Alarms(), alarm.ListenerClosed.New(strings.Join(reasons, "; ")))
}
