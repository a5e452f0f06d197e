package engine

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// beginLogin sends a CONNECT with a password, and waits for no answer.
func (w *world) beginLogin(id, password string) *client {
	p := w.dial(packet.V311)
	p.say(&packet.Connect{
		Version: packet.V311, CleanStart: true, ClientID: id,
		Username: id, HasUsername: true, Password: []byte(password), HasPassword: true,
	})
	synctest.Wait()
	return p
}

func TestLoginStormServesTheNewestAndRaisesAnAlarm(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		d := &backEnd{limits: AuthLimits{Concurrent: 1}}
		w.e.AddAuthenticator("mysql", 0, d)
		var fleet []*client
		for i := range 30 {
			fleet = append(fleet, w.beginLogin(fmt.Sprint(i), "secret"))
		}
		fleet[1].hangUp()
		for _, id := range []string{"0", "29", "28"} {
			w.pass(time.Second)
			if got := d.names(); !strings.HasSuffix(got, id) {
				t.Fatalf("the back end was asked about %s, want %s last", got, id)
			}
			d.say(id, Allow)
		}
		w.pass(time.Second)
		got := fmt.Sprint(w.e.Alarms().List())
		for _, want := range []string{"authentication by mysql", "waiting: 25", "admitted: 3", "abandoned: 1"} {
			if !strings.Contains(got, want) {
				t.Errorf("the alarms lack %q: %s", want, got)
			}
		}
		if a := w.e.Admission(); a.Pace()+a.Pace()+a.Pace() == 0 {
			t.Error("handshakes are not slowed down for the only authenticator")
		}
		for _, p := range fleet[2:] {
			p.hangUp()
		}
		for range 80 {
			w.pass(time.Second)
		}
		if got := w.e.Alarms().List(); len(got) != 0 {
			t.Errorf("after the storm: %v", got)
		}
	})
}

func TestRetryReplacesOnlyItsOwnLogin(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		w.e.AddAuthenticator("mysql", 0, &backEnd{limits: AuthLimits{Concurrent: 1}})
		w.beginLogin("running", "secret")
		repeated, impersonated, publisher := w.beginLogin("a", "secret"), w.beginLogin("b", "secret"), w.beginLogin("c", "secret")
		publisher.say(&packet.Publish{Topic: []byte("reading")})
		w.pass(time.Second)
		w.beginLogin("a", "secret").silent()
		w.beginLogin("b", "wrong")
		w.beginLogin("c", "secret")
		repeated.answered(packet.ServerUnavailable)
		impersonated.silent()
		publisher.answered(packet.ServerUnavailable)
	})
}

func TestLateAnswerDoesNotTakeOverANewerConnection(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		d := &backEnd{}
		w.e.AddAuthenticator("mysql", 0, d)
		older := w.beginLogin("a", "first token")
		w.pass(time.Second)
		newer := w.beginLogin("a", "second token")
		d.asked[1].answer <- Decision{Result: Allow}
		newer.answered(packet.Success)
		d.say("a", Allow)
		older.answered(packet.ServerUnavailable)
		if newer.isClosed() {
			t.Error("the newer connection was closed")
		}
	})
}

// slowRegistry grants one claim for each value that it receives. It has no quorum, so the engine asks it nothing else.
type slowRegistry struct {
	Homes
	grant chan struct{}
}

func (r slowRegistry) Claim(ctx context.Context, _ string, _ bool) (Claim, error) {
	select {
	case <-r.grant:
	case <-ctx.Done():
	}
	return Claim{}, ctx.Err()
}

func TestClaimsAreMadeOnlyForClientsThatCanUseThem(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		registry := slowRegistry{grant: make(chan struct{})}
		w.e.SetHomes(registry)
		defer w.e.SetHomes(nil)
		w.e.admission.claims.slots.Limit = 1
		first, gone := w.beginLogin("first", "secret"), w.beginLogin("gone", "secret")
		deleted, last := w.beginLogin("deleted", "secret"), w.beginLogin("last", "secret")
		gone.hangUp()
		w.e.SetLoginCheck(func(l Login) string { return map[string]string{"deleted": "the user was deleted"}[l.Username] })
		registry.grant <- struct{}{}
		first.answered(packet.Success)
		registry.grant <- struct{}{}
		last.answered(packet.Success)
		deleted.answered(packet.NotAuthorized)
	})
}

func TestClientWithAWillWaitsForACongestedSource(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		o := &oracle{limits: AuthLimits{Concurrent: 1}}
		defer w.e.AddTopicSource("http", 0, topicOracle{o})()
		for i := range minAccessBacklog + 2 {
			w.connect(packet.V311, fmt.Sprint("p", i)).say(pub("t", "", 0, 0))
		}
		w.pass(time.Second)
		begin := func(id string) *client {
			p := w.dial(packet.V311)
			p.say(&packet.Connect{Version: packet.V311, CleanStart: true, ClientID: id, Will: &packet.Will{Topic: "status"}})
			p.silent()
			return p
		}
		patient := begin("patient")
		begin("impatient").hangUp()
		o.expect(t, "p0 publish t", lookupResult{verdict: Allow})
		patient.answered(packet.Success)
		patient.say(pub("own", "", 0, 0))
		w.connect(packet.V311, "newer").say(pub("t", "", 0, 0))
		o.expect(t, fmt.Sprint("p", minAccessBacklog+1, " publish t"), lookupResult{verdict: Allow})
		o.expect(t, "patient publish own", lookupResult{verdict: Deny})
	})
}

func TestReconnectLoopsDoNotStarveAPatientClient(t *testing.T) {
	for name, verdict := range map[string]Verdict{"wrong passwords in a storm": Deny, "valid logins while nobody gives up": Allow} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
				d := &backEnd{limits: AuthLimits{Concurrent: 1}}
				w.e.AddAuthenticator("mysql", 0, d)
				w.beginLogin("loop0", "secret")
				w.beginLogin("patient", "secret")
				if verdict == Deny {
					w.beginLogin("impatient", "secret").hangUp()
				}
				w.pass(time.Second)
				for i := range 2 {
					w.beginLogin(fmt.Sprint("loop", i+1), "secret")
					d.say(fmt.Sprint("loop", i), verdict)
				}
				if got, want := d.names(), "loop0 loop1 patient"; got != want {
					t.Errorf("the back end was asked about %s, want %s", got, want)
				}
			})
		})
	}
}
