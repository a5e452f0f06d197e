package features

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

// TestLeaks has a row for each path on which a message or a name could pass from one tenant to another.
func TestLeaks(t *testing.T) {
	t.Parallel()
	// The service answers a login with its password.
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer := r.FormValue("password")
		if !strings.HasPrefix(answer, "{") {
			answer = "ignore"
		}
		_, _ = io.WriteString(w, answer)
	}))
	t.Cleanup(service.Close)
	onOneAndTwoNodes(t, clustertest.Processes, func(s site) {
		s.load("auth_username", "auth_http", "stomp", "coap", "sn", "lwm2m")
		s.row("sessions", sessions)
		s.row("special prefixes and wills", specialPrefixes)
		s.row("subscriptions and rewrites of the node", madeByTheNode)
		s.row("logins", logins)
		s.row("gateways", gateways)
		s.row("imports", imports)
		s.row("searches, actions and bans", management)
		s.row("the operator's programs", operator)
	}, "module.subscription=on", "module.subscription.1.topic=auto/%c", "module.rewrite=on", `module.rewrite.rule.1=$tenant/+/old/# ^.*/old/(.+)$ $tenant/bolt/$1`,
		"auth.http.auth_req="+service.URL, "auth.http.anonymous=ignore",
		"stream.all.filters=$tenant/+/recorded/#", "stream.plain.filters=+/+/recorded/#",
		"stomp.listener=127.0.0.1:0", "stomp.listener.tenant=acme", "coap.port=127.0.0.1:0",
		"mqtt.sn.port=127.0.0.1:0", "mqtt.sn.tenant=acme", "lwm2m.port=127.0.0.1:0", "lwm2m.opts.tenant=acme")
}

func sessions(s site) {
	s.dial(s.near, "acme", persistent("same"), "cmd/#").Leave()
	s.dial(s.near, "acme", hello("p")).Say("cmd/1", 1, "queued")
	other := s.dial(s.far, "bolt", persistent("same"), "end")
	outsider := s.dial(s.far, "external", persistent("same"), "end")
	if other.Ack.SessionPresent || outsider.Ack.SessionPresent {
		s.t.Error("a client has resumed the session of another tenant")
	}
	s.dial(s.far, "acme", persistent("same")).Want("cmd/1", 1, "queued")
	s.quiet("bolt", other)
	s.quiet("external", outsider)
	s.refused(packet.NotAuthorized, "external", persistent("acme:same"))
}

func specialPrefixes(s site) {
	own, other := s.dial(s.far, "acme", hello("s"), "#"), s.dial(s.far, "bolt", hello("s"), "#", "$share/g/job", "$local/l")
	outsider := s.dial(s.far, "external", hello("s"), "#", "$delayed/#")
	worker, local := s.dial(s.far, "acme", hello("worker"), "$share/g/job"), s.dial(s.near, "acme", hello("local"), "$local/l")
	c := hello("p")
	c.Will = &packet.Will{Topic: "will", Payload: []byte("x"), QoS: 1}
	p := s.dial(s.near, "acme", c)
	p.Say("$local/hidden", 1, "x")
	for _, name := range []string{"job", "l", "recorded/1"} {
		p.Say(name, 1, "x")
		own.Want(name, 1, "x")
	}
	worker.Want("job", 1, "x")
	local.Want("l", 1, "x")
	p.Retain("kept", "x")
	own.Want("kept", 1, "x")
	p.Say("$delayed/0/late", 1, "x")
	own.Want("late", 1, "x")
	testkit.Must(s.t, p.Conn.Conn.Close())
	own.Want("will", 1, "x")

	s.dial(s.near, "bolt", hello("p")).Say("recorded/1", 1, "own")
	other.Want("recorded/1", 1, "own")
	s.dial(s.far, "bolt", hello("reader"), "$replay/all/recorded/#").Want("recorded/1", 1, "own")
	s.dial(s.far, "acme", hello("reader"), "$replay/all/recorded/#").Want("recorded/1", 1, "x")
	testkit.Must(s.t, other.Subscribe("kept", 1))
	s.quiet("bolt", other)
	s.quiet("external", outsider)
	for _, filter := range []string{"$tenant/#", "$share/g/$tenant/acme/job", "$replay/all/$tenant/+/recorded/#"} {
		if err := outsider.Subscribe(filter, 1); !errors.Is(err, packet.NotAuthorized) {
			s.t.Errorf("%s: got %v, want NotAuthorized", filter, err)
		}
	}
}

func madeByTheNode(s site) {
	own, other := s.dial(s.far, "acme", hello("d"), "end"), s.dial(s.far, "bolt", hello("d"), "end", "moved")
	p := s.dial(s.near, "acme", hello("p"))
	p.Say("auto/d", 1, "x")
	own.Want("auto/d", 1, "x")
	s.ctl("bad topic (code 115); the filter must be valid, and begin with the client's mountpoint", "subscriptions", "add", "bolt:d", "$tenant/acme/#", "1")
	if err := p.Publish("old/moved", 1, false, "x"); !errors.Is(err, packet.NotAuthorized) {
		s.t.Errorf("a message that a rule moves to another tenant: got %v, want NotAuthorized", err)
	}
	if err := own.Subscribe("old/#", 1); !errors.Is(err, packet.NotAuthorized) {
		s.t.Errorf("a filter that a rule moves to another tenant: got %v, want NotAuthorized", err)
	}
	s.quiet("bolt", other)
}

func logins(s site) {
	for _, user := range []string{"acme:pump", "plain"} {
		s.ctl(user, "users", "add", user)
	}
	testkit.Eventually(s.t, "the far node has the users", func() bool {
		_, ok := controlOf(s.t, s.far).metadata().Credential("auth_username", "plain")
		return ok
	})
	own := s.dial(s.far, "acme", hello("s"), "t")
	for i, c := range []packet.Connect{login("a", "acme:pump", "secret"), login("b", "ann", `{"tenant":"acme"}`)} {
		s.dial(s.near, "external", c).Say("t", 1, fmt.Sprint(i))
		own.Want("t", 1, fmt.Sprint(i))
	}
	s.refused(packet.NotAuthorized, "external", login("c", "acme:unknown", "guess"))
	s.refused(packet.NotAuthorized, "external", login("c", "ACME:ann", "{}"))
	s.refused(packet.NotAuthorized, "external", login("c", "acme:ann", `{"tenant":"bolt"}`))
	s.refused(packet.NotAuthorized, "acme", login("c", "ann", `{"tenant":"bolt"}`))
	s.refused(packet.NotAuthorized, "external", login("c", "ann", `{"tenant":"corp"}`))

	// SCRAM takes the username from its own data, also in a re-authentication.
	for _, c := range []struct {
		listener string
		users    []string
		accepted int
	}{{"acme", []string{"pump", "pump"}, 2}, {"acme", []string{"plain"}, 0}, {"bolt", []string{"pump"}, 0}, {"external", []string{"acme:pump", "plain"}, 1}} {
		if got := s.scram(c.listener, c.users); got != c.accepted {
			s.t.Errorf("SCRAM as %q on the listener %s: %d accepted, want %d", c.users, c.listener, got, c.accepted)
		}
	}
}

// scram logs in as the first user, re-authenticates as the others, and returns how many were accepted.
func (s site) scram(listener string, users []string) (accepted int) {
	conn := testclient.New(s.open("tcp", s.far, "mqtt:tcp "+listener), packet.V5)
	ask := func(p packet.Packet) packet.Packet {
		testkit.Must(s.t, conn.Send(p))
		answer, err := conn.Next(testkit.Timeout)
		testkit.Must(s.t, err)
		return answer
	}
	for i, user := range users {
		x := wire.SCRAM{User: user, Pass: "secret"}
		var first packet.Packet = &packet.Auth{Code: packet.ReAuthenticate, Method: wire.SCRAMMethod, Data: []byte(x.First())}
		if i == 0 {
			first = &packet.Connect{Version: packet.V5, ClientID: "scram", CleanStart: true, ReceiveMaximum: 1, AuthMethod: wire.SCRAMMethod, AuthData: []byte(x.First())}
		}
		challenge, ok := ask(first).(*packet.Auth)
		if !ok {
			break
		}
		final, err := x.Final(string(challenge.Data))
		testkit.Must(s.t, err)
		answer := ask(&packet.Auth{Code: packet.ContinueAuthentication, Method: wire.SCRAMMethod, Data: []byte(final)})
		if ack, ok := answer.(*packet.Connack); ok && ack.Code.Failed() || answer.Type() == packet.TypeDisconnect {
			break
		}
		accepted++
	}
	return accepted
}

func (s site) open(network string, n anyNode, listener string) net.Conn {
	s.t.Helper()
	conn, err := net.Dial(network, n.Addr(listener))
	testkit.Must(s.t, err)
	s.t.Cleanup(func() { conn.Close() })
	testkit.Must(s.t, conn.SetDeadline(time.Now().Add(testkit.Timeout)))
	return conn
}

// exchange sends a datagram, and returns the next one that arrives.
func (s site) exchange(conn net.Conn, request string) string {
	s.t.Helper()
	_, err := conn.Write([]byte(request))
	testkit.Must(s.t, err)
	answer := make([]byte, 1500)
	n, err := conn.Read(answer)
	testkit.Must(s.t, err)
	return string(answer[:n])
}

// coap sends a non-confirmable request, and returns the response's code. No part of the URI may be longer than 268 bytes.
func (s site) coap(listener string, method byte, path, query, payload string) string {
	s.t.Helper()
	const uriPath, uriQuery = 11, 15
	request, last := []byte{0x50, method, 0, 1}, byte(0)
	for _, option := range []struct {
		number byte
		values []string
	}{{uriPath, strings.Split(path, "/")}, {uriQuery, strings.Split(query, "&")}} {
		for _, v := range option.values {
			if request = append(request, (option.number-last)<<4|byte(min(len(v), 13))); len(v) >= 13 {
				request = append(request, byte(len(v)-13))
			}
			request, last = append(request, v...), option.number
		}
	}
	if payload != "" {
		request = append(append(request, 0xFF), payload...)
	}
	code := s.exchange(s.open("udp", s.near, listener), string(request))[1]
	return fmt.Sprintf("%d.%02d", code>>5, code&31)
}

func gateways(s site) {
	own, other := s.dial(s.far, "acme", hello("s"), "stomp", "sn", "coap", "lwm2m/#"), s.dial(s.far, "bolt", hello("s"), "#")
	neighbor := s.dial(s.near, "bolt", hello("device"), "end")

	stomp := s.open("tcp", s.near, "stomp")
	_, err := fmt.Fprint(stomp, "CONNECT\naccept-version:1.2\nhost:h\n\n\x00")
	testkit.Must(s.t, err)
	_, err = bufio.NewReader(stomp).ReadString(0)
	testkit.Must(s.t, err)
	_, err = fmt.Fprint(stomp, "SEND\ndestination:stomp\n\nx\x00")
	testkit.Must(s.t, err)
	s.want(own, "stomp")

	sn := s.open("udp", s.near, "mqtt:sn")
	s.exchange(sn, "\x0c\x04\x04\x01\x00\x3cdevice") // CONNECT
	s.exchange(sn, "\x08\x0c\x22sn\x00\x01x")        // PUBLISH with QoS 1 to a short topic name
	s.want(own, "sn")

	const get, post, put = 1, 2, 3
	for _, c := range []struct {
		method            byte
		path, query, want string
	}{
		{put, "ps/coap", `c=c&u=u&p={"tenant":"acme"}`, "2.01"}, {get, "ps/coap", `c=c&u=u&p={"tenant":"bolt"}`, "4.04"},
		{get, "ps/$tenant/acme/coap", "c=c", "4.03"}, {get, "ps/coap", `c=c&u=u&p={"tenant":"acme"}`, "2.05"},
	} {
		if got := s.coap("coap:udp", c.method, c.path, c.query, map[byte]string{put: "x"}[c.method]); got != c.want {
			s.t.Errorf("%s?%s: got %s, want %s", c.path, c.query, got, c.want)
		}
	}
	s.want(own, "coap")

	if got := s.coap("lwm2m:udp", post, "rd", "ep=meter&lwm2m=1.0", "</3/0>"); got != "2.01" {
		s.t.Fatalf("registration: got %s, want 2.01", got)
	}
	s.want(own, "lwm2m/meter/")
	s.ctl("acme:meter", "clients", "search", "id:acme:")
	s.quiet("bolt", other)
	neighbor.Want("end", 1, "end")
}

// want fails the test unless the topic of the next message has the prefix.
func (s site) want(c nodetest.Client, prefix string) {
	s.t.Helper()
	if m, err := c.Message(); err != nil || !strings.HasPrefix(m.Topic, prefix) {
		s.t.Fatalf("got %+v, %v; want a message on %s", m, err, prefix)
	}
}

func imports(s site) {
	got := controlOf(s.t, s.far).importSession(nodeapi.ImportSession{ClientId: "acme:old"})
	if len(got.Faults) != 1 || !strings.Contains(got.Faults[0], packet.ClientIdentifierNotValid.Error()) {
		s.t.Errorf("a session with a tenant's prefix: got %+v, want ClientIdentifierNotValid", got)
	}
	got = controlOf(s.t, s.near).importSession(nodeapi.ImportSession{
		ClientId: "old", Subscriptions: []nodeapi.ImportSubscription{{Filter: "$tenant/#", Qos: 1}, {Filter: "end", Qos: 1}},
	})
	if got.Here != 1 {
		s.t.Fatalf("got %+v, want an imported session", got)
	}
	inTenant := s.dial(s.near, "acme", persistent("old"))
	if inTenant.Ack.SessionPresent {
		s.t.Error("a client of a tenant has resumed an imported session")
	}
	inTenant.Say("t", 1, "x")
	s.quiet("external", s.dial(s.far, "external", persistent("old")))
}

func management(s site) {
	own, other := s.dial(s.far, "acme", hello("target")), s.dial(s.far, "bolt", hello("target"), "end")
	if found := s.try("clients", "search", "id:acme:t"); !strings.Contains(found, "acme:target") || strings.Contains(found, "bolt:") {
		s.t.Errorf("the search within a tenant has found:\n%s", found)
	}
	s.ctl("1", "clients", "kick", "--matching", "id:acme:t", "--expect", "1")
	<-own.Over()
	s.quiet("bolt", other)
	s.ctl("target", "banned", "add", "client_id", "target")
	s.ctl("target", "banned", "add", "client_id", "acme:target")
	testkit.Eventually(s.t, "the far node has the bans", func() bool {
		_, ok := controlOf(s.t, s.far).metadata().Ban("client_id", "acme:target")
		return ok
	})
	s.refused(packet.Banned, "acme", hello("target"))
	s.refused(packet.Banned, "external", hello("target"))
	s.refused(packet.Banned, "external", login("target", "u", `{"tenant":"acme"}`))
	s.dial(s.far, "external", login("target", "u", `{"tenant":"bolt"}`))
}

func operator(s site) {
	s.ctl("created rule", "rules", "add", "r", `SELECT topic FROM "$tenant/+/alarm"`, "--republish", "alarms")
	backend, alarms := s.dial(s.far, "internal", hello("backend"), "$tenant/+/alarm"), s.dial(s.far, "internal", hello("alarms"), "alarms")
	for _, tenant := range []string{"acme", "bolt"} {
		s.dial(s.near, tenant, hello("p")).Say("alarm", 1, "x")
		backend.Want("$tenant/"+tenant+"/alarm", 1, "x")
		s.want(alarms, "alarms")
	}
	device := s.dial(s.near, "acme", hello("d"), "cmd")
	backend.Say("$tenant/acme/cmd", 1, "stop")
	device.Want("cmd", 1, "stop")
}
