package mqtt

import (
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
)

var aclFile = sync.OnceValues(func() (string, error) {
	dir, err := scratchDir("acl-")
	if err != nil {
		return "", err
	}
	file := filepath.Join(dir, "acl.conf")
	return file, os.WriteFile(file, []byte(`{deny, all, pubsub, ["denied/#"]}.
{deny, all, publish, ["readonly/#"]}.
{allow, all, pubsub, ["own/%c", "own/%c/#", "own/%u", "level/+"]}.
{deny, all, pubsub, ["own/#", "level/#", "+/hidden/#"]}.
{allow, all}.
`), 0o644)
})

// aclBroker is a broker that refuses denied/# altogether and publishing to
// readonly/#, keeps own/# for the clients whose names follow, and level/# but for
// one level, and hides what has hidden as its second level.
func aclBroker(t *testing.T) *broker {
	t.Helper()
	file, err := aclFile()
	if err != nil {
		t.Fatal(err)
	}
	return startBroker(t, map[string]string{"mqtt.acl_file": file})
}

// TestPublishNotAuthorised: in 3.1.1 there is no negative acknowledgement; the
// broker acknowledges and drops. 5.0 says 0x87.
func TestPublishNotAuthorised(t *testing.T) {
	both(t, in311("MQTT-3.3.5-2"), in5("MQTT-3.4.2-1", "MQTT-3.5.2-1", "MQTT-4.3.3-9"), func(t *testing.T, v wire.Version) {
		b, topic := aclBroker(t), "readonly/"+unique()
		sub, pub := b.connect(t, wire.Session{V: v}), b.connect(t, wire.Session{V: v})
		sub.subscribe(topic, 2)
		pub.send(topic, "denied", 0)
		want := byte(0)
		if v == wire.V5 {
			want = 0x87
		}
		for qos := byte(1); qos < 3; qos++ {
			if ack := pub.publish(wire.Publish{Topic: topic, Payload: "denied", QoS: qos, Retain: true}); ack.Code != want {
				t.Errorf("QoS %d: got %s, want code 0x%02x", qos, ack, want)
			}
		}
		sub.silent(pub)
		if v == wire.V5 {
			// After a PUBREC of 0x80 or above the identifier is free for a new message.
			free := unique()
			sub.subscribe(free, 2)
			for range 2 {
				if ack := pub.publish(wire.Publish{Topic: topic, Payload: "denied", QoS: 2, ID: 77}); ack.Code != want {
					t.Errorf("got %s, want code 0x%02x", ack, want)
				}
			}
			if ack := pub.publish(wire.Publish{Topic: free, Payload: "allowed", QoS: 2, ID: 77}); ack.Code != 0 {
				t.Errorf("got %s, want code 0", ack)
			}
			sub.Receive(free, "allowed")
		}
		late := b.connect(t, wire.Session{V: v})
		late.subscribe(topic, 1)
		late.silent(pub)
	})
}

// TestNamesInRules: no name that a client chooses gives it the topics of others.
func TestNamesInRules(t *testing.T) {
	both(t, in311("MQTT-3.8.4-5"), in5("MQTT-3.8.4-6"), func(t *testing.T, v wire.Version) {
		b, refused, wild := aclBroker(t), byte(0x80), "#" // one each: both run at the same time
		if v == wire.V5 {
			refused, wild = 0x87, "+"
		}
		plain := unique()
		for _, c := range []struct {
			id, user, filter string
			granted          bool
		}{
			{plain, "joe", "own/" + plain + "/#", true},
			{plain, "joe", "own/joe", true},
			{plain, "joe", "own/other", false},
			{wild, "", "own/" + wild, false},
			{plain, "#", "own/#", false},
			{plain, "+", "own/+", false},
			{plain, "", "level/+", true},
			{plain, "", "level/#", false},
			{plain, "", "$SYS/hidden/x", false},
		} {
			cl := b.connect(t, wire.Session{V: v, ID: c.id, User: c.user, HasUser: c.user != ""})
			want := byte(0)
			if !c.granted {
				want = refused
			}
			if got := cl.TrySubscribe(nil, wire.Filter{Name: c.filter, Opts: 0}).Codes[0]; got != want {
				t.Errorf("%q, user %q, to %q: got 0x%02x, want 0x%02x", c.id, c.user, c.filter, got, want)
			}
			cl.disconnect()
		}
	})
}

// TestNamesInMountpoints: a name that would be a wildcard there, or lie inside another name's mountpoint, is refused.
func TestNamesInMountpoints(t *testing.T) {
	both(t, in311("MQTT-3.2.2-5"), in5("MQTT-3.2.2-7"), func(t *testing.T, v wire.Version) {
		b, code := startBroker(t, map[string]string{"zone.external.mountpoint": "m/%c/"}), byte(2)
		if v == wire.V5 {
			code = 0x85
		}
		for _, id := range []string{"+", "#", "a/+", "a/b"} {
			b.open(t, wire.Session{V: v, ID: id}).refused(code)
		}
		one, other := b.connect(t, wire.Session{V: v, ID: unique()}), b.connect(t, wire.Session{V: v, ID: unique()})
		one.subscribe("#", 0)
		other.subscribe("#", 0)
		other.send("t", "of the other", 0)
		other.Receive("t", "of the other")
		one.silent(one)
	})
}
