package engine

import (
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
)

func TestQoS2Once(t *testing.T) {
	w := newWorld(t)
	s := w.connect(packet.V311, "s")
	s.subscribe("t", 2)
	p := w.connect(packet.V311, "p", persistent)
	m := pub("t", "x", 2, 9)
	p.say(m)
	want[*packet.Ack](p)
	m.Dup = true
	p.say(m)
	if a := want[*packet.Ack](p); a.Kind != packet.TypePubrec {
		t.Fatalf("got %s, want PUBREC", show(a))
	}
	p.hangUp()
	p = w.connect(packet.V311, "p", persistent)
	p.say(m)
	want[*packet.Ack](p)
	p.say(ack(packet.TypePubrel, 9))
	want[*packet.Ack](p)
	s.expect("t", "x", 2)
	s.silent()
	m.Dup = false
	p.say(m) // a new message with the old identifier
	s.expect("t", "x", 2)
}

// Publications of QoS 2 that wait for PUBREL: 3.x may have any number of them. 5.0 may have what it was told on this
// connection, whatever the session has left over from the one before.
func TestAwaitingRel(t *testing.T) {
	for _, v := range versions {
		t.Run(v.String(), func(t *testing.T) {
			w := newWorld(t, zone(func(z *Zone) { z.MaxAwaitingRel, z.AwaitRelTimeout = 2, 30*time.Second }))
			each, open := 2, 0
			if v != packet.V5 {
				each = 1000
			}
			for k := range 3 {
				p := w.connect(v, "p", persistent)
				for range each {
					open++
					p.say(pub("t", "", 2, uint16(open)))
					if a := p.fetch(packet.TypePubrec); a.Code.Failed() || int(a.PacketID) != open {
						t.Fatalf("got %s for the publication %d", show(a), open)
					}
				}
				if v == packet.V5 { // one that is done makes room, one from before does not
					if k == 1 {
						p.say(ack(packet.TypePubrel, 1))
						p.fetch(packet.TypePubcomp)
					}
					p.say(ack(packet.TypePubrel, uint16(open)))
					p.fetch(packet.TypePubcomp)
					p.say(pub("t", "", 2, uint16(open)), pub("t", "", 2, 999))
					p.fetch(packet.TypePubrec)
					if d := want[*packet.Disconnect](p); d.Code != packet.ReceiveMaximumExceeded {
						t.Errorf("got %v, want 0x93", d.Code)
					}
				} else {
					p.hangUp()
				}
			}
			if v == packet.V5 {
				open-- // the first
			}
			if s, _ := w.e.Session("p"); s.AwaitingRel != open {
				t.Errorf("awaiting rel: got %d, want %d", s.AwaitingRel, open)
			}
			w.pass(time.Minute)
			p := w.connect(v, "p", persistent)
			p.say(&packet.Pingreq{})
			w.pass(31 * time.Second)
			if s, _ := w.e.Session("p"); s.AwaitingRel != open {
				t.Errorf("awaiting rel: got %d after the client was offline and then silent, want %d", s.AwaitingRel, open)
			}
			p.say(&packet.Pingreq{})
			w.pass(31 * time.Second)
			if s, _ := w.e.Session("p"); s.AwaitingRel != 0 || w.e.Metrics()[MessagesQoS2Expired] != int64(open) {
				t.Errorf("awaiting rel: got %d after the time-out, expired %d", s.AwaitingRel, w.e.Metrics()[MessagesQoS2Expired])
			}
		})
	}
}

func TestUnportableTopics(t *testing.T) {
	for name, isPortable := range map[string]bool{
		"a b/~": true, "ä/\u00a0/\ufffd/\U0001f600": true,
		"a\r": false, "\x01": false, "\x7f": false, "ä\u009f": false, "\ufdd0": false, "a\uffff": false, "\U0001fffe": false,
	} {
		for _, isStrict := range []bool{false, true} {
			for _, isWill := range []bool{false, true} {
				w := newWorld(t, zone(func(z *Zone) { z.StrictTopics = isStrict }))
				hub, device := w.connect(packet.V5, "hub"), w.dial(packet.V5)
				hub.subscribe("#", 0)
				var code packet.ReasonCode
				if isWill {
					code = device.hello("device", func(c *packet.Connect) { c.Will = &packet.Will{Topic: name, Payload: []byte("x")} }).Code
					device.hangUp()
				} else {
					device.hello("device")
					device.say(pub(name, "x", 1, 1))
					code = device.fetch(packet.TypePuback).Code
				}
				wantCode := packet.TopicNameInvalid
				if isPortable || !isStrict {
					wantCode = packet.Success
					hub.expect(name, "x", 0)
				}
				hub.silent()
				w.pass(time.Second)
				alarms := w.e.Alarms().List()
				isRaised := len(alarms) == 1 && strings.Contains(alarms[0].Summary, `"device"`) && strings.Contains(alarms[0].Summary, ".strict_topics")
				if code != wantCode || isRaised != (!isPortable && !isStrict) {
					t.Errorf("%+q, strict %t, will %t: got %v and the alarms %v, want %v", name, isStrict, isWill, code, alarms, wantCode)
				}
			}
		}
	}
}

func TestUnportableTopicAlarmEnds(t *testing.T) {
	w := newWorld(t)
	w.connect(packet.V311, "device").say(pub("a\n", "x", 0, 0))
	for _, want := range []int{1, 0} {
		w.pass(alarm.UnportableTopic.Lifetime * 2 / 3)
		if got := w.e.Alarms().List(); len(got) != want {
			t.Errorf("got the alarms %v, want %d", got, want)
		}
	}
}

func TestMaxPayloadSize(t *testing.T) {
	for version, wantCode := range map[packet.Version]packet.ReasonCode{packet.V311: packet.Success, packet.V5: packet.ImplementationSpecificError} {
		w := newWorld(t, zone(func(z *Zone) { z.MaxPayloadSize = 4 }))
		hub, device := w.connect(packet.V5, "hub"), w.connect(version, "device")
		hub.subscribe("#", 0)
		device.say(pub("t", "12345", 1, 1), pub("t", "1234", 1, 2))
		if code := device.fetch(packet.TypePuback).Code; code != wantCode {
			t.Errorf("%v: got %v, want %v", version, code, wantCode)
		}
		hub.expect("t", "1234", 0)
		hub.silent()
	}
}

func TestStrictTopicsCoversOtherTexts(t *testing.T) {
	const text = "a\x01"
	var none packet.Properties
	for _, isStrict := range []bool{false, true} {
		w := newWorld(t, zone(func(z *Zone) { z.StrictTopics = isStrict }))
		check := func(what string, code packet.ReasonCode) {
			t.Helper()
			if code.Failed() != isStrict {
				t.Errorf("%s, strict %t: got %v", what, isStrict, code)
			}
		}
		check("client ID", w.dial(packet.V5).hello(text).Code)
		check("username", w.dial(packet.V5).hello("named", func(c *packet.Connect) { c.HasUsername, c.Username = true, text }).Code)
		hub, device := w.connect(packet.V5, "hub"), w.connect(packet.V5, "device")
		check("filter", device.subscribeCode(text))
		hub.subscribe("#", 0)
		for name, properties := range map[string]packet.Properties{
			"content type": none.AddContentType(text), "response topic": none.AddResponseTopic(text),
			"name of a property": none.AddUser(text, ""), "value of a property": none.AddUser("a", "b").AddUser("a", text),
		} {
			check(name+" of a will", w.dial(packet.V5).hello(name, func(c *packet.Connect) { c.Will = &packet.Will{Topic: "w", Properties: properties} }).Code)
			p := pub("t", "x", 1, 1)
			p.Properties = properties
			device.say(p)
			if check(name, device.fetch(packet.TypePuback).Code); !isStrict {
				hub.expect("t", "x", 0)
			}
			hub.silent()
		}
	}
}

func TestMaxKeepAlive(t *testing.T) {
	for _, c := range []struct {
		version            packet.Version
		imposed, sent, ack uint16
		isRefused          bool
	}{
		{packet.V5, 0, 60, 0, false}, {packet.V5, 0, 61, 60, false}, {packet.V5, 0, 0, 60, false}, {packet.V5, 30, 0, 30, false}, {packet.V5, 90, 10, 60, false},
		{packet.V311, 0, 60, 0, false}, {packet.V311, 0, 61, 0, true}, {packet.V31, 30, 0, 0, true},
	} {
		w := newWorld(t, zone(func(z *Zone) { z.MaxKeepAlive, z.ServerKeepAlive = 60, c.imposed }))
		ack := w.dial(c.version).hello("c", func(p *packet.Connect) { p.KeepAlive = c.sent })
		if ack.Code.Failed() != c.isRefused || ack.ServerKeepAlive.Or(0) != c.ack {
			t.Errorf("%+v: got %v and the keep-alive %v", c, ack.Code, ack.ServerKeepAlive)
		}
		if w.pass(100 * time.Second); w.e.connOf("c") != nil {
			t.Errorf("%+v: the silent client is still connected", c)
		}
	}
}

func TestStrictMessagesEndsNoConnection(t *testing.T) {
	const text = "a\r"
	var none packet.Properties
	publish := func(name string, qos packet.QoS, properties packet.Properties) func(*client) packet.ReasonCode {
		return func(device *client) packet.ReasonCode {
			p := pub(name, "x", qos, 1)
			p.Properties = properties
			device.say(p)
			return device.fetch([]packet.Type{1: packet.TypePuback, 2: packet.TypePubrec}[qos]).Code
		}
	}
	for name, c := range map[string]struct {
		version packet.Version
		will    *packet.Will
		act     func(*client) packet.ReasonCode
		want    packet.ReasonCode
	}{
		"topic":            {packet.V5, nil, publish(text, 1, nil), packet.TopicNameInvalid},
		"MQTT 3 and QoS 1": {packet.V311, nil, publish(text, 1, nil), packet.Success},
		"MQTT 3 and QoS 2": {packet.V311, nil, publish(text, 2, nil), packet.Success},
		"user property":    {packet.V5, nil, publish("t", 1, none.AddUser("a", text)), packet.ImplementationSpecificError},
		"response topic":   {packet.V5, nil, publish("t", 2, none.AddResponseTopic("\uffff")), packet.ImplementationSpecificError},
		"filter":           {packet.V5, nil, func(device *client) packet.ReasonCode { return device.subscribeCode(text) }, packet.TopicFilterInvalid},
		"will's topic":     {version: packet.V311, will: &packet.Will{Topic: text}},
		"will's property":  {version: packet.V5, will: &packet.Will{Topic: "w", Properties: none.AddContentType(text)}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, zone(func(z *Zone) { z.StrictMessages = true }))
			hub := w.connect(packet.V5, "hub")
			hub.subscribe("#", 0)
			device := w.connect(c.version, "device\x01", func(p *packet.Connect) { p.Will, p.HasUsername, p.Username = c.will, true, text })
			if c.act != nil {
				if got := c.act(device); got != c.want {
					t.Errorf("got %v, want %v", got, c.want)
				}
			}
			if m := w.e.Metrics(); m[PublishError]+m[SubscribeError]+m[MessagesDropped] != 1 {
				t.Errorf("got %d and %d errors and %d drops, want one in all", m[PublishError], m[SubscribeError], m[MessagesDropped])
			}
			device.say(pub("later", "x", 0, 0))
			device.hangUp()
			w.pass(time.Second)
			hub.expect("later", "x", 0)
			hub.silent()
			alarms := w.e.Alarms().List()
			if len(alarms) != 1 || !strings.Contains(alarms[0].Summary, `"device\x01"`) || !strings.Contains(alarms[0].Summary, "zone.external.strict_topics = off") {
				t.Errorf("got the alarms %v", alarms)
			}
		})
	}
}

func TestStrictMessagesCoversTheMountpointOfAWill(t *testing.T) {
	w := newWorld(t, zone(func(z *Zone) { z.StrictMessages, z.Mountpoint = true, "%c/" }))
	w.connect(packet.V5, "a\r", func(p *packet.Connect) { p.Will = &packet.Will{Topic: "w", Payload: []byte("x"), Retain: true} }).hangUp()
	if w.e.RetainedOf("a\r/w") != nil {
		t.Error("the will was published")
	}
}
