package engine

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// TestExplainLogin: what each link says, up to the one that decides, and nobody connects.
func TestExplainLogin(t *testing.T) {
	w := newWorld(t, settings(func(s *Settings) { s.AllowAnonymous = false }))
	says := func(name string, sequence int, d Decision) {
		w.e.AddAuthenticator(name, sequence, authFunc(func(r *ConnectRequest) Decision {
			if r.Username == "bob" {
				return Decision{}
			}
			return d
		}))
	}
	says("first", 2, Decision{Why: "not mine"})
	says("second", 1, Decision{Result: Deny, Code: packet.BadUserNameOrPassword, Why: "wrong"})
	says("third", 0, Decision{Result: Allow})
	for user, want := range map[string][]string{"ann": {"first", "second"}, "bob": {"first", "second", "third", ""}} {
		d, steps := w.e.ExplainLogin(t.Context(), &ConnectRequest{ClientID: "c", Username: user, HasUsername: true})
		var names []string
		for _, s := range steps {
			names = append(names, s.Name)
		}
		last := steps[len(steps)-1].Decision
		if d.Result != Deny || d != last || len(names) != len(want) || names[len(names)-1] != want[len(want)-1] {
			t.Errorf("%s: got %+v by %q, want a refusal by %q", user, d, names, want)
		}
	}
	if _, total := w.e.Sessions(0, 1); total != 0 {
		t.Errorf("there are %d sessions", total)
	}
}
