package listen

import "github.com/lacewing-mqtt/lacewing/engine"

// Endpoint describes an open listener for clients.
type Endpoint struct {
	Listening
	Path         string // of a WebSocket listener
	Zone         string
	RequiresCert bool // clients must present a certificate
	IsEncrypted  bool // it uses TLS or DTLS
	IsProxied    bool // it requires the PROXY protocol
	Engine       *engine.Listener
}

// Endpoints returns the open MQTT listeners, followed by those of gateways.
func (s *Set) Endpoints() []Endpoint {
	var out []Endpoint
	paths := map[*clientListener]string{}
	for _, l := range s.mqttListeners() {
		paths[&l.clientListener] = l.wsOptions.Path
	}
	for _, l := range s.clientListeners() {
		e := Endpoint{Listening: Listening{l.name, l.bound.String()}, Path: paths[l], Zone: l.engine.Info().Zone, RequiresCert: l.requiresCert, Engine: l.engine}
		e.IsEncrypted = l.dtls != nil
		if l.socket != nil {
			o := l.socket.Options()
			e.IsEncrypted = o.TLS != nil
			e.IsProxied = o.ProxyProtocol
		}
		out = append(out, e)
	}
	return out
}
