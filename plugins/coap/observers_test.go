package coap

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/plgd-dev/go-coap/v3/message"
	"github.com/plgd-dev/go-coap/v3/message/codes"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/coapnet"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/coapnet/coaptest"
)

// observeWith sends a GET with a token and a value of the Observe option.
func observeWith(d *coaptest.Device, token string, observe uint32) *coapnet.Message {
	m := d.Request(codes.GET, "mqtt/dn?c=d", "").WithUint(message.Observe, observe)
	m.Token = []byte(token)
	return d.Ask(m, codes.Content)
}

func TestReplacedObserver(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		older := w.device("192.0.2.1:2")
		observeWith(older, "1", 0)
		for range 5 {
			w.mqtt.Publish("dn", "x", false)
			older.Ack(older.Want(con, codes.Content))
		}
		w.equal("first number", option(observeWith(d, "1", 0), message.Observe), 6)
		older.Want(non, codes.ServiceUnavailable)
		observeWith(older, "1", 1)
		w.mqtt.Publish("dn", "still", false)
		w.equal("next number", option(w.notified("still"), message.Observe), 7)

		renewal := d.Request(codes.GET, "mqtt/dn?c=d", "").WithUint(message.Observe, 0)
		renewal.Token = []byte("2")
		d.Say(renewal)
		w.equal("token", string(d.Want(non, codes.ServiceUnavailable).Token), "1")
		d.Want(ack, codes.Content)
		observeWith(d, "1", 1)
		w.equal("after the old token", w.subscriptions(), 1)
		observeWith(d, string(renewal.Token), 1)
		w.equal("after its own token", w.subscriptions(), 0)
		w.equal("observers", len(w.Plugin.(*gateway).observers), 0)
	})
}

func TestPingKeepsObserverAlive(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		w.observe("mqtt/dn")
		for range 10 {
			time.Sleep(time.Minute)
			d.Say(d.Message(codes.Empty, nil, ""))
			d.Want(message.Reset, codes.Empty)
		}
		w.equal("connected", w.connected("d"), true)
		time.Sleep(181 * time.Second)
		w.equal("connected", w.connected("d"), false)
	})
}

// slowRules take 900 ms for the device, and deny one address.
type slowRules struct{}

func (slowRules) OnFailure() engine.Verdict { return engine.Deny }

func (slowRules) AskTopic(_ context.Context, c *engine.ClientInfo, _ engine.Action, _ string) (engine.Verdict, error) {
	if c.ClientID == "d" {
		time.Sleep(900 * time.Millisecond)
	}
	if c.Peer.Addr().String() == "192.0.2.66" {
		return engine.Deny, nil
	}
	return engine.Allow, nil
}

func TestMessagesDuringAddressChange(t *testing.T) {
	for address, allowed := range map[string]bool{"198.51.100.1:1": true, "192.0.2.66:1": false} {
		run(t, func(w *world, d *coaptest.Device) {
			w.observe("mqtt/dn")
			w.Engine.AddTopicSource("slow", 0, slowRules{})
			w.move(address)
			d.Say(d.Request(codes.GET, "mqtt?c=d", ""))
			for i := range 10 {
				w.mqtt.Publish("dn", fmt.Sprint(i), false)
				time.Sleep(99 * time.Millisecond)
			}
			if !allowed {
				d.Want(ack, codes.Forbidden)
				d.WantNothing()
				return
			}
			d.Want(ack, codes.Content)
			time.Sleep(headStart) // the session's deliveries have waited for the source too, and go to the old address first
			for i := range 10 {
				w.notified(fmt.Sprint(i))
			}
			d.WantNothing()
			s, _ := w.Engine.Session("d")
			w.equal("session", fmt.Sprint(s.Persistent, s.Inflight), "false 0")
		}, "coap.max_connections=1")
	}
}

func TestExpiredNotification(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		w.observe("mqtt/dn")
		w.mqtt.Publish("dn", "first", false)
		_, err := w.Engine.Publish(&engine.Message{Topic: "dn", Payload: []byte("stale"), HasExpiry: true})
		testkit.Must(t, err)
		w.mqtt.Publish("dn", "last", false)
		time.Sleep(time.Second)
		w.notified("first")
		w.notified("last")
		w.equal("expired", w.Dropped("expired"), 1)
	})
}

func TestTopicLevels(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		z, _ := w.Engine.Zone("external")
		z.MaxTopicLevels = 2
		testkit.Must(t, w.Engine.SetZone("external", z))
		for _, root := range []string{"mqtt", "ps"} {
			d.Do(codes.PUT, root+"/up/a/b?c=d", "x", codes.BadRequest)
		}
		w.equal("stored values", w.Plugin.(*gateway).topics.size, 0)
		w.equal("location", d.Do(codes.PUT, "ps/../a?c=d", "x", codes.Created).Strings(message.LocationPath), []string{})
	})
}

func TestOptions(t *testing.T) {
	run(t, func(w *world, d *coaptest.Device) {
		m := d.Request(codes.PUT, "mqtt/up/a?c=d", "").WithUint(2049, 1)
		m.Type = non
		d.Say(m)
		d.Want(message.Reset, codes.Empty)
		d.Do(codes.PUT, "mqtt/up/"+strings.Repeat("x", 256)+"?c=d", "", codes.BadOption)
		d.Do(codes.GET, "mqtt?c=d&p="+strings.Repeat("x", 600), "", codes.Content)
		d.Ask(d.Request(codes.GET, "mqtt?c=d", "").WithStrings(message.URIHost, "a", "b"), codes.BadOption)
		for accept, want := range map[uint32]codes.Code{50: codes.NotAcceptable, 42: codes.Content} {
			d.Ask(d.Request(codes.GET, "mqtt/dn?c=d", "").WithUint(message.Observe, 0).WithUint(message.Accept, accept), want)
		}
		block := func(offset int) *coapnet.Message {
			return d.Request(codes.PUT, "mqtt/up/a?c=d", strings.Repeat("x", 20)).Cut(message.Block1, coapnet.Block{Offset: offset, Size: 16})
		}
		d.Ask(block(0).WithFormat(0), codes.Continue)
		d.Ask(block(16).WithFormat(50), codes.RequestEntityIncomplete)
		w.mqtt.WantNothing("all were rejected")
		d.Ask(block(16), codes.Changed)
	})
}
