package luahook

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/membudget"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// rules refuse the client "stranger" and the topic "secret".
type rules struct{}

func (rules) Authenticate(_ context.Context, r *engine.ConnectRequest) engine.Decision {
	if r.ClientID == "stranger" {
		return engine.Decision{Result: engine.Deny, Code: packet.BadUserNameOrPassword}
	}
	return engine.Decision{Result: engine.Allow}
}

func (rules) Authorize(_ *engine.ClientInfo, _ engine.Action, topic string) engine.Verdict {
	if topic == "secret" {
		return engine.Deny
	}
	return engine.Allow
}

func (r *rig) unsubscribe(c *plugintest.Client, filter string) packet.ReasonCode {
	r.t.Helper()
	r.must(c.Send(&packet.Unsubscribe{PacketID: 99, Filters: []string{filter}}))
	return c.Next().(*packet.Unsuback).Codes[0]
}

func TestLargePayloadWaitsForMemory(t *testing.T) {
	r := start(t, files{"a.lua": `
		function on_message_publish(_, _, topic, payload, qos, retain) return topic, tostring(#payload), qos, retain end
		function register_hook() return "on_message_publish" end`})
	large := []byte(strings.Repeat("{},", 10_000))
	watcher, client := r.Connect(plugintest.Anonymous("watcher")), r.Connect(plugintest.Anonymous("client"))
	watcher.Subscribe("t")
	for source, publish := range map[string]func() error{
		"client": func() error {
			return client.Send(&packet.Publish{Topic: []byte("t"), Payload: large, QoS: 2, PacketID: 1})
		},
		"API": func() error {
			_, err := r.Engine.PublishStored(t.Context(), &engine.Message{Topic: "t", Payload: large})
			return err
		},
	} {
		everything := membudget.AwaitTurn(membudget.Size())
		defer everything.Release()
		published := make(chan error, 1)
		go func() { published <- publish() }()
		testkit.Eventually(t, "the message of the "+source+" waits", func() bool {
			waiting, _ := membudget.Messages.Stats()
			return waiting == 1
		})
		r.Connect(plugintest.Anonymous("bystander of the "+source)).Publish("t", "small", false)
		watcher.Want("t", "5")
		everything.Release()
		watcher.Want("t", "30000")
		r.must(<-published)
	}
	if ack, ok := client.Next().(*packet.Ack); !ok || ack.Kind != packet.TypePubrec || ack.Code.Failed() {
		t.Errorf("got %v, want a positive PUBREC", ack)
	}
}

func TestArguments(t *testing.T) {
	r := start(t, files{"a.lua": `
		local hooks = {"on_client_connected", "on_client_disconnected", "on_client_subscribe", "on_client_unsubscribe",
			"on_session_subscribed", "on_session_unsubscribed", "on_message_publish", "on_message_delivered",
			"on_message_acked"}
		for _, name in ipairs(hooks) do
			_G[name] = function(...)
				io.write(name)
				for _, v in ipairs{...} do io.write(" ", type(v) == "string" and "'" .. v .. "'" or tostring(v)) end
				return select(3, ...)
			end
		end
		function register_hook() return unpack(hooks) end`})
	r.Engine.AddAuthenticator("rules", 0, rules{})
	r.Login(plugintest.Anonymous("stranger"))
	ann, bob := r.Connect(plugintest.User("a", "ann", "")), r.Connect(plugintest.User("b", "bob", ""))
	for _, topic := range []string{"$hidden", "t"} {
		r.must(ann.Send(&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: topic, QoS: 1}}}))
		ann.Next()
		bob.Publish(topic, "p", true)
		r.must(ann.Send(&packet.Ack{Kind: packet.TypePuback, PacketID: ann.Message().PacketID}))
		r.unsubscribe(ann, topic)
	}
	ann.Close()
	for _, line := range []string{
		"on_client_connected 'stranger' 'undefined' 4", "on_client_connected 'a' 'ann' 0",
		"on_client_subscribe 'a' 'ann' 't'", "on_session_subscribed 'a' 'ann' 't'",
		"on_message_publish 'b' 'bob' 't' 'p' 1 true",
		"on_message_delivered 'a' 'ann' 't' 'p' 1 false", "on_message_acked 'a' 'ann' 't' 'p' 1 false",
		"on_client_unsubscribe 'a' 'ann' 't'", "on_session_unsubscribed 'a' 'ann' 't'",
		"on_client_disconnected 'a' 'ann' 'closed'",
	} {
		r.wantLog(1, `"`+line+`"`)
	}
	r.wantLog(0, "$hidden")
	r.wantLog(0, "ERROR")
}

func TestResultsOfPublish(t *testing.T) {
	r := start(t, files{"z.lua": appending("z")}, "lua_hook.max_instructions=1000", "lua_hook.max_memory=64KB")
	const unchanged = "t pz 1 false"
	for _, c := range []struct{ body, want, logged string }{
		{`return "u/" .. qos, 10 / 2, 1.6, 1`, "u/1 5z 2 true", ""},
		{`return topic, "\0\255", 0, "true"`, "t \x00\xffz 0 true", ""},
		{`return topic, payload, 1.0, 0`, unchanged, ""},
		{`return "$x", payload, qos, "false"`, "$x p 1 false", ""},
		{`return`, unchanged, "a.lua:1: on_message_publish returned 0 values"},
		{`return true`, unchanged, "returned true: it must"},
		{`return "u", "q", 0, false, 5`, unchanged, "returned 5 values"},
		{`return "u/#", "q", 0, false`, unchanged, `u/#\", which is not a valid topic name`},
		{`return "\255", "q", 0, false`, unchanged, `xff\", which is not a valid topic name`},
		{`return "u", {}, 0, false`, unchanged, "a table as the payload"},
		{`return "u", "q", 3, false`, unchanged, "3 as qos"},
		{`return "u", "q", 0, nil`, unchanged, "nil as retain"},
		{`while true do end`, unchanged, "a.lua:2: stopped after 1000 instructions"},
		{`payload:rep(1e5)`, unchanged, "a.lua:2: stopped at 65536 bytes"},
	} {
		r.save("a.lua", publishing(c.body))
		r.must(r.Load("a"))
		m := engine.Message{Topic: "t", Payload: []byte("p"), QoS: 1, Inside: true}
		handled, code := r.publish(&m)
		got := fmt.Sprintf("%s %s %d %v", m.Topic, m.Payload, m.QoS, m.Retain)
		if failed := r.loaded["a.lua"].failures.Load() > 0; got != c.want || handled || code != packet.Success {
			t.Errorf("%s: got %q, %v, %v, want %q", c.body, got, handled, code, c.want)
		} else if failed || c.logged != "" {
			r.wantLog(1, c.logged)
		}
	}
}

func TestDropAndRedirect(t *testing.T) {
	r := start(t, files{
		"a.lua": publishing(`if payload == "drop" then return false end return payload, "a", qos, true`),
		"b.lua": appending("b"),
	})
	r.must(r.Engine.EnableRetainer(engine.RetainerOptions{Volatile: true}))
	r.Engine.AddAuthorizer("rules", 0, rules{})
	c := r.Connect(plugintest.Anonymous("c"))
	c.Subscribe("#")
	equal(t, c.Publish("t", "drop", true), packet.NoMatchingSubscribers)
	equal(t, r.loaded["b.lua"].calls.Load(), 0)
	equal(t, c.Publish("t", "secret", true), packet.NotAuthorized)
	equal(t, c.Publish("t", "open", false), packet.Success)
	c.Want("open", "ab")

	late := r.Connect(plugintest.Anonymous("late"))
	late.Subscribe("#")
	late.Want("open", "ab")
	late.WantNothing("only what the scripts have returned is retained")
}

func TestFilters(t *testing.T) {
	r := start(t, files{"a.lua": `
		local to = {old = "new", no = false, sly = "secret", bad = "a/#/b", jobs = "$share/g/jobs", stay = "stay"}
		function on_client_subscribe(_, _, topic) return to[topic] end
		function on_client_unsubscribe(_, _, topic) return topic ~= "stay" and to[topic] end
		function register_hook() return "on_client_subscribe", "on_client_unsubscribe" end`})
	r.Engine.AddAuthorizer("rules", 0, rules{})
	var made string
	r.Engine.AddHooks("test", engine.Hooks{
		Subscribed: func(_ engine.ClientName, s engine.Subscription, _ bool) { made = s.Name() },
	})
	c := r.Connect(plugintest.Anonymous("c"))
	want := func(filter, becomes string) {
		t.Helper()
		equal(t, c.Subscribe(filter), packet.Success)
		equal(t, made, becomes)
		equal(t, r.unsubscribe(c, filter), packet.Success)
	}
	for _, prefix := range []string{"", "$share/g/", "$queue/", "$local/"} {
		equal(t, c.Subscribe(prefix+"no"), packet.ImplementationSpecificError)
		equal(t, c.Subscribe(prefix+"sly"), packet.NotAuthorized)
		want(prefix+"old", prefix+"new")
	}
	want("jobs", "$share/g/jobs")
	want("bad", "bad")
	want("other", "other")
	r.wantLog(4, "which is not a valid topic filter")

	c.Subscribe("stay")
	equal(t, r.unsubscribe(c, "stay"), packet.ImplementationSpecificError)
	c.Publish("stay", "p", false)
	c.Want("stay", "p")
}

func TestReloadMissesNothing(t *testing.T) {
	r := start(t, files{"a.lua": publishing(`mine = (mine or "") .. topic return topic, payload .. mine, qos, retain`)})
	var right atomic.Int64
	r.Engine.AddHooks("test", engine.Hooks{DroppedFor: func(_ engine.ClientName, m *engine.Message, _ string) {
		if string(m.Payload) == m.Topic {
			right.Add(1)
		}
	}})
	var all sync.WaitGroup
	for g := range 4 {
		all.Go(func() {
			for i := range 100 {
				_, err := r.Engine.Publish(&engine.Message{Topic: fmt.Sprint(g, "/", i)})
				equal(t, err, nil)
				if i%10 == g {
					equal(t, r.Load("a"), nil)
				}
			}
		})
	}
	all.Wait()
	equal(t, right.Load(), 400)
}

// BenchmarkPublish sends 100 bytes with QoS 0 from a client to a subscriber, both within the process.
// Expect a script that wraps the payload to take about four times as long as no script.
func BenchmarkPublish(b *testing.B) {
	run := func(b *testing.B, k *plugintest.Broker) {
		from, to := k.Connect(plugintest.Anonymous("from")), k.Connect(plugintest.Anonymous("to"))
		to.Subscribe("#")
		p := &packet.Publish{Topic: []byte("sensors/7/temp"), Payload: []byte(strings.Repeat("1", 100))}
		b.ReportAllocs()
		for b.Loop() {
			if err := from.Send(p); err != nil || to.Next() == nil {
				b.Fatal("no message: ", err)
			}
		}
	}
	b.Run("no plugin", func(b *testing.B) { run(b, plugintest.Start(b, plugintest.Nothing())) })
	b.Run("no script", func(b *testing.B) { run(b, start(b, nil).Broker) })
	for _, c := range [][2]string{
		{"pass", `return topic, payload, qos, retain`},
		{"stamp", `local id = topic:match("^sensors/(%w+)/")
			return topic, string.format('{"id":"%s","at":%d,"value":%s}', id, os.time(), payload), qos, retain`},
		{"error", `error("no")`},
		{"endless", `while true do end`},
	} {
		b.Run(c[0], func(b *testing.B) { run(b, start(b, files{"a.lua": publishing(c[1])}).Broker) })
	}
}
