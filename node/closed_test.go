package node_test

import (
	"net/netip"
	"path/filepath"
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/inproc"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin/access"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

var (
	fromLocalhost = engine.ConnInfo{Peer: netip.MustParseAddrPort("127.0.0.1:4000")}
	fromElsewhere = engine.ConnInfo{Peer: netip.MustParseAddrPort("192.0.2.1:4000")}
)

// A closedNode connects in-process clients, which can have any address.
type closedNode struct {
	*nodetest.Broker
	t *testing.T
}

func startClosed(t *testing.T, settings ...string) closedNode {
	return closedNode{nodetest.Start(t, settings...), t}
}

// connect logs in with a persistent session. A user's password is its name.
func (n closedNode) connect(from engine.ConnInfo, clientID, username string) (*inproc.Client, *packet.Connack) {
	n.t.Helper()
	l, err := n.Engine().AddListener(engine.ListenerOptions{Name: testkit.Address(n.t), Protocol: "mqtt:test"})
	testkit.Must(n.t, err)
	c, err := inproc.Dial(l, from, func() {})
	testkit.Must(n.t, err)
	n.t.Cleanup(func() { c.Close() })
	hello := &packet.Connect{Version: packet.V5, ClientID: clientID, SessionExpiry: 3600}
	if username != "" {
		hello.Username, hello.HasUsername, hello.Password, hello.HasPassword = username, true, []byte(username), true
	}
	testkit.Must(n.t, c.Send(hello))
	return c, n.next(c).(*packet.Connack)
}

func (n closedNode) next(c *inproc.Client) (p packet.Packet) {
	n.t.Helper()
	testkit.Eventually(n.t, "a packet", func() bool { p = c.Next(); return p != nil })
	return p
}

func (n closedNode) want(isAdmitted bool, from engine.ConnInfo, clientID, username string) *inproc.Client {
	n.t.Helper()
	c, ack := n.connect(from, clientID, username)
	if ack.Code.Failed() == isAdmitted {
		n.t.Fatalf("client %q of user %q from %+v: got %v, want admitted = %v", clientID, username, from, ack.Code, isAdmitted)
	}
	return c
}

func (n closedNode) wantPublish(isAllowed bool, c *inproc.Client, topic string) {
	n.t.Helper()
	testkit.Must(n.t, c.Send(&packet.Publish{Topic: []byte(topic), QoS: 1, PacketID: 1}))
	if ack := n.next(c).(*packet.Ack); ack.Code.Failed() == isAllowed {
		n.t.Errorf("publish to %s: got %v, want allowed = %v", topic, ack.Code, isAllowed)
	}
}

func (n closedNode) addUsers(kind access.CredentialKind, names ...string) {
	n.t.Helper()
	for _, name := range names {
		testkit.Must(n.t, n.Services().Access.PutDeviceUser(n.t.Context(), kind, api.DeviceUserPassword{Name: name, Password: name}, false))
	}
	_, err := n.Services().Settings.SetPluginLoaded(n.t.Context(), string(kind), api.PluginLoaded{Loaded: true})
	testkit.Must(n.t, err)
}

func (n closedNode) awaitAlarm(d *alarm.Definition, isRaised bool) {
	n.t.Helper()
	testkit.Eventually(n.t, "a change of the alarm "+d.ID(), func() bool {
		return slices.ContainsFunc(n.Engine().Alarms().List(), func(a engine.Alarm) bool { return a.ID == d.ID() }) == isRaised
	})
}

func TestClientNeedsLogin(t *testing.T) {
	t.Parallel()
	n := startClosed(t)
	local := n.want(true, fromLocalhost, "local", "")
	for _, from := range []engine.ConnInfo{
		fromElsewhere, {Peer: netip.MustParseAddrPort("127.0.0.6:4000")}, {Peer: fromLocalhost.Peer, Proxied: true},
		{Peer: fromLocalhost.Peer, CrossSite: true}, {Peer: fromElsewhere.Peer, PeerCert: &engine.PeerCert{CommonName: "of a public CA"}},
	} {
		if _, ack := n.connect(from, "c", "invented"); ack.Code != packet.NotAuthorized || ack.Reason == "" {
			t.Errorf("from %+v: got %v with the reason %q, want a refusal with a reason", from, ack.Code, ack.Reason)
		}
	}
	n.awaitAlarm(alarm.LoginRequired, true)

	n.addUsers(access.ByUsername, "pump1")
	if p, isEnd := n.next(local).(*packet.Disconnect); !isEnd {
		t.Errorf("the local client got %v, want a DISCONNECT", p)
	}
	n.awaitAlarm(alarm.LoginRequired, false)
	n.want(true, fromElsewhere, "c", "pump1")
	if _, ack := n.connect(fromLocalhost, "d", "invented"); ack.Code != packet.NotAuthorized || ack.Reason != "" {
		t.Errorf("got %v with the reason %q, want a refusal without advice", ack.Code, ack.Reason)
	}
}

func TestGatewayWithoutKeysIsNoLogin(t *testing.T) {
	t.Parallel()
	n := startClosed(t, "plugins.loaded=coap", "coap.port=127.0.0.1:0")
	n.want(false, fromElsewhere, "c", "")
	n.awaitAlarm(alarm.LoginRequired, true)
}

func TestCertificateIsEnoughUntilThereIsAPlugin(t *testing.T) {
	t.Parallel()
	n := startClosed(t)
	l, err := n.Engine().AddListener(engine.ListenerOptions{Name: "tls", Protocol: "mqtt:test", PrivateCA: true})
	testkit.Must(t, err)
	admits := func(cert *engine.PeerCert) bool {
		c, err := inproc.Dial(l, engine.ConnInfo{Peer: fromElsewhere.Peer, PeerCert: cert}, func() {})
		testkit.Must(t, err)
		defer c.Close()
		testkit.Must(t, c.Send(&packet.Connect{Version: packet.V5, ClientID: "c"}))
		return !n.next(c).(*packet.Connack).Code.Failed()
	}
	cert := &engine.PeerCert{CommonName: "pump1"}
	if !admits(cert) || admits(nil) {
		t.Error("without a plugin, the certificate does not decide")
	}
	n.addUsers(access.ByUsername, "pump2")
	if admits(cert) {
		t.Error("a certificate is still enough beside a plugin")
	}
}

func TestOriginalDefaults(t *testing.T) {
	t.Parallel()
	startClosed(t, "compat.release=5.8").want(false, fromElsewhere, "c", "")

	n := startClosed(t, "compat.emqx5_config=on")
	n.wantPublish(true, n.want(true, fromElsewhere, "anonymous", ""), "$SYS/t")
	n.addUsers(access.ByUsername, "pump1", "pump2")
	n.want(false, fromElsewhere, "c", "invented")
	n.want(true, fromElsewhere, "c", "pump1")
	n.want(true, fromElsewhere, "c", "pump2")
}

func TestAllowRulesConfine(t *testing.T) {
	t.Parallel()
	n := startClosed(t)
	setList := func(username, permission, topic string) {
		list := api.UserAccess{Username: username, Rules: api.ListRules{{Permission: permission, Action: "all", Topic: topic}}}
		_, err := n.Services().Lists.Edit(t.Context(), access.ReplaceLists, list)
		testkit.Must(t, err)
	}
	setList("pump1", "allow", "dev/pump1")
	setList("pump2", "deny", "secret")
	pump1, pump2 := n.want(true, fromLocalhost, "1", "pump1"), n.want(true, fromLocalhost, "2", "pump2")
	n.wantPublish(true, pump2, "other")
	n.wantPublish(false, pump2, "$SYS/forged")
	n.wantPublish(true, pump1, "dev/pump1")
	n.wantPublish(false, pump1, "other")
	n.awaitAlarm(alarm.PublishUnmatched, true)

	setList(access.AllClients, "allow", "common")
	n.wantPublish(true, pump1, "common")
	n.wantPublish(false, pump2, "another")

	n = startClosed(t, "mqtt.acl_nomatch=deny")
	n.wantPublish(false, n.want(true, fromLocalhost, "c", ""), "other")
}

func TestSessionBelongsToVerifiedUser(t *testing.T) {
	t.Parallel()
	n := startClosed(t)
	n.want(true, fromLocalhost, "unverified", "anybody").Close()
	n.addUsers(access.ByUsername, "pump1", "pump2", "pump3")
	n.want(true, fromElsewhere, "unverified", "pump1")
	n.want(false, fromElsewhere, "unverified", "pump2")

	n.want(true, fromElsewhere, "pump2", "pump1")
	n.want(true, fromElsewhere, "pump2", "pump2")
	n.want(false, fromElsewhere, "pump2", "pump1")

	n.want(true, fromElsewhere, "of pump1", "pump1")
	n.want(true, fromElsewhere, "of pump3", "pump3")
	testkit.Must(t, n.Services().Access.DeleteDeviceUser(t.Context(), access.ByUsername, "pump3", false))
	n.Restart()
	n.want(false, fromElsewhere, "of pump1", "pump2")
	n.want(true, fromElsewhere, "of pump1", "pump1")
	n.want(true, fromElsewhere, "of pump3", "pump2")
}

func TestRightsNeedVerifiedUsername(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "acl.conf")
	testkit.WriteFile(t, file, []byte(`{deny, {user, "ann"}, publish, ["common/secret"]}. {allow, {user, "ann"}, publish, ["selected"]}.
		{allow, {user, {re, "^an"}}, publish, ["matched"]}. {allow, all, publish, ["user/%u", "client/%c", "common/#"]}.`))
	for name, c := range map[string]struct {
		setting, clientID string
		isTrusted         bool
	}{
		"another device":       {"mqtt.user_acl=on", "pump1", false},
		"equal names":          {"mqtt.user_acl=on", "ann", true},
		"trusted":              {"mqtt.trust_usernames=on", "pump1", true},
		"anonymous clients":    {"mqtt.allow_anonymous=true", "pump1", true},
		"the defaults of EMQX": {"compat.emqx5_config=on", "pump1", true},
	} {
		t.Run(name, func(t *testing.T) {
			n := startClosed(t, "mqtt.acl_file="+file, "mqtt.acl_nomatch=deny", c.setting)
			n.addUsers(access.ByClientID)
			testkit.Must(t, n.Services().Access.PutDeviceUser(t.Context(), access.ByClientID, api.DeviceUserPassword{Name: c.clientID, Password: "ann"}, false))
			list := api.UserAccess{Username: "ann", Rules: api.ListRules{{Permission: "allow", Action: "all", Topic: "listed"}, {Permission: "deny", Action: "all", Topic: "common/listed"}}}
			_, err := n.Services().Lists.Edit(t.Context(), access.ReplaceLists, list)
			testkit.Must(t, err)
			client := n.want(true, fromElsewhere, c.clientID, "ann")
			for topic, isAllowed := range map[string]bool{
				"selected": c.isTrusted, "matched": c.isTrusted, "user/ann": c.isTrusted, "listed": c.isTrusted,
				"client/" + c.clientID: true, "common/news": true, "common/secret": false, "common/listed": false,
			} {
				n.wantPublish(isAllowed, client, topic)
			}
			n.awaitAlarm(alarm.UsernameUnverified, !c.isTrusted)
		})
	}
}

func TestMountpointNeedsVerifiedUsername(t *testing.T) {
	t.Parallel()
	n := startClosed(t, "zone.external.mountpoint=users/${username}/")
	n.addUsers(access.ByClientID, "ann")
	testkit.Must(t, n.Services().Access.PutDeviceUser(t.Context(), access.ByClientID, api.DeviceUserPassword{Name: "pump1", Password: "ann"}, false))
	n.want(true, fromElsewhere, "ann", "ann")
	n.want(false, fromElsewhere, "pump1", "ann")
	n.awaitAlarm(alarm.UsernameUnverified, true)
}
