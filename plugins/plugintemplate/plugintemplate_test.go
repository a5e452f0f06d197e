package plugintemplate

import (
	"bytes"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// lines are what a plugin has written.
type lines struct {
	mu   sync.Mutex
	text bytes.Buffer // guarded by mu
}

func (l *lines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *lines) take() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.text.Reset()
	return l.text.String()
}

// TestEveryHook finds a hook that the engine has and the template does not show.
func TestEveryHook(t *testing.T) {
	left := []string{
		"Foresee", "AffectsSubscription", "Happened", "Slow", "Lost", "ConnectorLost", // for the broker's own diagnosis
		"DollarOnly", "PublishTurn", // not hooks
	}
	hooks := reflect.ValueOf((&template{}).hooks())
	for i := range hooks.NumField() {
		if name := hooks.Type().Field(i).Name; hooks.Field(i).IsZero() != slices.Contains(left, name) {
			t.Errorf("%s: absent is %v", name, hooks.Field(i).IsZero())
		}
	}
}

// TestLines follows a client through the template, which changes nothing for it, and then without it.
func TestLines(t *testing.T) {
	b := plugintest.Start(t, Descriptor())
	var out lines
	p := &template{}
	if err := p.Start(t.Context(), plugins.Env{Engine: b.Engine, Logger: slog.New(slog.NewTextHandler(&out, nil))}); err != nil {
		t.Fatal(err)
	}
	c := b.Connect(plugintest.User("pump", "ann", "secret"))
	if code := c.Subscribe("a/#"); code != packet.Success {
		t.Fatalf("subscribe: got %v", code)
	}
	c.Publish("a/b", "hidden", false)
	c.Want("a/b", "hidden")
	if code := c.Publish("nobody", "x", false); code.Failed() {
		t.Fatalf("publish: got %v", code)
	}
	b.Engine.Kick("pump")
	got := out.take()
	for _, want := range []string{
		`"authenticating client" clientid=pump username=ann`, `"session created" clientid=pump`, `"client connected" clientid=pump`,
		`"authorizing subscribe" clientid=pump topic=a/#`, `"client subscribes" clientid=pump topic=a/#`, `"session subscribed" clientid=pump`,
		`"authorizing publish" clientid=pump topic=a/b`, `"message published" clientid=pump topic=a/b`, `"message delivered" clientid=pump topic=a/b`,
		`"message dropped" clientid="" topic=nobody reason=` + engine.DropNoSubscribers, `"client disconnected" clientid=pump reason=` + engine.ReasonKicked,
		`"session terminated" clientid=pump`,
	} {
		if !strings.Contains(got, want) {
			t.Errorf("no %s in\n%s", want, got)
		}
	}
	if strings.Contains(got, "hidden") || strings.Contains(got, "secret") {
		t.Errorf("a payload or a password is in the log:\n%s", got)
	}
	if err := p.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	b.Connect(plugintest.Anonymous("other")).Subscribe("a")
	if got := out.take(); got != "" {
		t.Errorf("it has stopped, and writes %s", got)
	}
}
