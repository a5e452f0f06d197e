package node

import (
	"errors"
	"net/netip"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/impl"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/node/websocket"
)

// refusalInterval is the time between two errors about the same misconfiguration of a listener.
const refusalInterval = 10 * time.Minute

// listenerKey is the configuration key of a listener.
func listenerKey(l config.Listener) string { return "listener." + l.Type + "." + l.Name }

// fullLine tells the operator that a listener refuses clients, and by which key.
func (n *Node) fullLine(name, key string, l config.Listener) func(netip.AddrPort, error) {
	var line loglimit.Limiter
	return func(peer netip.AddrPort, err error) {
		if !errors.Is(err, engine.ErrListenerFull) {
			return
		}
		if kept, ok := line.Allow(refusalInterval); ok {
			n.log.Error("client refused: the listener has as many connections as "+key+".max_connections allows",
				"listener", name, "peer", peer, "max_connections", l.MaxConnections, "refused_before", kept)
		}
	}
}

// forwarding says whose word counts for the address of the clients of a WebSocket listener.
func (n *Node) forwarding(name, key string, w *config.WebSocket) websocket.Forwarding {
	var line loglimit.Limiter
	return websocket.Forwarding{
		Address: w.AddressHeader, Port: w.PortHeader, Trusted: accessRules(w.TrustedProxies),
		// A stranger may write what he likes into such a header. From this machine or its own
		// network it is a proxy, all of whose clients have its address and its rights.
		Ignored: func(peer netip.AddrPort, header, value string) {
			from := peer.Addr().Unmap()
			if from.IsValid() && !from.IsLoopback() && !from.IsPrivate() && !from.IsLinkLocalUnicast() {
				return
			}
			kept, ok := line.Allow(refusalInterval)
			if !ok {
				return
			}
			what := "the address that a proxy names for a client is not believed, so that the client has the address and the rights of the proxy: "
			switch {
			case w.AddressHeader != header:
				what += "name the header in " + key + ".proxy_address_header"
			case len(w.TrustedProxies) > 0 && accessRules(w.TrustedProxies).Allows(from):
				what = "client refused: the header of " + key + ".proxy_address_header holds no address"
			default:
				what += "name the proxy in " + key + ".trusted_proxies"
			}
			n.log.Error(what, "listener", name, "peer", peer, "header", header, "value", value[:min(len(value), 100)], "ignored_before", kept)
		},
	}
}

// listenerFigures are those of the listeners for clients in /metrics.
func (n *Node) listenerFigures() (out []impl.Figure) {
	for _, l := range n.clientListeners() {
		add := func(name, help, reason string, counter bool, v int64) {
			labels := map[string]string{"listener": l.name}
			if reason != "" {
				labels["reason"] = reason
			}
			out = append(out, impl.Figure{Name: "lacewing_listener_" + name, Help: help, Labels: labels, Counter: counter, Value: float64(v)})
		}
		info, early := l.side.Info(), transport.RefusalCounts{}
		if l.socket != nil {
			early = l.socket.Refused()
		}
		add("connections", "Connections of a listener.", "", false, int64(info.CurrentConnections))
		add("max_connections", "Most connections that a listener may have.", "", false, int64(info.MaxConnections))
		for _, r := range []struct {
			reason string
			n      int64
		}{
			{engine.ReasonListenerFull, info.ShutdownCount[engine.ReasonListenerFull]},
			{"access", early.Access}, {"descriptors", early.Descriptors}, {"proxy_protocol", early.Proxy}, {"handshake", early.Handshake}, {"system", early.Other},
		} {
			add("refused_total", "Connections that a listener has refused, by reason: the limit of its connections, its access rules, the descriptors of the process, a bad PROXY header, a failed handshake of TLS or WebSocket, the system.", r.reason, true, r.n)
		}
	}
	for _, a := range n.sockets.list() {
		if a.packets == nil {
			continue
		}
		for reason, count := range a.packets.dropped() {
			out = append(out, impl.Figure{
				Name: "lacewing_listener_dropped_total", Help: "Datagrams that a listener has dropped, by reason: its access rules, a full buffer of the system (recbuf), and those of its gateway.",
				Labels: map[string]string{"listener": a.name, "reason": reason}, Counter: true, Value: float64(count),
			})
		}
	}
	return out
}

// authFigures say in /metrics how many clients wait for an authenticator, or a source of access rules, that asks somebody else.
func (n *Node) authFigures() (out []impl.Figure) {
	for _, w := range n.engine.AuthWaits() {
		labels := map[string]string{"authenticator": w.Name}
		out = append(out,
			impl.Figure{Name: "lacewing_auth_asked", Help: "Clients that an authenticator is asked about.", Labels: labels, Value: float64(w.Asked)},
			impl.Figure{Name: "lacewing_auth_queued", Help: "Clients that wait for their turn at an authenticator.", Labels: labels, Value: float64(w.Queued)})
	}
	for _, w := range n.engine.AccessWaits() {
		labels := map[string]string{"source": w.Name}
		out = append(out,
			impl.Figure{Name: "lacewing_access_asked", Help: "Clients whose rights a source of access rules is asked about.", Labels: labels, Value: float64(w.Asked)},
			impl.Figure{Name: "lacewing_access_queued", Help: "Clients that wait for their turn at a source of access rules.", Labels: labels, Value: float64(w.Queued)})
	}
	return append(out, n.accessFigures()...)
}

// pluginFigures say in /metrics whether plugins have what they need.
func (n *Node) pluginFigures() (out []impl.Figure) {
	for _, p := range n.plugins.List() {
		if p.Health || len(p.Away) > 0 {
			out = append(out, impl.Figure{
				Name: "lacewing_plugin_away", Help: "Servers and other things that a plugin needs and that are away; a plugin that does not start counts itself.",
				Labels: map[string]string{"plugin": p.Name}, Value: float64(len(p.Away)),
			})
		}
	}
	return out
}
