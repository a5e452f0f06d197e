package config_test

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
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
		{"listener.tcp.a", "localhost:1", "10.0.0.1:1", true}, {"listener.tcp.a", "127.0.0.1:1", "10.0.0.1:1", true},
		{"listener.tcp.a", "10.0.0.1:1", "[::1]:1", false}, {"listener.tcp.a", "localhost:1", "off", false},
		{"listener.tcp.a.access.1", "DENY all", "deny 10.0.0.0/8", true}, {"listener.tcp.a.access.1", "allow all", "allow 10.0.0.0/8", true},
		{"mqtt.max_packet_size", "1KB", "1MB", false},
	} {
		if k, _, _ := coreTable(t).Lookup(c.key); k.Widens(c.from, c.to) != c.want {
			t.Errorf("%s from %q to %q: want %t", c.key, c.from, c.to, c.want)
		}
	}
}

func TestIsPermissive(t *testing.T) {
	for setting, want := range map[string]bool{
		"mqtt.allow_anonymous=YES": true, "mqtt.allow_anonymous=off": false,
		"listener.tcp.a=1883": true, "listener.tcp.a=10.0.0.1:1883": false, "listener.tcp.a=localhost:1883": false, "listener.tcp.a=off": false,
		"listener.tcp.a.access.1=allow all": true, "listener.tcp.a.access.1=deny all": false,
		"zone.a.mountpoint=": true, "zone.a.mountpoint=a/": false,
		"listener.ws.a.proxy_address_header=Forwarded": true, "listener.ws.a.proxy_address_header=": false,
		"zone.a.client_attrs=":     false, // its values have no order
		"mqtt.max_packet_size=1MB": false,
	} {
		name, text, _ := strings.Cut(setting, "=")
		if k, _, _ := coreTable(t).Lookup(name); k.IsPermissive(text) != want {
			t.Errorf("%s: want %t", setting, want)
		}
	}
}

func TestOrderOfOtherKeys(t *testing.T) {
	address, flag := config.Key{Type: config.Address}, config.Key{Type: config.Flag, Guards: config.Topics, Permissive: config.WhenSet}
	if address.IsPermissive("1883") || address.Widens("off", "1883") {
		t.Error("an address that guards nothing has an order")
	}
	if flag.IsPermissive("off") || !flag.IsPermissive("on") {
		t.Error("a flag that is permissive when it is set has the wrong order")
	}
	if !config.IsWider("localhost:1", "") {
		t.Error("a listener without an address can be reached")
	}
}

func TestIsAdminLogin(t *testing.T) {
	for name, want := range map[string]bool{"node.cookie": true, "cluster.listen": false, "mqtt.allow_anonymous": false} {
		if k, _, _ := coreTable(t).Lookup(name); k.IsAdminLogin() != want {
			t.Errorf("%s: want %t", name, want)
		}
	}
}

// loadWithPlugin loads a configuration whose table also has the keys of the authentication plugin auth_x.
func loadWithPlugin(t *testing.T, fileText string, set ...string) *config.Config {
	t.Helper()
	keys := []config.Key{
		{Name: "auth.x.query", Type: config.String, Default: "usual"},
		{Name: "auth.x.password", Type: config.SecretT, Default: "usual"},
		{Name: "auth.x.listener", Type: config.Address, Default: "off", Guards: config.Logins},
		{Name: "auth.x.pubkey", Type: config.String},
		{Name: "auth.x.pool", Type: config.Integer, Default: "1"},
		{Name: "auth.x.label", Type: config.String, Guards: config.Nothing},
		{Name: "auth.x.superuser", Type: config.Flag, Default: "off", Guards: config.Topics, Permissive: "true"},
	}
	for i := range keys {
		keys[i].Plugin, keys[i].Doc = "auth_x", "A key."
	}
	table, err := config.NewTable(config.Core(), keys)
	testkit.Must(t, err)
	c, err := config.Load(table, config.LoadOptions{File: file(t, fileText), Set: set})
	testkit.Must(t, err)
	return c
}

var authX = []string{"auth_x"}

func TestDecidesAccess(t *testing.T) {
	table := loadWithPlugin(t, "").Table()
	for name, want := range map[string]struct{ withPlugin, without bool }{
		"mqtt.allow_anonymous": {true, true},
		"mqtt.max_packet_size": {},
		"listener.tcp.a":       {}, // it may differ between nodes
		"node.cookie":          {}, // it does not guard clients
		"auth.x.query":         {withPlugin: true},
		"auth.x.password":      {withPlugin: true},
		"auth.x.superuser":     {withPlugin: true},
		"auth.x.pool":          {},
		"auth.x.label":         {},
	} {
		k, _, _ := table.Lookup(name)
		if withPlugin, without := k.DecidesAccess(authX), k.DecidesAccess(nil); withPlugin != want.withPlugin || without != want.without {
			t.Errorf("%s: got %t with the plugin and %t without it, want %+v", name, withPlugin, without, want)
		}
	}
}

func TestGuardDigests(t *testing.T) {
	for text, want := range map[string][]string{
		"mqtt.allow_anonymous = auto":           nil,
		"mqtt.allow_anonymous = on":             {"mqtt.allow_anonymous"},
		"mqtt.max_packet_size = 2KB":            nil,
		"listener.tcp.external = 127.0.0.1:1":   nil,
		"mqtt.allow_anonymous = off":            {"mqtt.allow_anonymous"}, // and not the zones that inherit it
		"zone.external.allow_anonymous = off":   {"zone.external.allow_anonymous"},
		"zone.internal.allow_anonymous = off":   {"zone.internal.allow_anonymous"},
		"auth.x.query = other\nauth.x.pool = 2": {"auth.x.query"},
	} {
		if got := slices.Sorted(maps.Keys(loadWithPlugin(t, text).GuardDigests(authX))); !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
	digest := func(key, value string) config.Digest {
		return loadWithPlugin(t, "", key+"="+value).GuardDigests(authX)[key]
	}
	if a, b := digest("auth.x.password", "a"), digest("auth.x.password", "b"); a == b || a.Plugin != "auth_x" || len(a.Sum) != 6 {
		t.Errorf("got %+v and %+v, want different short checksums that name the plugin", a, b)
	}
	ofKey := func(content string) config.Digest { return digest("auth.x.pubkey", file(t, content)) }
	if ofKey("a\nb\n") != ofKey("a\r\nb") || ofKey("a") == ofKey("b") {
		t.Error("public keys are not compared by their content")
	}
}
