package config_test

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// describe returns the weakenings as "key:kind", separated by spaces.
func describe(found []config.Weakening) string {
	var all []string
	for _, w := range found {
		switch {
		case w.IsUnused:
			all = append(all, w.Key+":unused")
		case w.HasEnded:
			all = append(all, w.Key+":ended")
		default:
			all = append(all, w.Key+":replaced")
		}
	}
	return strings.Join(all, " ")
}

func TestWeaker(t *testing.T) {
	const l = "listener.tcp.external"
	for _, c := range []struct {
		required, have string
		plugins        []string
		want           string
	}{
		{"tenants.required=on", "", nil, "tenants.required:ended"},
		{"tenants.required=on", "tenants.required=off", nil, "tenants.required:ended"},
		{"tenants.required=on", "tenants.required=true", nil, ""},
		{"", "tenants.required=on", nil, ""},
		{"mqtt.allow_anonymous=off", "", nil, "mqtt.allow_anonymous:ended zone.external.allow_anonymous:ended zone.internal.allow_anonymous:ended"},
		{"", "zone.new.enable_acl=off", nil, "zone.new.enable_acl:ended"},
		{"mqtt.max_packet_size=2KB", "", nil, ""},
		{"zone.a.mountpoint=a/", "zone.a.mountpoint=b/", nil, "zone.a.mountpoint:replaced"},
		{"auth.order=auth_x", "", nil, "auth.order:ended"},
		{l + "=localhost:1", l + "=10.0.0.1:1", nil, l + ":ended"},
		{l + "=10.0.0.1:1", l + "=localhost:1", nil, ""},
		{l + ".mountpoint=a/", "", nil, l + ".mountpoint:ended"},
		{l + ".mountpoint=a/", l + "=off", nil, l + ".mountpoint:unused"},
		{"auth.x.pool=2", "", nil, ""},
		{"auth.x.pool=2", "", authX, "auth.x.pool:ended"},
		{"auth.x.superuser=on", "auth.x.superuser=off", nil, ""},
		{"auth.x.superuser=on", "auth.x.superuser=off", authX, "auth.x.superuser:replaced"},
		{"auth.x.listener=10.0.0.1:1", "", authX, "auth.x.listener:replaced"},
		{"auth.x.password=a", "auth.x.password=b", authX, "auth.x.password:replaced"},
		{"", "auth.x.password=usual", authX, ""},
	} {
		found := loadWithPlugin(t, c.have).Policy(c.plugins).Weaker(loadWithPlugin(t, c.required).Policy(c.plugins))
		if got := describe(found); got != c.want {
			t.Errorf("%q in place of %q with %q: got %q, want %q", c.have, c.required, c.plugins, got, c.want)
		}
	}
	with, without := loadWithPlugin(t, "auth.x.password=hunter2").Policy(authX), loadWithPlugin(t, "auth.x.password=other").Policy(nil)
	found := without.Weaker(with)
	if got := describe(found); got != "auth.x.password:replaced the plugin auth_x:ended" || found[0].Value+found[0].Required != config.Stars+config.Stars {
		t.Errorf("got %+v, want a masked secret and the plugin", found)
	}
	if got := describe(with.Weaker(without)); got != "auth.x.password:replaced" {
		t.Errorf("got %q for an additional plugin", got)
	}
}

func TestStatedPolicyHasOnlyExplicitValues(t *testing.T) {
	c, err := loadWithPlugin(t, "mqtt.allow_anonymous=off").With(config.Overrides{Cluster: map[string]string{"tenants.required": "on"}})
	testkit.Must(t, err)
	open := loadWithPlugin(t, "mqtt.user_acl=off").Policy(nil)
	for lowest, want := range map[config.Origin]string{
		config.OriginFile:    "mqtt.allow_anonymous:ended tenants.required:ended",
		config.OriginCluster: "tenants.required:ended",
	} {
		if got := describe(open.Weaker(c.StatedPolicy(nil, lowest))); got != want {
			t.Errorf("from the layer %s: got %q, want %q", lowest, got, want)
		}
	}
}

func TestListenersAreComparedByEffect(t *testing.T) {
	const tls = "listener.ssl.l=1 listener.ssl.l.verify=verify_peer listener.ssl.l.fail_if_no_peer_cert=on "
	const tcp, ws = "listener.tcp.l=1 ", "listener.ws.l=1 "
	const proxied = ws + "listener.ws.l.proxy_address_header=Forwarded "
	policy := func(settings string) config.Policy {
		c := loadWithPlugin(t, "", strings.Fields(settings)...)
		for _, l := range c.Listeners() {
			if l.Name == "l" {
				return c.ListenerPolicy(l, c.String)
			}
		}
		t.Fatalf("%s has no listener", settings)
		return config.Policy{}
	}
	for _, c := range []struct{ required, have, want string }{
		{tcp, ws, ""},
		{"listener.tcp.l=localhost:1", ws, "address:ended"},
		{tcp, tcp + "listener.tcp.l.zone=other", ""},
		{tcp + "listener.tcp.l.tenant=acme", ws, "tenant:ended"},
		{tcp + "listener.tcp.l.mountpoint=a/", tcp + "zone.external.mountpoint=a/", ""},
		{tcp, tcp + "listener.tcp.l.zone=internal zone.internal.enable_acl=off", "enable_acl:ended"},
		{tcp + "zone.external.mountpoint=a/", ws + "listener.ws.l.mountpoint=a/", ""},
		{tcp + "zone.external.mountpoint=a/", ws, "mountpoint:ended"},
		{tls, tcp, "cacertfile:ended"},
		{tls, tls + "listener.ssl.l.verify=verify_none", "cacertfile:ended"},
		{tls, tls + "listener.ssl.l.fail_if_no_peer_cert=off", "cacertfile:ended"},
		{tls + "listener.ssl.l.crlfile=list", tls, "cacertfile:replaced"},
		{tls + "listener.ssl.l.verify=verify_none", tcp, ""},
		{tcp, tls, ""},
		{tls + "listener.ssl.l.fail_if_no_peer_cert=off listener.ssl.l.cacertfile=ca", tcp, ""},
		{tcp, tcp + "zone.external.max_inflight=1 mqtt.user_acl=off", ""},
		{tcp, proxied, "proxy_address_header:ended"},
		{proxied, tcp, ""},
		{proxied, proxied + "listener.ws.l.trusted_proxies=all", "trusted_proxies:ended"},
		{ws, ws + "listener.ws.l.trusted_proxies=all", ""},
	} {
		if got := describe(policy(c.have).Weaker(policy(c.required))); got != c.want {
			t.Errorf("%q in place of %q: got %q, want %q", c.have, c.required, got, c.want)
		}
	}
	withRule := func(rule string) config.Policy {
		c := loadWithPlugin(t, "listener.tcp.external.access.1="+rule)
		return c.ListenerPolicy(c.Listeners()[0], c.String)
	}
	if describe(withRule("").Weaker(withRule("deny all"))) != "access:ended" || withRule("deny all").Weaker(withRule("")) != nil {
		t.Error("the rules for addresses have the wrong order")
	}
}
