package config

import (
	"net"
	"reflect"
	"slices"
	"strings"
)

// ListenerOf returns the key of the MQTT listener that a canonical key belongs to, such as "listener.tcp.external". It returns ""
// for other keys.
func ListenerOf(key string) string {
	levels := strings.SplitN(key, ".", 4)
	if len(levels) < 3 || levels[0] != "listener" || !slices.Contains(listenerTypes, levels[1]) {
		return ""
	}
	return strings.Join(levels[:3], ".")
}

// ZoneOf returns the name of the zone that a canonical key belongs to, or "".
func ZoneOf(key string) string {
	if levels := strings.SplitN(key, ".", 3); len(levels) == 3 && levels[0] == "zone" {
		return levels[1]
	}
	return ""
}

// AssignsZone reports whether one of the values, which are given by key, puts an MQTT listener into a zone.
func AssignsZone(values map[string]string, zone string) bool {
	for key, value := range values {
		if key == ListenerOf(key)+".zone" && zone != "" && strings.TrimSpace(value) == zone {
			return true
		}
	}
	return false
}

// SpecificHost returns the host of an Address value, or "" if the value stands for all interfaces or is off.
func SpecificHost(address string) string {
	host, _, _ := net.SplitHostPort(address) // a port alone has no host
	if net.ParseIP(host).IsUnspecified() {
		return ""
	}
	return host
}

// KeepsClients reports whether the clients that l has admitted may stay connected when its settings change to next.
func (l Listener) KeepsClients(next Listener) bool {
	host := SpecificHost(next.Address)
	isReachable := host == "" || host == SpecificHost(l.Address)
	return isReachable && reflect.DeepEqual(l.accessSettings(), next.accessSettings())
}

// accessSettings returns the values of the access keys, which decide who gets in, under which name, and to which topics.
func (l Listener) accessSettings() []any {
	values := []any{l.Zone, l.Mountpoint, l.Tenant, l.Access, l.ProxyProtocol, l.PeerCertAsUsername, l.PeerCertLogin}
	if t := l.TLS; t != nil {
		values = append(values, t.VerifyPeer, t.FailIfNoPeerCert)
		if t.VerifyPeer { // otherwise the file only completes the listener's own chain
			values = append(values, t.CAFile)
		}
	}
	if w := l.WebSocket; w != nil {
		values = append(values, w.AddressHeader, w.TrustedProxies)
	}
	return values
}
