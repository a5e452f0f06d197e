package coap

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/plgd-dev/go-coap/v3/message"
	"github.com/plgd-dev/go-coap/v3/message/codes"

	"github.com/lacewing-mqtt/lacewing/plugins/internal/coapnet"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/coapnet/coaptest"
)

func TestBadMessages(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		const reset = "\x70\x00\x00\x07"
		for name, c := range map[string][2]string{
			"ping":               {"\x40\x00\x00\x07", reset},
			"short":              {"\x40\x01\x00", ""},
			"version":            {"\x80\x01\x00\x07", ""},
			"token of 9":         {"\x49\x01\x00\x07123456789", reset},
			"marker alone":       {"\x40\x01\x00\x07\xff", reset},
			"empty with a token": {"\x41\x00\x00\x07t", reset},
			"reserved class":     {"\x40\x21\x00\x07", reset},
			"response to nobody": {"\x40\x45\x00\x07", reset},
			"bad and NON":        {"\x50\x01\x00\x07\xff", ""},
			"ACK of nothing":     {"\x60\x00\x00\x07", ""},
			"RST of nothing":     {reset, ""},
		} {
			d.Send([]byte(c[0]))
			w.equal(name, d.Next(), []byte(c[1]))
		}
		for id, want := range map[message.OptionID]codes.Code{
			2049: codes.BadOption, 2048: codes.Content, message.ProxyURI: codes.ProxyingNotSupported, message.Block2: codes.BadRequest,
		} {
			d.Ask(d.Request(codes.GET, "mqtt?c=d", "").WithUint(id, 7), want)
		}
	})
}

func TestDuplicates(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		m := d.Request(codes.PUT, "mqtt/up/a?c=d", "once")
		d.Ask(m, codes.Changed)
		time.Sleep(240 * time.Second)
		d.Ask(m, codes.Changed)
		m.Payload = []byte("after a reset of the device")
		d.Ask(m, codes.Changed)
		m = d.Request(codes.PUT, "mqtt/up/a?c=d", "unconfirmed")
		m.Type = non
		d.Say(m)
		d.Say(m)
		d.Want(non, codes.Changed)
		d.Ask(d.Request(codes.PUT, "mqtt/up/a?c=d", "quiet").WithUint(message.NoResponse, 2), codes.Empty)
		d.WantNothing()
		for _, payload := range []string{"once", "after a reset of the device", "unconfirmed", "quiet"} {
			w.mqtt.Want("up/a", payload)
		}
		w.mqtt.WantNothing("each once")
	})
}

func TestSeparateResponse(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		w.Engine.AddAuthenticator("doorman", 0, doorman(3*time.Second))
		m := d.Request(codes.PUT, "mqtt/up/a?c=d&p=right", "slow")
		d.Say(m)
		d.Say(m)
		w.device("192.0.2.2:1").Do(codes.GET, ".well-known/core", "", codes.Content)
		time.Sleep(time.Second)
		d.Want(ack, codes.Empty)
		d.Ask(m, codes.Empty)
		time.Sleep(2 * time.Second)
		w.equal("token", d.Want(con, codes.Changed).Token, m.Token)
		w.mqtt.Want("up/a", "slow")
		w.mqtt.WantNothing("once")
	})
}

func TestRetransmission(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		w.observe("mqtt/dn")
		w.mqtt.Publish("dn", "1", false)
		w.mqtt.Publish("dn", "2", false)
		first, begin := d.Next(), time.Now()
		for _, n := range []time.Duration{1, 3, 7, 15} {
			time.Sleep(time.Until(begin.Add(n*2*time.Second - 1)))
			d.WantNothing()
			time.Sleep(time.Until(begin.Add(n * 3 * time.Second)))
			w.equal("again", d.Next(), first)
		}
		d.Do(codes.GET, "mqtt?c=d", "", codes.Content)
		time.Sleep(time.Minute)
		d.WantNothing()
		w.equal("subscriptions of a device that is there and does not acknowledge", w.subscriptions(), 0)
	})
}

func TestBlocksUp(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		body := strings.Repeat("0123456789", 100)
		block := func(body string, offset int) *coapnet.Message {
			return d.Request(codes.PUT, "mqtt/up/a?c=d", body).Cut(message.Block1, coapnet.Block{Offset: offset, Size: 256})
		}
		first := block(body, 0)
		d.Ask(first, codes.Continue)
		d.Ask(block(body, 512), codes.RequestEntityIncomplete)
		for _, offset := range []int{256, 512, 256} {
			b, _ := d.Ask(block(body, offset), codes.Continue).Block(message.Block1)
			w.equal("block", b, coapnet.Block{Offset: offset, Size: 256, More: true})
		}
		d.Ask(first, codes.Continue)
		w.mqtt.WantNothing("it is not whole")
		d.Ask(block(body, 768), codes.Changed)
		w.mqtt.Want("up/a", body)
		w.equal("limit", option(d.Ask(block(body+body, 0), codes.RequestEntityTooLarge), message.Size1), 1024)
	}, "coap.max_body=1KB")
}

func TestBlocksDown(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		w.observe("mqtt/dn")
		bodies := []string{strings.Repeat("abc", 1000), strings.Repeat("de", 1024), strings.Repeat("f", 1025), "small"}
		for _, body := range bodies {
			w.mqtt.Publish("dn", body, false)
		}
		for _, body := range bodies[:2] {
			first := w.notified(body[:1024])
			got := first.Payload
			for more := true; more; {
				m := d.Ask(d.Request(codes.GET, "mqtt/dn?c=d", "").WithBlock(message.Block2, coapnet.Block{Offset: len(got), Size: 512}), codes.Content)
				b, _ := m.Block(message.Block2)
				got, more = append(got, m.Payload...), b.More
				w.equal("tag", m.Strings(message.ETag), first.Strings(message.ETag))
			}
			w.equal("body", string(got), body)
		}
		w.notified(bodies[2][:1024])
		time.Sleep(coapnet.MaxTransmitWait) // it does not ask for the rest
		w.notified("small")
	})
}

// Addresses that never answer get less than they have sent, whatever they ask for; a real device is served meanwhile.
func TestNoAmplifier(t *testing.T) {
	for name, ask := range map[string]func(d *coaptest.Device, i int) *coapnet.Message{
		"ping": func(d *coaptest.Device, _ int) *coapnet.Message { return d.Message(codes.Empty, nil, "") },
		"core": func(d *coaptest.Device, _ int) *coapnet.Message { return d.Request(codes.GET, ".well-known/core", "") },
		"read": func(d *coaptest.Device, _ int) *coapnet.Message { return d.Request(codes.GET, "ps/big?c=x", "") },
		"observe": func(d *coaptest.Device, i int) *coapnet.Message {
			return d.Request(codes.GET, fmt.Sprint("mqtt/big?c=", i), "").WithUint(message.Observe, 0)
		},
	} {
		run(t, func(w *world, d *coaptest.Device) {
			big := strings.Repeat("x", 1000)
			w.device("192.0.2.2:1").Do(codes.PUT, "ps/big?c=owner", big, codes.Created)
			w.mqtt.Publish("big", big, true)
			sent, answered := 0, 0
			victims := make([]*coaptest.Device, 4000)
			for i := range victims {
				victims[i] = w.device(fmt.Sprint("203.0.113.1:", i+1))
				datagram := ask(victims[i], i).Encode()
				victims[i].Send(datagram)
				sent += len(datagram)
			}
			w.equal("value", string(d.Do(codes.GET, "ps/big?c=d", "", codes.Content).Payload), big)
			w.observe("mqtt/big")
			w.notified(big)
			time.Sleep(10 * time.Second)
			for _, v := range victims {
				for b := v.Next(); b != nil; b = v.Next() {
					answered += len(b)
				}
			}
			w.t.Logf("%s: %d bytes for %d", name, answered, sent)
			if answered >= sent {
				w.t.Fail()
			}
		})
	}
}

// Who writes another's address on datagrams cannot prove it by trying all ids.
func TestGuessingProvesNothing(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		w.device("192.0.2.2:1").Do(codes.PUT, "ps/big?c=owner", strings.Repeat("x", 1000), codes.Created)
		for range 30 {
			d.Say(d.Request(codes.GET, "ps/big?c=d", ""))
		}
		var ping *coapnet.Message
		for b := d.Next(); b != nil; b = d.Next() {
			ping, _ = coapnet.Decode(b)
		}
		w.equal("code", ping.Code, codes.Empty)
		d.Reset(&coapnet.Message{MessageID: ping.MessageID ^ 1})
		d.Reset(ping)
		w.equal("datagrams", d.Lose(), 0)
	})
}

// Datagrams of the device are lost, doubled and late; every message arrives once in each direction.
func TestBadRadio(t *testing.T) {
	for seed := range uint64(10) {
		run(t, func(w *world, d *coaptest.Device) {
			dice := rand.New(rand.NewPCG(seed, 0))
			var air []*coapnet.Message
			say := func(m *coapnet.Message) {
				air = append(air, m)
				d.Say(m)
				d.Say(air[dice.IntN(len(air))])
			}
			w.observe("mqtt/up/a")
			for i := range 20 {
				put := d.Request(codes.PUT, "mqtt/up/a?c=d", fmt.Sprint(i))
				for say(put); dice.IntN(3) == 0; {
					say(put)
				}
				if dice.IntN(3) == 0 {
					d.Lose()
					time.Sleep(3 * time.Second)
				}
				notifications := 0
				for m := d.Take(); m != nil; m = d.Take() {
					if m.Type == con {
						w.equal("notification", string(m.Payload), i)
						say(&coapnet.Message{Type: ack, MessageID: m.MessageID})
						notifications++
					}
				}
				w.equal("notifications", notifications, 1)
				w.mqtt.Want("up/a", fmt.Sprint(i))
				w.mqtt.WantNothing("once")
			}
		})
	}
}

// FuzzGateway sends datagrams, a line each, from three addresses and to both ports.
func FuzzGateway(f *testing.F) {
	var d coaptest.Device
	f.Add(bytes.Join([][]byte{
		d.Request(codes.POST, "ps/a?c=d", "<b>;ct=0").WithFormat(40).Encode(),
		d.Request(codes.GET, "ps/a/b?c=d", "").WithUint(message.Observe, 0).WithUint(message.Block2, 0).Encode(),
		d.Request(codes.GET, "mqtt/#?c=d", "").WithUint(message.Observe, 0).Encode(),
		d.Request(codes.PUT, "ps/a/b?c=d", "0123456789abcdef").WithUint(message.Block1, 8).Encode(),
		d.Request(codes.PUT, "ps/a/b?c=d", "0123456789abcdefg").Encode(),
		d.Request(codes.GET, "ps/a/b?c=d", "").WithUint(message.Block2, 16).Encode(),
		d.Request(codes.DELETE, "ps/a/b?c=d&u=u", "").Encode(),
	}, []byte("\n")))
	f.Add([]byte("\x16\xfe\xfd" + strings.Repeat("\x00", 10) + "\x01" + strings.Repeat("\x00", 50) + "\n\x19" + strings.Repeat("\x01", 30)))
	f.Fuzz(func(t *testing.T, lines []byte) {
		run(t, func(w *world, d *coaptest.Device) {
			from, secure := []*coaptest.Device{d, w.device("192.0.2.1:2"), w.device("192.0.2.2:1")}, w.Peer("coap:dtls", "192.0.2.3:1")
			for line := range bytes.SplitSeq(lines, []byte("\n")) {
				d := from[len(line)%3]
				d.Send(line)
				secure.Send(line)
				if m := d.Take(); m != nil && len(line)%2 == 0 {
					d.Ack(m)
				}
			}
			time.Sleep(4 * time.Second)
			w.device("192.0.2.9:1").Do(codes.PUT, "mqtt/still?c=there", "", codes.Changed)
			w.Stop()
			w.equal("devices", len(w.Plugin.(*gateway).devices), 0)
		})
	})
}
