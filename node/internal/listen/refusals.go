package listen

import (
	"errors"
	"net/netip"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/impl"
	"github.com/lacewing-mqtt/lacewing/internal/forwarded"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// refusalInterval is the minimum time between two log lines about the same misconfiguration of a listener.
const refusalInterval = 10 * time.Minute

// connectionLimitLogger returns a callback that logs clients which a listener rejects because it is full.
func (s *Set) connectionLimitLogger(name, key string, l config.Listener) func(netip.AddrPort, error) {
	var limiter loglimit.Limiter
	return func(peer netip.AddrPort, err error) {
		if !errors.Is(err, engine.ErrListenerFull) {
			return
		}
		if suppressed, ok := limiter.Allow(refusalInterval); ok {
			s.o.Log.Error("client rejected: the listener has reached its connection limit",
				"listener", name, "peer", peer, "key", key+".max_connections", "max_connections", l.MaxConnections, loglimit.Key, suppressed)
		}
	}
}

// forwarding returns the reverse proxy settings of a WebSocket listener, with a callback that logs a proxy which
// seems to be missing from them.
func (s *Set) forwarding(name, key string, w *config.WebSocket) forwarded.Policy {
	var limiter loglimit.Limiter
	trusted := ipRules(w.TrustedProxies)
	trusts := func(a netip.Addr) bool { return len(trusted) > 0 && trusted.Allows(a) }
	ignored := func(peer netip.AddrPort, header, value string) {
		// Any client on the internet can send such a header. From this machine or a private network it probably comes
		// from a proxy, whose clients then all have the proxy's address and permissions.
		from := peer.Addr().Unmap()
		if from.IsValid() && !from.IsLoopback() && !from.IsPrivate() && !from.IsLinkLocalUnicast() {
			return
		}
		suppressed, ok := limiter.Allow(refusalInterval)
		if !ok {
			return
		}
		var message, setting string
		switch {
		case w.AddressHeader != header:
			message, setting = "forwarded address ignored because its header is not configured: the client has the proxy's address and permissions", ".proxy_address_header"
		case trusts(from):
			message, setting = "client rejected: the proxy's header does not contain an IP address", ".proxy_address_header"
		default:
			message, setting = "forwarded address ignored because the proxy is not trusted: the client has the proxy's address and permissions", ".trusted_proxies"
		}
		s.o.Log.Error(message, "listener", name, "key", key+setting, "peer", peer, "header", header,
			"value", value[:min(len(value), 100)], loglimit.Key, suppressed)
	}
	return forwarded.Policy{Address: w.AddressHeader, Port: w.PortHeader, Trusts: trusts, Ignored: ignored}
}

// Metrics returns the Prometheus metrics of the MQTT and gateway listeners.
func (s *Set) Metrics() (out []impl.Metric) {
	add := func(listener, name, help, reason string, v int64) {
		labels := map[string]string{"listener": listener}
		if reason != "" {
			labels["reason"] = reason
		}
		out = append(out, impl.Metric{
			Name: "lacewing_listener_" + name, Help: help, Labels: labels, Counter: strings.HasSuffix(name, "_total"), Value: float64(v),
		})
	}
	for _, l := range s.clientListeners() {
		info, refused := l.engine.Info(), transport.RefusalCounts{}
		if l.socket != nil {
			refused = l.socket.Refused()
		}
		add(l.name, "connections", "Open connections of the listener.", "", int64(info.CurrentConnections))
		add(l.name, "max_connections", "Connection limit of the listener.", "", int64(info.MaxConnections))
		for _, r := range []struct {
			reason string
			count  int64
		}{
			{engine.ReasonListenerFull, info.ShutdownCount[engine.ReasonListenerFull]},
			{"access", refused.Access}, {"descriptors", refused.Descriptors}, {"proxy_protocol", refused.Proxy},
			{"handshake", refused.Handshake}, {"system", refused.Other},
		} {
			add(l.name, "refused_total", "Connections that the listener rejected, by reason: connection limit, IP address rules, file descriptor limit, "+
				"invalid PROXY header, failed TLS or WebSocket handshake, or a system error.", r.reason, r.count)
		}
	}
	for _, l := range s.gateways.list() {
		if l.udp == nil {
			continue
		}
		for reason, count := range l.udp.dropped() {
			add(l.name, "dropped_total", "Datagrams that the listener dropped, by reason: IP address rules, a full receive buffer (recbuf), "+
				"or a reason specific to the gateway.", reason, count)
		}
	}
	return out
}
