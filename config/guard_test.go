package config_test

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
)

func TestEveryKeyOfClientsDeclaresItsGuard(t *testing.T) {
	table := coreTable(t)
	for _, k := range table.Keys() {
		group, _, hasLevels := strings.Cut(k.Name, ".")
		if (!hasLevels || group == "mqtt" || group == "zone" || group == "listener" || group == "tenants") && k.Guards == "" {
			t.Errorf("%s does not declare what it guards: set Key.Guards, to Nothing for a limit", k.Name)
		}
		if isOrdered := k.Type == config.Flag || k.Type == config.Enum; k.IsGuard() && isOrdered && !k.IsPermissive(k.Permissive) {
			t.Errorf("%s: Key.Permissive is %q, which is not a value as the APIs display it", k.Name, k.Permissive)
		}
	}
}

func TestWidens(t *testing.T) {
	for _, c := range []struct {
		key, from, to string
		want          bool
	}{
		{"zone.a.allow_anonymous", "off", "YES", true}, {"zone.a.allow_anonymous", "on", "false", false},
		{"mqtt.acl_nomatch", "deny", "Allow", true}, {"mqtt.acl_nomatch", "allow", "deny", false},
		{"zone.a.mountpoint", "a/", "b/", true}, {"zone.a.mountpoint", "a/", "", true}, {"zone.a.mountpoint", "", "a/", false},
		{"listener.tcp.a", "off", "localhost:1", true}, {"listener.tcp.a", "10.0.0.1:1", "[::]:1", true}, {"listener.tcp.a", "1", "0.0.0.0:2", false},
		{"listener.tcp.a.access.1", "deny all", "", true}, {"listener.tcp.a.access.1", "", "deny all", false},
		{"listener.ws.a.proxy_address_header", "", "Forwarded", true}, {"listener.ws.a.proxy_address_header", "Forwarded", "", false},
		{"mqtt.max_packet_size", "1KB", "1MB", false},
	} {
		if k, _, _ := coreTable(t).Lookup(c.key); k.Widens(c.from, c.to) != c.want {
			t.Errorf("%s from %q to %q: want %t", c.key, c.from, c.to, c.want)
		}
	}
}
