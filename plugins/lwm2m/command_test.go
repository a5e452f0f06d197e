package lwm2m

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/plgd-dev/go-coap/v3/message"
	"github.com/plgd-dev/go-coap/v3/message/codes"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/coapnet"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/coapnet/coaptest"
)

// examples are commands with the request that the device gets: method, options by number, payload.
var examples = []struct {
	kind, data, request string
	answer              *coapnet.Message
	result              string
}{
	{
		"read", `{"path":"/3/0"}`, `GET 11"3" 11"0" `, content("\xc4\x00Acme\x86\x06\x41\x00\x01\x41\x01\x05", 11542),
		`"code":"2.05","codeMsg":"content","reqPath":"/3/0","content":[{"path":"/3/0/0","value":"Acme"},{"path":"/3/0/6/0","value":1},{"path":"/3/0/6/1","value":5}]`,
	},
	{
		"read", `{"path":"3/0/9"}`, `GET 11"3" 11"0" 11"9" `, coapnet.NewMessage(codes.Content, []byte("-4")),
		`"code":"2.05","codeMsg":"content","reqPath":"3/0/9","content":[{"path":"/3/0/9","value":-4}]`,
	},
	{"read", `{"path":9}`, `GET 11"9" `, coapnet.NewMessage(codes.Unauthorized, nil), `"code":"4.01","codeMsg":"unauthorized","reqPath":"9"`},
	{
		"discover", `{"path":"/3/0"}`, `GET 11"3" 11"0" 17"(" `, content("</3/0>;dim=4,</3/0/0>,</3/0/9>", 40),
		`"code":"2.05","codeMsg":"content","reqPath":"/3/0","content":["</3/0>;dim=4","</3/0/0>","</3/0/9>"]`,
	},
	{
		"write", `{"path":"/1/0/1","type":"Integer","value":"300"}`, `PUT 11"1" 11"0" 11"1" 12"-\x16" c201012c`,
		coapnet.NewMessage(codes.Changed, nil), `"code":"2.04","codeMsg":"changed","reqPath":"/1/0/1"`,
	},
	{
		"write", `{"basePath":"/1/0","content":[{"path":"6","type":"Boolean","value":true}]}`, `POST 11"1" 11"0" 12"-\x16" c10601`,
		coapnet.NewMessage(codes.Changed, nil), `"code":"2.04","codeMsg":"changed","reqPath":"/1/0"`,
	},
	{
		"write-attr", `{"path":"/3","pmin":"1","pmax":5,"gt":null,"st":""}`, `PUT 11"3" 15"pmin=1" 15"pmax=5" 15"st" `,
		coapnet.NewMessage(codes.Changed, nil), `"code":"2.04","codeMsg":"changed","reqPath":"/3"`,
	},
	{
		"execute", `{"path":"/3/0/4","args":"2,7"}`, `POST 11"3" 11"0" 11"4" 12"" 322c37`,
		coapnet.NewMessage(codes.MethodNotAllowed, nil), `"code":"4.05","codeMsg":"method_not_allowed","reqPath":"/3/0/4"`,
	},
	{
		"create", `{"basePath":"/2","content":[{"path":"/7/0","type":"Integer","value":3}]}`, `POST 11"2" 12"-\x16" 0307c10003`,
		coapnet.NewMessage(codes.Created, nil), `"code":"2.01","codeMsg":"created","reqPath":"/2"`,
	},
	{"delete", `{"path":"/2/7"}`, `DELETE 11"2" 11"7" `, coapnet.NewMessage(codes.Deleted, nil), `"code":"2.02","codeMsg":"deleted","reqPath":"/2/7"`},
	{
		"observe", `{"path":"/3"}`, `GET 6"" 11"3" `, content("", 11542).WithUint(message.Observe, 7),
		`"code":"2.05","codeMsg":"content","reqPath":"/3","content":[]`,
	},
}

func TestCommands(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		w.register("lt=300")
		for _, c := range examples {
			w.command(c.kind, c.data)
			m := d.Take()
			got := m.Code.String()
			for _, o := range m.Options {
				got += fmt.Sprintf(" %d%q", o.ID, o.Value)
			}
			w.equal(c.data, fmt.Sprintf("%s %x", got, m.Payload), c.request)
			d.Respond(m, c.answer.Clone())
			w.want("resp", `{"reqID":1,"msgType":"`+c.kind+`","data":{`+c.result+`}}`)
		}
	})
}

func TestWrongCommands(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		w.register("lt=300")
		for _, c := range [][2]string{
			{"read", "{}"}, {"read", "3"}, {"read", `{"path":"/a"}`}, {"write", `{"path":"/1/0/1","type":"Integer","value":"x"}`},
			{"write-attr", `{"path":"/3","pmin":"1&x"}`}, {"create", `{"basePath":"/2"}`},
		} {
			w.command(c[0], c[1])
			w.has(`"code":"4.00"`)
		}
		w.command("read", "{")
		w.command("read", `{"codeMsg":"content"}`)
		w.quiet()
		w.equal("counted", w.Dropped("command"), 8)
		w.command("read", `{"path":"/3/0"}`)
		d.Respond(d.Take(), content("\xc8", 11542))
		w.has("cannot decode")
	})
}

func TestSeparateResponse(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		w.register("lt=3000")
		w.app.Publish("lwm2m/ep1/dn", "\uFEFF"+`{"cache":{"id":12345678901234567890},"msgType":"read","data":{"path":"/3/0/0"}}`, false)
		w.command("read", `{"path":"/3/0/1"}`)
		first := w.sent(codes.GET, "3/0/0")
		d.Ack(first)
		w.want("resp", `{"cache":{"id":12345678901234567890},"msgType":"ack","data":{"path":"/3/0/0"}}`)
		d.Ack(w.sent(codes.GET, "3/0/1"))
		w.has(`"ack"`)
		response := d.Message(codes.Content, first.Token, "Acme")
		d.Ask(response, codes.Empty)
		d.Ask(response, codes.Empty)
		w.has(`{"id":12345678901234567890}`)
		w.quiet()
		time.Sleep(5 * time.Minute)
		w.has(`"gateway_timeout","reqPath":"/3/0/1"`)
	})
}

func TestConfirmedValuesHaveQoS1(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		z := engine.DefaultZone()
		z.PublishLimit = engine.RateLimit{Rate: 1, Burst: 5}
		testkit.Must(t, w.Engine.SetZone("external", z))
		w.register("lt=3000")
		w.app.SubscribeWithQoS("lwm2m/+/up/#", 1)
		w.command("observe", `{"path":"/3/0/9"}`)
		m := d.Take()
		notification := func(sequence uint32) *coapnet.Message {
			return d.Message(codes.Content, m.Token, "42").WithUint(message.Observe, sequence)
		}
		d.Respond(m, notification(1))
		w.equal("QoS of the response", w.app.Message().QoS, 1)
		unconfirmed := notification(2)
		unconfirmed.Type = message.NonConfirmable
		d.Say(unconfirmed)
		w.equal("QoS of a non-confirmable notification", w.app.Message().QoS, 0)

		// The rate limit delays a notification, and with it the acknowledgment.
		time.Sleep(time.Minute)
		for sequence, delayed := uint32(3), false; !delayed; sequence++ {
			d.Say(notification(sequence))
			if delayed = d.Lose() == 0; delayed {
				w.app.WantNothing("the notification waits")
				time.Sleep(time.Minute)
				d.Want(message.Acknowledgement, codes.Empty)
			}
			w.equal("QoS of a confirmable notification", w.app.Message().QoS, 1)
		}
	})
}

// onlyQoS0 is a source of access rules that let the device publish only with QoS 0.
type onlyQoS0 struct{}

func (r onlyQoS0) FetchRules(context.Context, *engine.ClientInfo) (engine.Authorizer, error) {
	return r, nil
}

func (onlyQoS0) OnFailure() engine.Verdict { return engine.Deny }

func (onlyQoS0) OptionDependent() bool { return true }

func (onlyQoS0) Authorize(*engine.ClientInfo, engine.Action, string) engine.Verdict {
	return engine.Ignore
}

func (onlyQoS0) AuthorizeWith(c *engine.ClientInfo, action engine.Action, _ string, qos packet.QoS, _ bool) engine.Verdict {
	if c.ClientID == "ep1" && action == engine.ActionPublish && qos > 0 {
		return engine.Deny
	}
	return engine.Ignore
}

func TestAccessRulesThatAllowOnlyQoS0(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		w.Engine.AddRuleSource("qos", 0, onlyQoS0{})
		w.register("lt=3000")
		w.app.SubscribeWithQoS("lwm2m/+/up/#", 1)
		w.command("observe", `{"path":"/3/0/9"}`)
		m := d.Take()
		notification := func(sequence uint32) *coapnet.Message {
			return d.Message(codes.Content, m.Token, "42").WithUint(message.Observe, sequence)
		}
		d.Respond(m, notification(1))
		w.equal("QoS of the response", w.app.Message().QoS, 0)
		d.Say(notification(2))
		d.Want(message.Acknowledgement, codes.Empty)
		w.equal("QoS of the notification", w.app.Message().QoS, 0)

		rules, _ := acl.Parse("rules", strings.NewReader(`{deny, {client, "ep1"}, publish, ["#"]}.`))
		w.Engine.AddAuthorizer("rules", 0, rules)
		d.Say(notification(3))
		d.Want(message.Acknowledgement, codes.Empty)
		w.quiet()
	})
}

func TestObserve(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		w.register("lt=3000")
		w.command("observe", `{"path":"/3/0/9"}`)
		m := d.Take()
		notification := func(sequence uint32, value string) *coapnet.Message {
			return d.Message(codes.Content, m.Token, value).WithUint(message.Observe, sequence)
		}
		d.Respond(m, notification(1<<24-1, "50"))
		w.has(`"msgType":"observe"`)
		w.move("192.0.2.1:2")
		d.Ask(notification(5, "42"), codes.Empty)
		w.want("notify", `{"reqID":1,"msgType":"notify","seqNum":5,"data":{"code":"2.05","codeMsg":"content","reqPath":"/3/0/9","content":[{"path":"/3/0/9","value":42}]}}`)
		d.Ask(notification(4, "43"), codes.Empty)
		d.Ask(notification(5, "42"), codes.Empty)
		w.quiet()
		time.Sleep(129 * time.Second)
		w.command("cancel-observe", `{"path":"3/0/9"}`)
		cancel := d.Take()
		w.equal("token", cancel.Token, m.Token)
		d.Ask(notification(1, "41"), codes.Empty)
		w.has(`"seqNum":1`)
		d.Respond(cancel, content("40", 0))
		w.has(`"value":40}]},"msgType":"cancel-observe"`)
		d.Say(notification(2, "39"))
		d.Want(message.Reset, codes.Empty)
		w.quiet()
	})
}

func TestAutoObserve(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		w.register("b=UQ")
		d.Respond(w.sent(codes.GET, "1/0"), coapnet.NewMessage(codes.NotFound, nil))
		w.want("resp", `{"msgType":"observe","data":{"code":"4.04","codeMsg":"not_found","reqPath":"/1/0"}}`)
		m := w.sent(codes.GET, "3/0")
		d.Respond(m, content("", 11542).WithUint(message.Observe, 0))
		w.has("2.05")
		d.Ask(d.Message(codes.NotFound, m.Token, ""), codes.Empty) // the instance is gone
		w.has("not_found")
		d.Say(d.Message(codes.Content, m.Token, "").WithUint(message.Observe, 9))
		d.Want(message.Reset, codes.Empty)
	}, "lwm2m.auto_observe=on")
}

func TestFirmware(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		w.register("lt=3000")
		image := bytes.Repeat([]byte{0, 1, 2, 255, 4, 5, 6}, 3000)
		w.command("write", `{"path":"/5/0/0","type":"Opaque","value":"`+base64.StdEncoding.EncodeToString(image)+`"}`)
		d.Respond(d.Take(), coapnet.NewMessage(codes.RequestEntityTooLarge, nil).WithBlock(message.Block1, coapnet.Block{Size: 512}))
		var got []byte
		for code := codes.Continue; code == codes.Continue; {
			if len(got) == 4096 { // the radio was away, and the device has another address
				d.Lose()
				w.move("198.51.100.1:1")
				w.update()
			}
			m := w.sent(codes.PUT, "5/0/0")
			b, _ := m.Block(message.Block1)
			w.equal("offset", b.Offset, len(got))
			w.equal("size as asked for", b.Size == 128 || b.Offset == 0 && b.Size == 512, true)
			got, b.Size = append(got, m.Payload...), 128
			if !b.More {
				code = codes.Changed
			}
			d.Respond(m, coapnet.NewMessage(code, nil).WithBlock(message.Block1, b))
		}
		w.equal("image", got, image)
		w.has("changed")
	})
}

func TestAnswersInBlocks(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		w.register("lt=3000")
		value := strings.Repeat("0123456789", 100)
		serve := func(whole *coapnet.Message) {
			for m := d.Take(); m != nil; m = d.Take() {
				b, _ := m.Block(message.Block2)
				w.equal("observe", m.Options.HasOption(message.Observe), false)
				d.Respond(m, whole.Cut(message.Block2, coapnet.Block{Offset: b.Offset, Size: 64}))
			}
		}
		w.command("observe", `{"path":"/3/0/0"}`)
		m := d.Take()
		d.Respond(m, content(value, 0).WithUint(message.Observe, 0).Cut(message.Block2, coapnet.Block{Size: 64}))
		serve(content(value, 0))
		w.has(value)
		for i, want := range []string{value, "are inconsistent"} {
			first := d.Message(codes.Content, m.Token, value).WithUint(message.Observe, uint32(i+1)).WithStrings(message.ETag, "0")
			d.Ask(first.Cut(message.Block2, coapnet.Block{Size: 64}), codes.Empty)
			serve(content(value, 0).WithStrings(message.ETag, fmt.Sprint(i)))
			w.has(want)
		}
		w.command("read", `{"path":"/3/0/0"}`)
		serve(content(value+value, 0))
		w.has("max_body")
	}, "lwm2m.max_body=1KB")
}

// FuzzGateway updates with a query and a list, sends a command, and has the device answer and notify with a datagram.
func FuzzGateway(f *testing.F) {
	for _, c := range examples {
		f.Add("lt=9&b=U", `</a>;rt="oma.lwm2m",</a/3/0>`, `{"msgType":"`+c.kind+`","data":`+c.data+`}`, c.answer.Encode())
	}
	f.Fuzz(func(t *testing.T, query, list, command string, datagram []byte) {
		answer, err := coapnet.Decode(datagram)
		if err != nil || len(query)+len(list)+len(command) > 60000 {
			return
		}
		run(t, func(w *world, d *coaptest.Device) {
			w.register("lt=300")
			d.Say(d.Request(codes.POST, w.location+"?"+query, list))
			d.Lose()
			for range 2 {
				w.app.Publish("lwm2m/ep1/dn", command, false)
				if m := d.Take(); m != nil {
					d.Respond(m, answer)
					answer.Type = message.NonConfirmable
					d.Say(answer)
				}
			}
			w.Stop()
			g := w.Plugin.(*gateway)
			w.equal("devices", len(g.devices)+len(g.locations), 0)
		})
	})
}
