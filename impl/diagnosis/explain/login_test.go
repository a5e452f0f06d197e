package explain

import (
	"context"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// anyUser verifies every username, and makes "root" a superuser.
type anyUser struct{}

func (anyUser) Authenticate(_ context.Context, r *engine.ConnectRequest) engine.Decision {
	return engine.Decision{Result: engine.Allow, Superuser: r.Username == "root", Verified: engine.NameUsername}
}

func TestExplainPublisherThatHasLeft(t *testing.T) {
	w := newWorld(t, `{deny, all, publish, ["secret"]}. {allow, all}.`, nil)
	w.Engine.AddAuthenticator("test", 0, anyUser{})
	w.Connect("reader").Subscribe("#", 0)
	open := engine.DefaultZone()
	open.EnableACL = false
	testkit.Must(t, w.Engine.SetZone("open", open))
	external := w.Listener
	inOpenZone, err := w.Engine.AddListener(engine.ListenerOptions{Name: "open", Protocol: "mqtt:tcp", Zone: "open"})
	testkit.Must(t, err)

	for _, c := range []struct {
		id, user string
		listener *engine.Listener // nil if the client has never connected
		topic    string
		arrives  api.ExplanationArrives
		says     string
	}{
		{"denied", "bob", external, "secret", "no", "in zone external"},
		{"exempt", "bob", inOpenZone, "secret", "yes", "in zone open"},
		{"superuser", "root", external, "secret", "yes", `as user "root"`},
		{"unknown", "", nil, "secret", "unsure", "its zone and its login are unknown"},
		{"unknown", "", nil, "public", "yes", "the client is not connected"},
	} {
		if w.Listener = c.listener; w.Listener != nil {
			w.Connect(c.id, func(p *packet.Connect) { p.Username, p.HasUsername = c.user, true }).MustSend(&packet.Disconnect{})
		}
		if _, exists := w.Engine.Session(c.id); exists {
			t.Fatalf("%s still has a session", c.id)
		}
		x := w.explain(api.Question{Publisher: &c.id, Topic: c.topic})
		if x.Arrives != c.arrives || !strings.Contains(x.Steps[0].Message, c.says) {
			t.Errorf("%s on %s: got %s and %q, want %s and %q", c.id, c.topic, x.Arrives, x.Steps[0].Message, c.arrives, c.says)
		}
	}
}
