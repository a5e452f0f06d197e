package coap

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/plgd-dev/go-coap/v3/message"
	"github.com/plgd-dev/go-coap/v3/message/codes"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/coapnet"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/coapnet/coaptest"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

const (
	con = message.Confirmable
	non = message.NonConfirmable
	ack = message.Acknowledgement
)

// world is a gateway, a device, and a client of MQTT that subscribes to up/#.
type world struct {
	*plugintest.Gateway
	t    *testing.T
	d    *coaptest.Device
	mqtt *plugintest.Client
}

func run(t *testing.T, test func(w *world, d *coaptest.Device), settings ...string) {
	testkit.Bubble(t, func(t *testing.T) {
		w := &world{Gateway: plugintest.StartGateway(t, Descriptor(), settings...), t: t}
		w.d, w.mqtt = w.device("192.0.2.1:1"), w.Connect(plugintest.Anonymous("mqtt"))
		w.mqtt.Subscribe("up/#")
		test(w, w.d)
	})
}

func (w *world) device(address string) *coaptest.Device {
	return &coaptest.Device{Peer: w.Peer("coap:udp", address), T: w.t}
}

func (w *world) move(address string) { w.d.Peer = w.Peer("coap:udp", address) }

func (w *world) equal(what string, got, want any) {
	w.t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		w.t.Fatalf("%s: got %.200v, want %.200v", what, got, want)
	}
}

func (w *world) connected(id string) bool {
	synctest.Wait()
	_, ok := w.Engine.Client(id)
	return ok
}

func (w *world) subscriptions() int {
	synctest.Wait()
	return len(w.Engine.SubscriptionsOf("d"))
}

func (w *world) rules(text string) {
	rules, err := acl.Parse("rules", strings.NewReader(text))
	w.equal("rules", err, nil)
	w.Engine.AddAuthorizer("rules", 0, rules)
}

func (w *world) observe(path string) *coapnet.Message {
	w.t.Helper()
	return w.d.Ask(w.d.Request(codes.GET, path+"?c=d", "").WithUint(message.Observe, 0), codes.Content)
}

// notified takes a notification, and acknowledges it.
func (w *world) notified(payload string) *coapnet.Message {
	w.t.Helper()
	m := w.d.Want(con, codes.Content)
	w.equal("notification", string(m.Payload), payload)
	w.d.Ack(m)
	return m
}

func option(m *coapnet.Message, id message.OptionID) int {
	if n, ok := m.Uint(id); ok {
		return int(n)
	}
	return -1
}

// doorman lets in who has the password "right", after a while.
type doorman time.Duration

func (doorman) Blocking() bool { return true }

func (d doorman) Authenticate(_ context.Context, r *engine.ConnectRequest) engine.Decision {
	time.Sleep(time.Duration(d))
	if string(r.Password) == "right" {
		return engine.Decision{Result: engine.Allow}
	}
	return engine.Decision{Result: engine.Deny}
}

func TestStatements(t *testing.T) { plugintest.Statements(t) }

func TestCodes(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		for _, c := range []struct {
			method codes.Code
			uri    string
			want   codes.Code
		}{
			{codes.GET, "mqtt?c=d&other=1", codes.Content}, {codes.GET, "mqtt/a?c=d", codes.Content},
			{codes.GET, "mqtt/a", codes.BadRequest}, {codes.PUT, "mqtt/up/a?c=", codes.BadRequest},
			{codes.PUT, "mqtt?c=d", codes.BadRequest}, {codes.PUT, "mqtt/up/+?c=d", codes.BadRequest},
			{codes.PUT, "mqtt/up/\xff?c=d", codes.BadRequest}, {codes.PUT, "mqtt/up/a?c=\x00", codes.BadRequest},
			{codes.POST, "mqtt/up/a?c=d", codes.MethodNotAllowed}, {codes.DELETE, "mqtt/up/a?c=d", codes.MethodNotAllowed},
			{codes.FETCH, "ps/a?c=d", codes.MethodNotAllowed}, {codes.GET, "other?c=d", codes.NotFound},
		} {
			d.Do(c.method, c.uri, "", c.want)
		}
		d.Ask(d.Request(codes.GET, "mqtt?c=d", "").WithUint(message.Observe, 0), codes.BadRequest)
		w.mqtt.WantNothing("all was refused")
		for _, path := range []string{"up/a/b", "up%2Fa%2fb"} {
			d.Do(codes.PUT, "mqtt/"+path+"?c=d", "\x00\xff", codes.Changed)
			w.mqtt.Want("up/a/b", "\x00\xff")
		}
		core := d.Do(codes.GET, ".well-known/core", "", codes.Content)
		w.equal("core", fmt.Sprint(string(core.Payload), option(core, message.ContentFormat)), "</mqtt>,</ps>40")
		info, _ := w.Engine.Client("d")
		w.equal("client", fmt.Sprintln(info.ProtoName, info.HasUsername, info.KeepAlive, info.Peer), "CoAP false 120 192.0.2.1:1\n")
	})
}

func TestLogin(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		w.Engine.AddAuthenticator("doorman", 0, doorman(0))
		d.Do(codes.GET, "mqtt?c=d&u=u&p=right", "", codes.Content)
		d.Do(codes.PUT, "mqtt/up/a?c=d&u=u&p=wrong", "", codes.Unauthorized)
		d.Do(codes.PUT, "mqtt/up/a?c=d&u=u", "", codes.Unauthorized)
		w.mqtt.WantNothing("the login of another is not theirs")
		w.equal("who was right stays", w.connected("d"), true)
		d.Do(codes.GET, "mqtt?c=e&p=right", "", codes.Content)
		d.Do(codes.GET, "mqtt?c=f&p=right", "", codes.ServiceUnavailable)
	}, "coap.max_connections=2")
}

func TestAccessRules(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		for _, name := range []string{"up/t", "up/t/open", "up/t/secret"} {
			d.Do(codes.PUT, "ps/"+name+"?c=owner", "v", codes.Created)
			w.mqtt.Want(name, "v")
		}
		w.rules(`{deny, {client, "d"}, pubsub, ["up/t/secret"]}.`)
		d.Do(codes.PUT, "mqtt/up/t/secret?c=d", "", codes.Forbidden)
		d.Ask(d.Request(codes.GET, "mqtt/up/t/secret?c=d", "").WithUint(message.Observe, 0), codes.Forbidden)
		for _, method := range []codes.Code{codes.GET, codes.PUT, codes.POST, codes.DELETE} {
			d.Do(method, "ps/up/t/secret?c=d", "", codes.Forbidden)
		}
		w.mqtt.WantNothing("all was denied")
		d.Do(codes.DELETE, "ps/up/t?c=d", "", codes.Deleted)
		d.Do(codes.GET, "ps/up/t/open?c=owner", "", codes.NotFound)
		w.equal("value", string(d.Do(codes.GET, "ps/up/t/secret?c=owner", "", codes.Content).Payload), "v")
	})
}

// What an address may do is not inherited by who names the same client from another.
func TestOtherHostLogsIn(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		w.rules(`{allow, {ipaddr, "192.0.2.1"}, pubsub, ["#"]}. {deny, {client, "d"}, pubsub, ["#"]}. {allow, all}.`)
		w.Engine.SetBanCheck(func(_, _ string, ip netip.Addr) bool { return ip.String() == "192.0.2.66" })
		w.observe("mqtt/dn")
		w.device("192.0.2.66:1").Do(codes.PUT, "mqtt/up/a?c=d", "", codes.Unauthorized)
		w.mqtt.Publish("dn", "stays", false)
		w.notified("stays")
		for _, address := range []string{"192.0.2.2:1", "192.0.2.3:1"} {
			other := w.device(address)
			other.Say(other.Request(codes.PUT, "mqtt/up/a?c=d", ""))
			w.equal("taken", other.Take().Success(), false)
		}
		w.equal("subscriptions", w.subscriptions(), 0)
		w.mqtt.WantNothing("denied")
	})
}

func TestObserve(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		w.mqtt.Publish("dn/a", "retained", true)
		first := w.observe("mqtt/dn/%2B")
		w.equal("first", []int{option(first, message.Observe), len(first.Payload)}, []int{0, 0})
		w.notified("retained")
		for i := range 3000 {
			w.mqtt.Publish("dn/b", fmt.Sprint(i), false)
			synctest.Wait()
		}
		for i := range 3000 {
			m := w.notified(fmt.Sprint(i))
			w.equal("options", []any{option(m, message.Observe), option(m, message.ContentFormat), m.Token}, []any{i + 2, 42, first.Token})
		}
		again := d.Request(codes.GET, "mqtt/dn/+?c=d", "").WithUint(message.Observe, 0)
		again.Token = first.Token
		w.equal("renewed", option(d.Ask(again, codes.Content), message.Observe), 3001)

		w.observe("mqtt/dn/b")
		w.mqtt.Publish("dn/b", "both", false)
		w.equal("same token", slices.Equal(w.notified("both").Token, w.notified("both").Token), false)
		end := d.Ask(d.Request(codes.GET, "mqtt/dn/+?c=d", "").WithUint(message.Observe, 1), codes.Content)
		w.equal("after the end", []int{option(end, message.Observe), w.subscriptions()}, []int{-1, 1})
		w.mqtt.Publish("dn/b", "unwanted", false)
		d.Reset(d.Want(con, codes.Content))
		w.equal("after a reset", w.subscriptions(), 0)
	})
}

func TestEndOfAClient(t *testing.T) {
	for name, end := range map[string]func(w *world){
		"kicked":            func(w *world) { w.equal("kick", w.Engine.Kick("d"), nil) },
		"normal":            func(w *world) { w.Stop() },
		"keepalive_timeout": func(*world) { time.Sleep(16 * time.Second) },
	} {
		run(t, func(w *world, d *coaptest.Device) {
			reasons := make(chan string, 2)
			w.Engine.AddHooks("test", engine.Hooks{ClientDisconnected: func(_ engine.ClientInfo, reason string) { reasons <- reason }})
			first := w.observe("mqtt/dn")
			for range 3 {
				time.Sleep(14 * time.Second)
				d.Do(codes.GET, "mqtt?c=d", "", codes.Content)
			}
			end(w)
			w.equal("token", d.Want(non, codes.ServiceUnavailable).Token, first.Token)
			w.equal("reason", <-reasons, name)
		}, "coap.keepalive=10")
	}
}

func TestAddressChanges(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		w.observe("mqtt/dn")
		for i, address := range []string{"192.0.2.1:2", "198.51.100.1:1", "198.51.100.1:2"} {
			w.move(address)
			w.mqtt.Publish("dn", "meanwhile", false)
			time.Sleep(time.Duration(i) * 50 * time.Second) // at last beyond all retransmissions
			d.Do(codes.GET, "mqtt?c=d", "", codes.Content)
			time.Sleep(headStart)
			w.notified("meanwhile")
			w.mqtt.Publish("dn", "at once", false)
			w.notified("at once")
		}
		other := w.device("198.51.100.1:3") // a second program, which takes nothing away
		other.Do(codes.PUT, "mqtt/dn?c=d", "from beside", codes.Changed)
		w.notified("from beside")
		time.Sleep(time.Minute)
		other.WantNothing()
	})
}

func TestLimits(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		for i := range maxObservations {
			w.observe(fmt.Sprint("mqtt/dn/", i))
		}
		d.Ask(d.Request(codes.GET, "mqtt/more?c=d", "").WithUint(message.Observe, 0), codes.ServiceUnavailable)
		for round := range 2 {
			for range 10 {
				w.mqtt.Publish("dn/1", "x", false)
			}
			w.equal("dropped", w.Dropped("queue"), 7*(round+1))
			for range 3 {
				w.notified("x")
			}
			d.WantNothing()
		}
		for _, name := range []string{"a", "b", "c"} {
			d.Do(codes.PUT, "ps/"+name+"?c=d", "", codes.Created)
		}
		d.Do(codes.GET, "ps/a?c=d", "", codes.NotFound)
		w.equal("forgotten", w.Dropped("topics"), 1)
	}, "coap.max_queued=16KB", "coap.ps.max_size=1KB")
}

// noJunk is a validator that rejects one payload.
type noJunk struct{}

func (noJunk) Match(string) any                                      { return true }
func (noJunk) Derive(*engine.Derivation, *engine.Message, any) error { return nil }

func (noJunk) Validate(m *engine.Message, _ bool) (*engine.InvalidPayload, bool) {
	if string(m.Payload) == "junk" {
		return &engine.InvalidPayload{}, false
	}
	return nil, false
}

func TestInvalidPayloadIsRefused(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		w.Engine.SetDeriver(noJunk{})
		d.Do(codes.PUT, "mqtt/up/t?c=d", "junk", codes.BadRequest)
		d.Do(codes.PUT, "ps/up/t?c=d", "junk", codes.BadRequest)
		d.Do(codes.GET, "ps/up/t?c=d", "", codes.NotFound)
		d.Do(codes.PUT, "ps/up/t?c=d", "1", codes.Created)
		w.mqtt.Want("up/t", "1")
	})
}

func TestPubSub(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		send := func(method codes.Code, path, body string, f message.MediaType, want codes.Code) string {
			return strings.Join(d.Ask(d.Request(method, path+"?c=d", body).WithFormat(f), want).Strings(message.LocationPath), " ")
		}
		read := func(path string) string { return string(d.Do(codes.GET, path+"?c=d", "", codes.Content).Payload) }
		w.equal("location", send(codes.POST, "ps/up", "<t%2Fone>;ct=50", 40, codes.Created), "ps up t one")
		send(codes.POST, "ps/up", "<t>", 40, codes.BadRequest)
		send(codes.PUT, "ps/up/t/one", "1", 42, codes.BadRequest)
		send(codes.PUT, "ps/up/t/one", "2", 50, codes.Changed)
		w.mqtt.Want("up/t/one", "2")
		w.equal("location", send(codes.POST, "ps/up/t", "3", 9999, codes.Created), "ps up t")
		send(codes.PUT, "ps/up/t0", "4", 0, codes.Created)
		d.Do(codes.GET, "ps/up/+?c=d", "", codes.BadRequest)
		d.Ask(d.Request(codes.GET, "ps/up/t?c=d", "").WithUint(message.Accept, 50), codes.NotAcceptable)

		time.Sleep(59 * time.Second)
		first := w.observe("ps/up/t/one")
		w.equal("value and age", fmt.Sprint(string(first.Payload), option(first, message.MaxAge)), "21")
		w.mqtt.Publish("up/t/one", "5", false)
		w.equal("format", option(w.notified("5"), message.ContentFormat), 50)
		time.Sleep(time.Second)
		w.equal("values", read("ps/up/t/one")+"|"+read("ps/up/t"), "5|")

		d.Do(codes.DELETE, "ps/up/t?c=d", "", codes.Deleted)
		d.Do(codes.DELETE, "ps/up/t?c=d", "", codes.NotFound)
		d.Do(codes.GET, "ps/up/t/one?c=d", "", codes.NotFound)
		read("ps/up/t0")
	})
}

func TestMountpoint(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		d.Do(codes.PUT, "ps/t?c=one", "1", codes.Created)
		w.mqtt.Want("up/one/t", "1")
		d.Do(codes.GET, "ps/t?c=two", "", codes.NotFound)
	}, "coap.mountpoint=up/%c/")
}

func TestValuesEndWithTheirTenant(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		acme := []engine.Tenant{{Name: "acme"}}
		testkit.Must(w.t, w.Engine.SetTenants(acme))
		d.Do(codes.PUT, "ps/t?c=old", "secret", codes.Created)
		time.Sleep(time.Second)
		testkit.Must(w.t, w.Engine.SetTenants([]engine.Tenant{{Name: "acme", MaxSessions: 5}}))
		w.equal("value after a change", string(d.Do(codes.GET, "ps/t?c=old", "", codes.Content).Payload), "secret")

		testkit.Must(w.t, w.Engine.SetTenants([]engine.Tenant{{Name: "acme", Deleting: true}}))
		testkit.Must(w.t, w.Engine.PurgeTenant(w.t.Context(), "acme"))
		testkit.Must(w.t, w.Engine.SetTenants(nil))
		testkit.Must(w.t, w.Engine.SetTenants(acme))
		d.Do(codes.GET, "ps/t?c=new", "", codes.NotFound)
		d.Do(codes.PUT, "ps/t?c=new", "own", codes.Created)
	}, "coap.tenant=acme")
}

func TestConfirmableValuesHaveQoS1(t *testing.T) {
	for release, confirmed := range map[string]int{"documented": 1, "5.8": 1, "3.0": 0} {
		run(t, func(w *world, d *coaptest.Device) {
			w.mqtt.SubscribeWithQoS("up/#", 1)
			d.Do(codes.PUT, "mqtt/up/a?c=d", "1", codes.Changed)
			w.equal("QoS below /mqtt", w.mqtt.Message().QoS, confirmed)
			d.Do(codes.PUT, "ps/up/a?c=d", "2", codes.Created)
			w.equal("QoS below /ps", w.mqtt.Message().QoS, confirmed)
			m := d.Request(codes.PUT, "mqtt/up/a?c=d", "3")
			m.Type = non
			d.Say(m)
			w.equal("QoS of a non-confirmable request", w.mqtt.Message().QoS, 0)
		}, "compat.release="+release)
	}
}
