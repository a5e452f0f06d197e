package listen

import "github.com/lacewing-mqtt/lacewing/engine"

// Endpoint describes an open listener for clients.
type Endpoint struct {
	Listening
	Zone         string
	RequiresCert bool // clients must present a certificate
	Engine       *engine.Listener
}

// Endpoints returns the open MQTT listeners, followed by those of gateways.
func (s *Set) Endpoints() []Endpoint {
	var out []Endpoint
	for _, l := range s.clientListeners() {
		out = append(out, Endpoint{Listening{l.name, l.bound.String()}, l.engine.Info().Zone, l.requiresCert, l.engine})
	}
	return out
}
