package config

import (
	"fmt"
	"maps"
	"net"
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
	was, is := maps.Clone(l.Guards), maps.Clone(next.Guards)
	delete(was, "crlfile") // a new list disconnects only the clients that it revokes
	delete(is, "crlfile")
	return isReachable && maps.Equal(was, is)
}

// listenerGuards returns [Listener.Guards] for a listener whose other fields are set.
func (c *Config) listenerGuards(l Listener) map[string]string {
	values, pattern := map[string]string{}, "listener."+l.Type+".$name."
	for _, k := range c.table.keys {
		name, isOwn := strings.CutPrefix(k.Name, pattern)
		switch key := l.Key() + "." + name; {
		case !isOwn || !k.IsGuard():
		case k.Type == Access:
			values["access"] = fmt.Sprint(l.Access)
		case name == "cacertfile" && !l.TLS.VerifyPeer && !l.TLS.FailIfNoPeerCert: // it only completes the listener's own chain
		case name == "trusted_proxies" && l.WebSocket.AddressHeader == "":
		case k.PerNode:
			values[name] = c.Path(key)
		default:
			values[name] = c.Text(key)
		}
	}
	return values
}
