package lwm2m

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/plgd-dev/go-coap/v3/message"
	"github.com/plgd-dev/go-coap/v3/message/codes"

	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/coapnet"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/coapnet/coaptest"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

const con = message.Confirmable

// world is a gateway, the device ep1, and the application that steers it.
type world struct {
	*plugintest.Gateway
	t        *testing.T
	d        *coaptest.Device
	app      *plugintest.Client
	location string
}

func run(t *testing.T, test func(w *world, d *coaptest.Device), settings ...string) {
	testkit.Bubble(t, func(t *testing.T) {
		w := &world{Gateway: plugintest.StartGateway(t, Descriptor(), settings...), t: t, d: &coaptest.Device{T: t}}
		w.move("192.0.2.1:1")
		w.app = w.Connect(plugintest.Anonymous("app"))
		w.app.Subscribe("lwm2m/+/up/#")
		test(w, w.d)
	})
}

func (w *world) move(address string) { w.d.Peer = w.Peer("lwm2m:udp", address) }

func (w *world) equal(what string, got, want any) {
	w.t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		w.t.Fatalf("%s: got %.300v, want %.300v", what, got, want)
	}
}

func (w *world) enter(query, list string) {
	w.t.Helper()
	w.location = strings.Join(w.d.Do(codes.POST, "rd?ep=ep1&"+query, list, codes.Created).Strings(message.LocationPath), "/")
}

func (w *world) register(query string) {
	w.t.Helper()
	w.enter("lwm2m=1.0&"+query, "</1/0>,</3/0>")
	w.has(`"register"`)
}

func (w *world) update() {
	w.t.Helper()
	w.d.Do(codes.POST, w.location, "", codes.Changed)
}

func (w *world) command(kind, data string) {
	w.app.Publish("lwm2m/ep1/dn/dm", `{"reqID":1,"msgType":"`+kind+`","data":`+data+`}`, false)
}

// sent takes a request, which has that method and path.
func (w *world) sent(method codes.Code, path string) *coapnet.Message {
	w.t.Helper()
	m := w.d.Want(con, method)
	w.equal("path", strings.Join(m.Strings(message.URIPath), "/"), path)
	return m
}

// want takes a message, which is that JSON.
func (w *world) want(topic, text string) {
	w.t.Helper()
	var got, want any
	m := w.app.Message()
	if json.Unmarshal(m.Payload, &got) != nil || json.Unmarshal([]byte(text), &want) != nil || !reflect.DeepEqual(got, want) || string(m.Topic) != "lwm2m/ep1/up/"+topic {
		w.t.Fatalf("got %s on %s\nwant %s on %s", m.Payload, m.Topic, text, topic)
	}
}

func (w *world) has(part string) {
	w.t.Helper()
	if m := w.app.Message(); !strings.Contains(string(m.Payload), part) {
		w.t.Fatalf("got %.300s, want %.300s in it", m.Payload, part)
	}
}

func (w *world) quiet() {
	w.t.Helper()
	w.d.WantNothing()
	w.app.WantNothing("all is said")
}

func (w *world) registered() bool {
	synctest.Wait()
	_, ok := w.Engine.Client("ep1")
	return ok
}

func content(payload string, f message.MediaType) *coapnet.Message {
	return coapnet.NewMessage(codes.Content, []byte(payload)).WithFormat(f)
}

func TestStatements(t *testing.T) { plugintest.Statements(t) }

func TestRegistration(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		d.Do(codes.POST, "rd/ep1", "", codes.NotFound)
		w.enter("lt=300&lwm2m=1.0&b=U&sms=123", "</1/0>, </3/0>;ver=1.1")
		w.want("resp", `{"msgType":"register","data":{"alternatePath":"/","b":"U","ep":"ep1","lt":300,"lwm2m":"1.0","objectList":["/1/0","/3/0"],"sms":"123"}}`)
		d.Do(codes.POST, "rd/ep1", "", codes.NotFound)
		d.Do(codes.POST, w.location+"?lt=x&sms=9", "", codes.BadRequest)
		d.Do(codes.POST, w.location+"?lt=400&ep=other", "", codes.Changed)
		w.quiet()
		d.Do(codes.POST, w.location+"?x=y", `</lwm2m>;rt="oma.lwm2m",</lwm2m/5>`, codes.Changed)
		w.want("resp", `{"msgType":"update","data":{"alternatePath":"/lwm2m","b":"U","ep":"ep1","lt":400,"lwm2m":"1.0","objectList":["/5"],"sms":"123","x":"y"}}`)
		w.command("read", `{"path":"5"}`)
		w.sent(codes.GET, "lwm2m/5")

		w.enter("lwm2m=1.1", `</>;rt="oma.lwm2m";ct=110,</3/0>`)
		w.has("registered again")
		w.want("resp", `{"msgType":"register","data":{"alternatePath":"/","ep":"ep1","lt":86400,"lwm2m":"1.1","objectList":["/3/0"]}}`)
		d.Do(codes.DELETE, w.location, "", codes.Deleted)
		w.equal("registered", w.registered(), false)
		d.Do(codes.DELETE, w.location, "", codes.NotFound)
		w.quiet()
	})
}

func TestRefusedRegistrations(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		rules, _ := acl.Parse("rules", strings.NewReader(`{deny, {client, "ep1"}, subscribe, ["#"]}.`))
		w.Engine.AddAuthorizer("rules", 0, rules)
		for query, want := range map[string]codes.Code{
			"lwm2m=1.0": codes.BadRequest, "ep=+&lwm2m=1": codes.BadRequest, "ep=other/dn&lwm2m=1": codes.BadRequest,
			"ep=\xff&lwm2m=1": codes.BadRequest, "ep=a&lt=9&lwm2m=1": codes.BadRequest, "ep=a&lt=61&lwm2m=1": codes.BadRequest,
			"ep=a&lt=x&lwm2m=1": codes.BadRequest, "ep=a&lt=0&lwm2m=1": codes.BadRequest, "ep=a": codes.PreconditionFailed, "ep=a&lwm2m=1.10": codes.PreconditionFailed,
			"ep=ep1&lwm2m=1.0.2": codes.Forbidden,
		} {
			d.Do(codes.POST, "rd?"+query, "</3/0>", want)
		}
		d.Do(codes.POST, "rd?ep=a&lwm2m=1", "/3/0", codes.BadRequest)
		w.equal("registered", w.registered(), false)
		s := w.Engine.Settings()
		s.AllowAnonymous = false
		w.equal("configure", w.Engine.Configure(s), nil)
		d.Do(codes.POST, "rd?ep=a&lwm2m=1", "</3/0>", codes.Unauthorized)
		w.quiet()
	}, "lwm2m.lifetime_min=10", "lwm2m.lifetime_max=1m")
}

func TestLifetime(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		w.register("lt=10")
		time.Sleep(10 * time.Second)
		d.Do(codes.POST, w.location+"?lt=65546", "", codes.Changed) // more than MQTT can say
		time.Sleep(time.Hour)
		d.Do(codes.POST, w.location+"?lt=100", "", codes.Changed)
		time.Sleep(109 * time.Second)
		w.equal("within", w.registered(), true)
		time.Sleep(time.Second)
		w.equal("beyond", w.registered(), false)
		d.Do(codes.POST, w.location, "", codes.NotFound)
		w.register("lt=10")
		w.equal("kick", w.Engine.Kick("ep1"), nil)
		w.quiet()
		d.Do(codes.POST, w.location, "", codes.NotFound)
	})
}

func TestQueueMode(t *testing.T) {
	for _, binding := range []string{"b=UQ", "b=U&Q"} {
		run(t, func(w *world, d *coaptest.Device) {
			read := func(resources ...int) {
				for _, r := range resources {
					w.command("read", fmt.Sprintf(`{"path":"/3/0/%d"}`, r))
				}
			}
			w.register(binding)
			read(0, 1)
			w.sent(codes.GET, "3/0/0") // within the window; but it sleeps already
			time.Sleep(10 * time.Minute)
			w.has(`"5.04"`)
			w.equal("retransmissions", d.Lose(), 4)
			read(2, 3)
			w.quiet()
			w.move("198.51.100.1:1")
			w.update()
			for _, path := range []string{"3/0/1", "3/0/2", "3/0/3"} {
				m := w.sent(codes.GET, path)
				w.quiet()
				d.Respond(m, content("x", 0))
				w.has(path)
			}
			time.Sleep(22 * time.Second)
			read(0)
			w.quiet()
			d.Do(codes.DELETE, w.location, "", codes.Deleted)
			w.has("has deregistered")
		}, "lwm2m.qmode_time_window=22")
	}
}

func TestQueueIsBounded(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		w.register("b=UQ")
		for range 2 {
			w.command("read", `{"path":"/3/0/0"}`)
			w.command("read", `{"path":"/3/0/1"}`)
			w.has("lwm2m.max_queued")
			w.update()
			d.Respond(w.sent(codes.GET, "3/0/0"), content("x", 0))
			w.has("2.05")
			w.quiet()
		}
	}, "lwm2m.max_queued=32KB", "lwm2m.qmode_time_window=0")
}

func TestAddressChanges(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		w.register("lt=300")
		w.command("execute", `{"path":"/3/0/4"}`)
		lost, old, late := w.sent(codes.POST, "3/0/4"), *d, d.Request(codes.POST, w.location, "")
		w.move("192.0.2.1:2")
		d.Say(d.Request(codes.POST, w.location, ""))
		d.Want(message.Acknowledgement, codes.Changed)
		again := w.sent(codes.POST, "3/0/4")
		w.equal("the same message", again.Encode(), lost.Encode())
		d.Respond(again, coapnet.NewMessage(codes.Changed, nil))
		w.has("changed")
		old.Ask(late, codes.Changed)
		w.command("read", `{"path":"/3"}`)
		d.Reset(w.sent(codes.GET, "3"))
		w.has("5.02")

		before := w.location
		w.register("lt=300")
		old.Do(codes.DELETE, before, "", codes.NotFound)
	})
}

func TestTopics(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		w.enter("lwm2m=1", "</3/0>")
		w.equal("topic", string(w.app.Message().Topic), "lwm2m/ep1/up/192.0.2.1")
		w.command("nonsense", "{}")
		w.has("msgType must be")
		w.quiet() // it does not take its own answers for commands
	}, "lwm2m.mountpoint=lwm2m/%e/", "lwm2m.topics.command=#", "lwm2m.topics.register=up/%a", "lwm2m.topics.response=up/resp")
}

// BenchmarkSleeping gives the memory of 10,000 devices in queue mode right after they have registered, and of as many idle
// clients of MQTT with a subscription each and no socket.
// Expect about 4 KB of heap for each device. DTLS adds 16 KB of buffers.
func BenchmarkSleeping(b *testing.B) {
	const n = 10000
	for name, enter := range map[string]func(g *plugintest.Gateway, d *coaptest.Device, id string){
		"lwm2m": func(g *plugintest.Gateway, d *coaptest.Device, id string) {
			d.Addr = netip.MustParseAddrPort("192.0.2.2:" + id)
			d.Say(d.Request(codes.POST, "rd?lwm2m=1.0&lt=3600&b=UQ&ep="+id, "</1/0>,</3/0>,</5/0>"))
		},
		"mqtt": func(g *plugintest.Gateway, _ *coaptest.Device, id string) {
			g.Connect(plugintest.Anonymous(id)).Subscribe("lwm2m/" + id + "/dn/#")
		},
	} {
		b.Run(name, func(b *testing.B) {
			g := plugintest.StartGateway(b, Descriptor())
			d := &coaptest.Device{Peer: g.Peer("lwm2m:udp", "192.0.2.1:1"), T: b}
			before := memory()
			for i := range n {
				enter(g, d, fmt.Sprint(i+1))
			}
			b.ReportMetric((memory()-before)/n, "B/device")
		})
	}
}

func memory() float64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc + m.StackInuse)
}
