package broker_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/lacewing-mqtt/lacewing/broker"
	"github.com/lacewing-mqtt/lacewing/broker/brokertest"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// subscribe returns a function that takes the next message. The subscribed function blocks until then.
func subscribe(t *testing.T, b *broker.Broker, filter string) (next func() broker.Message) {
	messages := make(chan broker.Message)
	_, err := b.Subscribe(filter, func(m broker.Message) {
		select {
		case messages <- m:
		case <-t.Context().Done():
		}
	})
	testkit.Must(t, err)
	return func() (m broker.Message) {
		t.Helper()
		select {
		case m = <-messages:
		case <-time.After(testkit.Timeout):
			t.Fatalf("no message on %s", filter)
		}
		return m
	}
}

func TestBlockedFunctionDelaysNoClient(t *testing.T) {
	for qos := range packet.QoS(3) {
		b := brokertest.Start(t, "node.event_loops=1")
		next := subscribe(t, b.Broker, "t")
		publisher, other := nodetest.Connect(t, b.Addr(), "publisher"), nodetest.Connect(t, b.Addr(), "other", "t")
		payload := func(i int) string { return fmt.Sprint(i, strings.Repeat("x", 50_000)) }
		for i := range 200 {
			publisher.Say("t", qos, payload(i))
			other.Want("t", qos, payload(i))
		}
		for i := range 200 {
			if got := string(next().Payload); got != payload(i) {
				t.Fatalf("QoS %d: got %.10s, want message %d", qos, got, i)
			}
		}
	}
}

func TestRetainedMessageSurvivesARestart(t *testing.T) {
	dir := t.TempDir()
	first, err := broker.Start(t.Context(), broker.Options{Address: "127.0.0.1:0", DataDir: dir})
	testkit.Must(t, err)
	defer first.Close()
	if open := first.Node().Listening(); len(open) != 1 {
		t.Errorf("got the listeners %v, want only MQTT", open)
	}
	nodetest.Connect(t, first.Addr(), "c").Retain("t", "last")
	testkit.Must(t, first.Close())
	second := brokertest.Start(t, "node.data_dir="+dir)
	if m := subscribe(t, second.Broker, "#")(); string(m.Payload) != "last" || !m.Retain {
		t.Errorf("got %+v", m)
	}
}

func TestOnlyTheProgramBypassesAccessControl(t *testing.T) {
	rules := testkit.WriteFile(t, filepath.Join(t.TempDir(), "acl.conf"), []byte("{deny, all}.\n"))
	b := brokertest.Start(t, "mqtt.allow_anonymous=false", "mqtt.acl_file="+rules)
	next := subscribe(t, b.Broker, "t")
	testkit.Must(t, b.Node().ReloadACL(t.Context()))
	testkit.Must(t, b.Node().Reconfigure(t.Context()))
	testkit.Must(t, b.Publish(t.Context(), broker.Message{Topic: "t"}))
	next()
	if c, err := testclient.Dial(b.Addr(), packet.Connect{ClientID: "embedded-1", HasUsername: true, Username: "$embedded"}); err == nil {
		c.Leave()
		t.Error("a network client has logged in with the program's name")
	}
}

func TestFailuresAreReported(t *testing.T) {
	b := brokertest.Start(t)
	if _, err := b.Subscribe("t", nil); err == nil {
		t.Error("a nil function was accepted")
	}
	ignore := func(broker.Message) {}
	for _, filter := range []string{"", "a/#/b", "$share/g", "\xff", strings.Repeat("x", 70_000)} {
		if _, err := b.Subscribe(filter, ignore); err == nil {
			t.Errorf("the filter %.20q was accepted", filter)
		}
	}
	for _, m := range []broker.Message{{}, {Topic: "a/#", QoS: 1}, {Topic: "t", QoS: 3}, {Topic: "\xff"}, {Topic: "\xff", QoS: 1}} {
		if b.Publish(t.Context(), m) == nil {
			t.Errorf("%+v was accepted", m)
		}
	}
	closed, err := b.Subscribe("t", ignore)
	testkit.Must(t, err)
	closed.Close()
	testkit.Must(t, closed.Wait())

	kicked, err := b.Subscribe("t", ignore)
	testkit.Must(t, err)
	rows, _ := b.Node().Engine().Subscriptions(0, 10)
	if len(rows) != 1 {
		t.Fatalf("got the subscriptions %v, want one", rows)
	}
	b.Node().Engine().Kick(rows[0].ClientID)
	if err := kicked.Wait(); !errors.Is(err, packet.AdministrativeAction) {
		t.Errorf("after a kick: got %v", err)
	}

	testkit.Must(t, b.Close())
	_, subscribeErr := b.Subscribe("t", ignore)
	publishErr := b.Publish(t.Context(), broker.Message{Topic: "t"})
	if !errors.Is(subscribeErr, broker.ErrClosed) || !errors.Is(publishErr, broker.ErrClosed) {
		t.Errorf("after Close: got %v and %v", subscribeErr, publishErr)
	}
}

func TestCloseRestoresTheMemoryLimit(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "")
	const own = 500 << 20
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(own))
	want := func(limit int64) {
		t.Helper()
		if got := debug.SetMemoryLimit(-1); got != limit {
			t.Errorf("got the limit %d MB, want %d MB", got>>20, limit>>20)
		}
	}
	large := brokertest.Start(t, "node.memory_limit=1000MB")
	want(own)
	small, medium := brokertest.Start(t, "node.memory_limit=200MB"), brokertest.Start(t, "node.memory_limit=400MB")
	want(160 << 20)
	testkit.Must(t, errors.Join(large.Close(), small.Close()))
	want(336 << 20)
	testkit.Must(t, medium.Close())
	want(own)
}

func TestGuidesShowTheTestedCode(t *testing.T) {
	tested, err := os.ReadFile("example_test.go")
	testkit.Must(t, err)
	for _, page := range []string{"../docs/guides/embedding.md", "../docs/guides/testing.md"} {
		text, err := os.ReadFile(page)
		testkit.Must(t, err)
		_, code, _ := strings.Cut(string(text), "```go\n")
		code, _, found := strings.Cut(code, "```")
		if !found || !strings.Contains(string(tested), code) {
			t.Errorf("the code of %s is not in example_test.go", page)
		}
	}
}

func TestStartReturnsWhyClientsAreRejected(t *testing.T) {
	for name, c := range map[string]struct {
		first, second map[string]string
		want          string
	}{
		"a lost ACL file":    {first: map[string]string{"mqtt.acl_file": testkit.WriteFile(t, filepath.Join(t.TempDir(), "acl.conf"), []byte("{deny, all}."))}, second: map[string]string{"mqtt.acl_file": config.DefaultACLFile}, want: "no ACL file"},
		"a lost restriction": {first: map[string]string{"zone.external.mountpoint": "site/"}, want: "--set zone.external.mountpoint="},
		"an unknown plugin":  {second: map[string]string{"plugins.loaded": "auth_nosuch"}, want: "auth_nosuch"},
	} {
		o := broker.Options{Address: "127.0.0.1:0", DataDir: t.TempDir(), Settings: c.first}
		b, err := broker.Start(t.Context(), o)
		testkit.Must(t, err)
		if c.first["mqtt.acl_file"] != "" {
			testkit.Must(t, b.Node().ReloadACL(t.Context())) // it returns when the use of the file is recorded
		}
		testkit.Must(t, b.Close())
		o.Settings = c.second
		if _, err := broker.Start(t.Context(), o); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Fatalf("%s: got %v, want an error with %q", name, err, c.want)
		}
		o.Settings = c.first
		b, err = broker.Start(t.Context(), o) // the failed start has released the directory
		testkit.Must(t, err)
		testkit.Must(t, b.Close())
	}
}
