package diagnosis

import (
	"context"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

const (
	askListeners      = "listeners"
	askSwitchListener = "listener.switch"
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
	all, err := admin.Ask[[]api.Listener](ctx, m.admin, "", askListeners, struct{}{})
	out := api.Listeners{Items: []api.Listener{}}
	for _, of := range all {
		out.Items = append(out.Items, of.Value...)
	}
	return out, err
}

// SwitchListener restarts a node's listener if open is true, and otherwise stops it. Errors: UnknownNode, NodeDown,
// ConfigRefused.
func (m *Monitor) SwitchListener(ctx context.Context, node, name string, open bool) error {
	_, err := admin.Ask[bool](ctx, m.admin, node, askSwitchListener, listenerSwitch{name, open})
	return err
}

func (m *Monitor) answerListeners(q admin.Questions) {
	own := m.o.Listeners
	if own == nil {
		return
	}
	admin.Answer(q, askListeners, func(context.Context, struct{}) ([]api.Listener, error) {
		return own.ConfiguredListeners(), nil
	})
	admin.Answer(q, askSwitchListener, func(_ context.Context, s listenerSwitch) (bool, error) {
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
