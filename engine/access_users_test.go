package engine

import (
	"bytes"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

func TestCleanACLOfUserSparesOtherClients(t *testing.T) {
	w := newWorld(t)
	checks := map[string]int{}
	w.e.AddAuthorizer("test", 0, aclFunc(func(c *ClientInfo, _ Action, _ string) Verdict {
		checks[c.ClientID]++
		return Allow
	}))
	other := "bob"
	for w.e.userEpochs.of(other) == w.e.userEpochs.of("ann") {
		other += "b"
	}
	clients := []*client{w.connect(packet.V5, "a", as("ann")), w.connect(packet.V5, "A", as("ANN")), w.connect(packet.V5, "b", as(other))}
	for _, clean := range []func(){func() {}, func() {}, func() { w.e.CleanACLOfUser("ann") }, w.e.CleanACLAll} {
		clean()
		for _, c := range clients {
			c.say(pub("t", "x", 0, 0))
		}
	}
	if got, want := fmt.Sprint(checks), "map[A:3 a:3 b:2]"; got != want {
		t.Errorf("checks: got %s, want %s", got, want)
	}
}

func TestReviseUsersChecksOnlyThoseUsers(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		rules := w.changingRules()
		for _, name := range []string{"ann", "bob", "offline"} {
			c := w.connect(packet.V5, name, persistent, as(name))
			c.subscribe("news", 1)
			c.subscribe("secret", 1)
			if name == "offline" {
				c.hangUp()
			}
		}
		rules.tighten(func(*ClientInfo, Action, string) Verdict { return Allow })
		rules.rules.Store(&ownTopics)
		if err := w.e.ReviseUsers(t.Context(), rules, []string{"ANN", "bob", "offline"}, func(name string) bool { return name != "bob" }); err != nil {
			t.Fatal(err)
		}
		w.wantSubscriptions("ann", "news")
		w.resume("offline", as("offline"))
		w.wantSubscriptions("offline", "news")
		w.wantSubscriptions("bob", "news", "secret")
	})
}

func TestFormerSuperuserIsCheckedAtItsNextLogin(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		rules, superuser := w.changingRules(), true
		w.e.AddAuthenticator("test", 0, loginFunc(func(*ConnectRequest) Decision { return Decision{Result: Allow, Superuser: superuser} }))
		w.connect(packet.V5, "id", persistent).subscribe("secret", 1)
		superuser = false
		w.pass(time.Second)
		rules.tighten(ownTopics)
		w.wantSubscriptions("id", "secret")
		hello := &packet.Connect{Version: packet.V5, ClientID: "id"}
		persistent(hello)
		w.dial(packet.V5).say(hello)
		synctest.Wait()
		w.wantSubscriptions("id")
	})
}
