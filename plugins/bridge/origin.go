package bridge

import (
	"fmt"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// The engine adds, checks and removes the origins of messages, as it does for any client. This file has what depends on the remote broker.

// prepareOrigins applies the settings to the outbox, which may be an adopted one, and reports a connection that cannot carry origins.
func (r *relay) prepareOrigins() {
	s := r.settings
	r.outbox.SetOrigins(s.Origin, s.TrustOrigin)
	var why error
	if (s.Origin || s.TrustOrigin) && r.remote.Version() != packet.V5 {
		why = fmt.Errorf("the connection uses MQTT 3, which has no user properties; set %s = mqttv5 if the remote broker supports it, or turn off origin and trust_origin",
			r.keyName("proto_ver"))
	}
	r.mu.Lock()
	isNew := why != nil && r.lacksOrigins == nil
	r.lacksOrigins = why
	r.mu.Unlock()
	if isNew {
		r.log.Warn("bridge cannot carry the origins of messages", "err", why)
	}
}

// restoreOrigin returns the properties for the dead letter of a QoS 0 message, which the outbox no longer has.
func (r *relay) restoreOrigin(received packet.Properties) packet.Properties {
	if !r.settings.Origin && !r.settings.TrustOrigin {
		return received
	}
	return r.outbox.RestoreOrigin(received)
}

// fitOrigin removes the origin from a packet that is too large for the remote broker, and returns the packet's size.
func (r *relay) fitOrigin(p *packet.Publish) int {
	size := p.Size(r.remote.Version())
	if size <= r.limits.size || !r.env.Engine.HasOrigins() {
		return size
	}
	p.Properties = packet.Properties(nil).AddExceptUser(p.Properties, engine.OriginProperty)
	return p.Size(r.remote.Version())
}
