package sn_test

import (
	"context"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

func TestBeforeConnect(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		d := w.stranger().send(SEARCHGW, byte(1)).want(GWINFO, byte(7))
		d.send(PINGREQ, "d").want(DISCONNECT).send(REGISTER, 0, 1, "a").want(DISCONNECT).send(PUBLISH, qos1|short, "ab", 1).want(DISCONNECT)
		d.send(DISCONNECT).send(PINGRESP).send(WILLMSG, "x").quiet()
		w.wantDropped("not_connected", 5)
		d.send(CONNECT, clean, byte(2), 60, "d").want(CONNACK, unsupported)
		d.send(CONNECT, clean, version, 60, "\xff").want(CONNACK, unsupported)
		d.send(CONNECT, lasting, version, 60).want(CONNACK, ok)
	}, "mqtt.sn.gateway_id=7")
}

func TestFrames(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		d := w.device("d", clean).subscribe("ab", qos0)
		bad := [][]byte{{}, {1}, {1, 0, 3}, {3, PINGREQ}, {2, PINGREQ, 0}, {2, 3}, {3, DISCONNECT, 1}, frame(PUBREL, 1, ok), frame(PUBLISH, qos0, 1)}
		for _, b := range bad {
			d.Send(b)
		}
		w.wantDropped("malformed", len(bad))
		d.Send([]byte{1, 0, 4, PINGREQ})
		d.want(PINGRESP)
		for _, n := range []int{0, 248, 249, 65498} {
			text := strings.Repeat("x", n)
			d.send(PUBLISH, short, "ab", 0, text).want(PUBLISH, short, "ab", 0, text)
		}
		d.subscribe("ab", qos2)
		w.say("ab", 2, strings.Repeat("x", 65499), strings.Repeat("x", 1<<19))
		w.say("ab", 1, "next")
		d.take(short, "ab", "next")
		w.wantDropped("too_large", 1) // the other one by the engine
	})
}

func TestWillDialogue(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		w.mqtt.Subscribe("#")
		begin := func(d device) device {
			return d.send(CONNECT, will|clean, version, 10, d.Addr.String()).want(WILLTOPICREQ)
		}
		begin(w.stranger()).send(WILLTOPIC).want(CONNACK, ok).send(WILLTOPIC).want(CONNACK, ok)
		begin(w.stranger()).send(WILLTOPIC, qos0, "a/#").want(CONNACK, unsupported)
		begin(w.stranger()).send(WILLTOPIC, minus1, "a").want(CONNACK, unsupported)
		slow := begin(w.stranger())
		d := begin(w.stranger()).send(WILLMSG, "early").quiet().send(WILLTOPIC, qos1|retain, "will").want(WILLMSGREQ)
		begin(d).send(WILLMSG, "gone").want(CONNACK, ok).send(WILLMSG, "gone").want(CONNACK, ok)
		time.Sleep(10 * time.Second)
		slow.send(WILLTOPIC).quiet()
		w.mqtt.Want("will", "gone")
		w.silent("the others have no will")
		if m := w.Engine.RetainedOf("will"); m == nil || m.QoS != 1 {
			t.Errorf("retained: got %+v, want the will with QoS 1", m)
		}
	})
}

func TestKeepAlive(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		d := w.stranger().send(CONNECT, clean, version, 10, "d").want(CONNACK, ok)
		time.Sleep(14 * time.Second)
		d.send(PINGREQ, "whoever").want(PINGRESP)
		time.Sleep(14 * time.Second)
		d.send(REGISTER, 0, 1, "a").want(REGACK, firstID, 1, ok)
		time.Sleep(14 * time.Second)
		d.quiet()
		time.Sleep(3 * time.Second)
		d.want(DISCONNECT).send(CONNECT, clean, version, 0, "d").want(CONNACK, ok)
		if c, _ := w.Engine.Client("d"); c.KeepAlive != 65535 {
			t.Errorf("keep alive for 0: got %d, want 65535", c.KeepAlive)
		}
	})
}

func TestWills(t *testing.T) {
	for name, c := range map[string]struct {
		change         func(*world, device)
		topic, payload string
	}{
		"topic":   {func(_ *world, d device) { d.send(WILLTOPICUPD, qos0, "new").want(WILLTOPICRESP, ok) }, "new", "gone"},
		"message": {func(_ *world, d device) { d.send(WILLMSGUPD, "new").want(WILLMSGRESP, ok) }, "will", "new"},
		"invalid": {func(_ *world, d device) { d.send(WILLTOPICUPD, qos0, "\x00").want(WILLTOPICRESP, unsupported) }, "will", "gone"},
		"deleted": {func(_ *world, d device) { d.send(WILLTOPICUPD).want(WILLTOPICRESP, ok) }, "", ""},
		"anew":    {func(_ *world, d device) { d.send(WILLTOPICUPD).send(WILLTOPICUPD, qos0, "new") }, "new", ""},
		"leaves":  {func(_ *world, d device) { d.send(DISCONNECT).want(DISCONNECT).send(PINGREQ).want(DISCONNECT) }, "", ""},
		"sleeps":  {func(_ *world, d device) { d.send(DISCONNECT, 5).want(DISCONNECT) }, "will", "gone"},
		"returns": {func(w *world, d device) { d.send(DISCONNECT); w.device("d", lasting) }, "will", "gone"},
		"moves":   {func(w *world, _ device) { w.device("d", lasting) }, "will", "gone"},
		"cleans":  {func(w *world, _ device) { w.device("d", clean) }, "", ""},
		"resets":  {func(_ *world, d device) { d.send(CONNECT, clean, version, 5, "d").want(CONNACK, ok) }, "", ""},
		"refused successor": {func(w *world, _ device) {
			w.Engine.RefuseClients(packet.ServerBusy)
			w.stranger().send(CONNECT, clean, version, 5, "d").want(CONNACK, busy)
		}, "will", "gone"},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, w *world) {
				w.mqtt.Subscribe("#")
				c.change(w, w.device("d", will))
				w.silent("it is not lost yet")
				time.Sleep(902 * time.Second)
				if c.topic != "" {
					w.mqtt.Want(c.topic, c.payload)
				}
				w.silent("no further will")
			})
		})
	}
}

func TestConnectAgain(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		d := w.device("d", clean)
		before, _ := w.Engine.Client("d")
		d.send(CONNECT, clean, version, 600, "d").want(CONNACK, ok)
		if after, _ := w.Engine.Client("d"); after.Connection != before.Connection {
			t.Error("a repeated CONNECT has made a new connection")
		}
		d.subscribe("ab", qos0).send(REGISTER, 0, 1, "old").want(REGACK, firstID, 1, ok)
		d.send(CONNECT, clean, version, 600, "d").want(CONNACK, ok)
		w.say("ab", 0, "unheard")
		d.send(REGISTER, 0, 1, "new").want(REGACK, firstID+1, 1, ok)
		d.send(PUBLISH, qos1, firstID, 2).want(PUBACK, firstID, 2, badID)
	}, "mqtt.sn.max_connections=1")
}

func TestNewAddress(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		old := w.device("d", lasting).send(SUBSCRIBE, qos2, 1, "a/b").want(SUBACK, qos2, firstID, 1, ok)
		old.send(DISCONNECT, 60).want(DISCONNECT)
		w.say("a/b", 0, "0")
		w.say("a/b", 1, "1")
		w.say("a/b", 2, "2")
		w.stranger().send(PINGREQ, "d").want(DISCONNECT)
		var id int
		d := w.device("d", lasting).learn(firstID, "a/b", ok).want(PUBLISH, qos0, firstID, 0, "0").take(dup, firstID, "1")
		old.want(DISCONNECT).quiet()
		d.want(PUBLISH, qos2, firstID, &id, "2")
		d.send(PUBREC, id).want(PUBREL, id)
		w.device("d", lasting).want(PUBREL, id).send(PUBCOMP, id).quiet()
	})
}

// guard lets ann in, and keeps her from the topic "no".
type guard struct{}

func (guard) Authenticate(_ context.Context, r *engine.ConnectRequest) engine.Decision {
	if r.Username == "ann" && string(r.Password) == "secret" {
		return engine.Decision{Result: engine.Allow}
	}
	return engine.Decision{Result: engine.Deny}
}

func (guard) Authorize(_ *engine.ClientInfo, _ engine.Action, topic string) engine.Verdict {
	if topic == "no" {
		return engine.Deny
	}
	return engine.Allow
}

func TestRules(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		w.mqtt.Subscribe("#")
		w.Engine.AddAuthenticator("guard", 1, guard{})
		w.Engine.AddAuthorizer("guard", 1, guard{})
		d := w.device("d", clean).send(SUBSCRIBE, short, 1, "no").want(SUBACK, qos0, 0, 1, unsupported)
		d.send(PUBLISH, qos1|short, "no", 2).want(PUBACK, "no", 2, unsupported)
		d.send(PUBLISH, qos2|short, "no", 3).want(PUBACK, "no", 3, unsupported)
		w.stranger().send(PUBLISH, minus1|short, "no", 0).send(PUBLISH, minus1|short, "ab", 0, "yes")
		w.mqtt.Want("ab", "yes")

		d.subscribe("cd", qos0).send(DISCONNECT, 60).want(DISCONNECT)
		w.say("cd", 0, "waits")
		w.mqtt.Want("cd", "waits")
		w.Engine.SetBanCheck(func(_, _ string, ip netip.Addr) bool { return ip == d.Addr.Addr() })
		if err := w.Engine.Kick("d"); err != nil {
			t.Fatal(err)
		}
		d.want(DISCONNECT).send(CONNECT, clean, version, 600, "d").want(CONNACK, busy).send(PUBLISH, minus1|short, "ab", 0)
		w.silent("it is banned")
	}, "mqtt.sn.username=ann", "mqtt.sn.password=secret", "mqtt.sn.enable_qos3=on")
}

func TestLoginRefused(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		w.mqtt.Subscribe("#")
		remove := w.Engine.AddAuthenticator("guard", 1, guard{})
		d := w.stranger().send(CONNECT, clean, version, 600, "d").want(CONNACK, busy)
		d.send(PUBLISH, minus1|short, "ab", 0, "refused").quiet()
		remove()
		d.send(PUBLISH, minus1|short, "ab", 0, "too soon")
		time.Sleep(time.Second)
		d.send(PUBLISH, minus1|short, "ab", 0, "taken")
		w.mqtt.Want("ab", "taken")
	}, "mqtt.sn.enable_qos3=on")
}

func TestStop(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		d := w.device("d", clean)
		w.Stop()
		d.want(DISCONNECT)
	})
	run(t, func(*testing.T, *world) {}, "mqtt.sn.port=off")
}

// slowRules is a source of access rules that allows everything once it is closed.
type slowRules chan struct{}

func (slowRules) AuthLimits() engine.AuthLimits      { return engine.AuthLimits{} }
func (slowRules) OnFailure() engine.Verdict          { return engine.Deny }
func (slowRules) Concerns(c *engine.ClientInfo) bool { return c.ClientID == "d" }

func (s slowRules) AskTopic(context.Context, *engine.ClientInfo, engine.Action, string) (engine.Verdict, error) {
	<-s
	return engine.Allow, nil
}

// The gateway has messages of the previous connection that the engine has not accepted yet.
func TestReconnectFollowsInbox(t *testing.T) {
	for name, moves := range map[string]bool{"same address": false, "new address": true} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, w *world) {
				rules := make(slowRules)
				w.Engine.AddTopicSource("slow", 0, rules)
				d := w.device("d", clean).send(REGISTER, 0, 1, "a/b").want(REGACK, firstID, 1, ok)
				for range 5 {
					d.send(PUBLISH, qos0, firstID, 0, "x")
				}
				if moves {
					d = w.stranger()
				}
				d.send(CONNECT, clean, version, 600, "d").quiet()
				close(rules)
				time.Sleep(time.Second)
				d.want(CONNACK, ok)
				if n := w.Engine.Metrics()[engine.MessagesReceived]; n != 5 {
					t.Errorf("the engine got %d messages, want 5", n)
				}
			})
		})
	}
}
