package nodes

import (
	"context"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

const (
	askListeners          admin.Query[struct{}, []api.Listener]          = "listeners"
	askSwitchListener     admin.Query[listenerSwitch, bool]              = "listener.switch"
	askCertificates       admin.Query[struct{}, []api.ServerCertificate] = "certificates"
	askReloadCertificates admin.Query[struct{}, bool]                    = "certificates.reload"
)

// Listeners controls the MQTT listeners of a node and their certificates. Its errors are shown to operators.
type Listeners interface {
	// ConfiguredListeners returns all configured listeners, open or closed.
	ConfiguredListeners() []api.Listener
	StopListener(name string) error
	RestartListener(name string) error
	// Certificates returns the certificates that the node presents.
	Certificates() []api.ServerCertificate
	// ReloadCertificates reads the certificate files again. Its error is shown to operators.
	ReloadCertificates() error
}

// listenerSwitch tells a node to stop or restart a listener.
type listenerSwitch struct {
	Name string
	Open bool
}

// ConfiguredListeners lists the MQTT listeners of all nodes.
func (s *Service) ConfiguredListeners(ctx context.Context) (api.Listeners, error) {
	items, err := admin.Collect(ctx, s.cluster, askListeners)
	return api.Listeners{Items: items}, err
}

// SwitchListener restarts a node's listener if open is true, and otherwise stops it. Errors: UnknownNode, NodeDown,
// Conflict.
func (s *Service) SwitchListener(ctx context.Context, node, name string, open bool) error {
	_, err := askSwitchListener.Ask(ctx, s.cluster, node, listenerSwitch{name, open})
	return err
}

func (s *Service) answerListeners(q admin.Queries) {
	own := s.listeners
	askListeners.Answer(q, func(context.Context, struct{}) ([]api.Listener, error) {
		return own.ConfiguredListeners(), nil
	})
	askSwitchListener.Answer(q, func(_ context.Context, sw listenerSwitch) (bool, error) {
		do := own.StopListener
		if sw.Open {
			do = own.RestartListener
		}
		if err := do(sw.Name); err != nil {
			return false, &admin.Error{Kind: admin.Conflict, Message: err.Error()}
		}
		return true, nil
	})
	askCertificates.Answer(q, func(context.Context, struct{}) ([]api.ServerCertificate, error) { return own.Certificates(), nil })
	askReloadCertificates.Answer(q, func(context.Context, struct{}) (bool, error) {
		if err := own.ReloadCertificates(); err != nil {
			return false, &admin.Error{Kind: admin.Conflict, Message: s.cluster.NodeName() + ": " + err.Error()}
		}
		return true, nil
	})
}

// Certificates lists the server certificates of all nodes.
func (s *Service) Certificates(ctx context.Context) (api.ServerCertificates, error) {
	items, err := admin.Collect(ctx, s.cluster, askCertificates)
	return api.ServerCertificates{Items: items}, err
}

// ReloadCertificates makes all nodes read their certificate files again. Errors: Conflict.
func (s *Service) ReloadCertificates(ctx context.Context) error {
	_, err := askReloadCertificates.TellAll(ctx, s.cluster, struct{}{})
	return err
}
