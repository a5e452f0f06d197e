package diagnosis

import (
	"context"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

const (
	askListeners      admin.Query[struct{}, []api.Listener] = "listeners"
	askSwitchListener admin.Query[listenerSwitch, bool]     = "listener.switch"
)

// Listeners controls the MQTT listeners of a node. Its errors are shown to operators.
type Listeners interface {
	// ConfiguredListeners returns all configured listeners, open or closed.
	ConfiguredListeners() []api.Listener
	StopListener(name string) error
	RestartListener(name string) error
}

// listenerSwitch tells a node to stop or restart a listener.
type listenerSwitch struct {
	Name string
	Open bool
}

// Listeners lists the MQTT listeners of all nodes.
func (m *Monitor) Listeners(ctx context.Context) (api.Listeners, error) {
	items, err := admin.Collect(ctx, m.admin, askListeners)
	return api.Listeners{Items: items}, err
}

// SwitchListener restarts a node's listener if open is true, and otherwise stops it. Errors: UnknownNode, NodeDown,
// ConfigRefused.
func (m *Monitor) SwitchListener(ctx context.Context, node, name string, open bool) error {
	_, err := askSwitchListener.Ask(ctx, m.admin, node, listenerSwitch{name, open})
	return err
}

func (m *Monitor) answerListeners(q admin.Queries) {
	own := m.o.Listeners
	if own == nil {
		return
	}
	askListeners.Answer(q, func(context.Context, struct{}) ([]api.Listener, error) {
		return own.ConfiguredListeners(), nil
	})
	askSwitchListener.Answer(q, func(_ context.Context, s listenerSwitch) (bool, error) {
		do := own.StopListener
		if s.Open {
			do = own.RestartListener
		}
		if err := do(s.Name); err != nil {
			return false, &admin.Error{Kind: admin.ConfigRefused, Message: err.Error()}
		}
		return true, nil
	})
}
