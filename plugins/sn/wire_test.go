package sn_test

import (
	"bytes"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
	"github.com/lacewing-mqtt/lacewing/plugins/sn"
)

// The codec of the tests shares nothing with that of the gateway. Its names are those of table 3 of the standard.
const (
	ADVERTISE byte = iota
	SEARCHGW
	GWINFO
	_
	CONNECT
	CONNACK
	WILLTOPICREQ
	WILLTOPIC
	WILLMSGREQ
	WILLMSG
	REGISTER
	REGACK
	PUBLISH
	PUBACK
	PUBCOMP
	PUBREC
	PUBREL
	_
	SUBSCRIBE
	SUBACK
	UNSUBSCRIBE
	UNSUBACK
	PINGREQ
	PINGRESP
	DISCONNECT
	_
	WILLTOPICUPD
	WILLTOPICRESP
	WILLMSGUPD
	WILLMSGRESP
)

// Flags (table 4) and return codes (table 5).
const (
	qos0, qos1, qos2, minus1     byte = 0x00, 0x20, 0x40, 0x60
	dup, retain, will, clean     byte = 0x80, 0x10, 0x08, 0x04
	lasting, predefined, short   byte = 0, 1, 2
	ok, busy, badID, unsupported byte = 0, 1, 2, 3
	version                      byte = 1
)

// The topics that are predefined by default are 1 and 2.
const hello, firstID = "/predefined/topic/name/hello", 3

// frame makes a datagram: a byte is one octet, an int two, a string itself.
func frame(fields ...any) []byte {
	var b []byte
	for _, f := range fields {
		switch f := f.(type) {
		case byte:
			b = append(b, f)
		case int:
			b = append(b, byte(f/256), byte(f%256))
		default:
			b = append(b, f.(string)...)
		}
	}
	if len(b) < 255 {
		return append([]byte{byte(len(b) + 1)}, b...)
	}
	return append([]byte{1, byte((len(b) + 3) / 256), byte((len(b) + 3) % 256)}, b...)
}

func word(b []byte) int { return int(b[0])*256 + int(b[1]) }

// world is a gateway and a client of MQTT.
type world struct {
	*plugintest.Gateway
	t     testing.TB
	mqtt  *plugintest.Client
	peers int
}

func start(t testing.TB, settings ...string) *world {
	g := plugintest.StartGateway(t, sn.Descriptor(), append(settings, "mqtt.allow_anonymous=true")...)
	return &world{Gateway: g, t: t, mqtt: g.Connect(plugintest.Anonymous("mqtt"))}
}

func run(t *testing.T, test func(*testing.T, *world), settings ...string) {
	testkit.Bubble(t, func(t *testing.T) { test(t, start(t, settings...)) })
}

// say publishes from the side of MQTT.
func (w *world) say(topic string, qos packet.QoS, payloads ...string) {
	w.t.Helper()
	for _, p := range payloads {
		if _, err := w.Engine.Publish(&engine.Message{Topic: topic, QoS: qos, Payload: []byte(p)}); err != nil {
			w.t.Fatal(err)
		}
	}
	synctest.Wait()
}

func (w *world) silent(why string) {
	w.t.Helper()
	synctest.Wait()
	w.mqtt.WantNothing(why)
}

func (w *world) wantDropped(reason string, want int) {
	w.t.Helper()
	if got := w.Dropped(reason); got != want {
		w.t.Fatalf("dropped as %s: got %d, want %d", reason, got, want)
	}
}

type device struct {
	*plugintest.Peer
	t testing.TB
}

// stranger is a device at a new address.
func (w *world) stranger() device {
	w.peers++
	return device{w.Peer("mqtt:sn", fmt.Sprintf("192.0.2.%d:%d", 1+w.peers%250, 1000+w.peers/250)), w.t}
}

// device is one that is connected, with a keep alive of 600 s.
func (w *world) device(id string, flags byte) device {
	w.t.Helper()
	d := w.stranger().send(CONNECT, flags, version, 600, id)
	if flags&will != 0 {
		d.want(WILLTOPICREQ).send(WILLTOPIC, qos1, "will").want(WILLMSGREQ).send(WILLMSG, "gone")
	}
	return d.want(CONNACK, ok)
}

func (d device) send(fields ...any) device {
	d.Send(frame(fields...))
	return d
}

// want takes the next datagram, which must be this one. A *int is given the two octets that stand in its place.
func (d device) want(fields ...any) device {
	d.t.Helper()
	got := d.Next()
	for i, f := range fields {
		if p, open := f.(*int); open {
			if at := len(frame(fields[:i]...)); at+2 <= len(got) {
				*p = word(got[at:])
			}
			fields[i] = *p
		}
	}
	if want := frame(fields...); !bytes.Equal(got, want) {
		d.t.Fatalf("got [% .40x], want [% .40x]", got, want)
	}
	return d
}

func (d device) quiet() device {
	d.t.Helper()
	if got := d.Next(); got != nil {
		d.t.Fatalf("got [% .40x], want nothing", got)
	}
	return d
}

// subscribe subscribes to a short name.
func (d device) subscribe(name string, qos byte) device {
	d.t.Helper()
	return d.send(SUBSCRIBE, qos|short, 1, name).want(SUBACK, qos, 0, 1, ok)
}

// learn answers a REGISTER of the gateway.
func (d device) learn(topicID int, name string, code byte) device {
	d.t.Helper()
	var id int
	d.want(REGISTER, topicID, &id, name).quiet()
	return d.send(REGACK, topicID, id, code)
}

// take acknowledges a PUBLISH of QoS 1.
func (d device) take(flags byte, topic any, payload string) device {
	d.t.Helper()
	var id int
	d.want(PUBLISH, qos1|flags, topic, &id, payload).quiet()
	return d.send(PUBACK, topic, id, ok)
}

func TestStatements(t *testing.T) { plugintest.Statements(t) }
