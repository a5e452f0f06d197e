package engine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// changingRules allows everything until it is tightened.
type changingRules struct {
	w     *world
	rules atomic.Pointer[aclFunc]
}

func (w *world) changingRules() *changingRules {
	r := &changingRules{w: w}
	w.e.AddAuthorizer("file", -1, r)
	return r
}

func (r *changingRules) Authorize(c *ClientInfo, a Action, topic string) Verdict {
	if rules := r.rules.Load(); rules != nil {
		return rules.Authorize(c, a, topic)
	}
	return Allow
}

// change switches the rules without checking the existing subscriptions.
func (r *changingRules) change(rules aclFunc) {
	r.rules.Store(&rules)
	r.w.e.ReviseAccess(r, r.w.e.now().Add(time.Second))
}

func (r *changingRules) tighten(rules aclFunc) {
	r.change(rules)
	if err := r.w.e.RecheckSubscriptions(context.Background()); err != nil {
		r.w.t.Error(err)
	}
}

func (w *world) wantSubscriptions(id string, want ...string) {
	w.t.Helper()
	var got []string
	s := w.e.sessionOf(id)
	s.subMu.Lock()
	for _, u := range s.activeSubs() {
		got = append(got, u.name)
	}
	s.subMu.Unlock()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		w.t.Errorf("subscriptions of %s: got %q, want %q", id, got, want)
	}
}

func TestTightenedRulesSuspendSubscriptions(t *testing.T) {
	for _, v := range versions {
		for _, state := range []string{"connected", "offline", "offline and unchecked"} {
			t.Run(fmt.Sprint(v, " ", state), func(t *testing.T) {
				bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
					rules := w.changingRules()
					var lost, refused []string
					w.e.AddHooks("test", Hooks{
						Lost: func(_, topic, reason string) { lost = append(lost, topic+" "+reason) },
						Happened: func(ev ClientEvent) {
							if ev.Kind == SubscribeRefused {
								refused = append(refused, ev.Topic)
							}
						},
					})
					ann := w.connect(v, "id", persistent, as("ann"))
					ann.subscribe("dev/+/cmd", 1)
					ann.subscribe("$share/g/jobs", 1)
					ann.subscribe("news", 1)
					wantLost := "[]"
					if state != "connected" {
						ann.hangUp()
						w.send("dev/bob/cmd", "denied", 1)
						w.send("dev/ann/cmd", "still allowed", 1)
						wantLost = "[dev/bob/cmd denied]"
					}
					if state == "offline and unchecked" {
						rules.change(ownTopics)
					} else {
						rules.tighten(ownTopics)
					}
					if state != "connected" {
						ann = w.dial(v)
						hello := &packet.Connect{Version: v, ClientID: "id"}
						persistent(hello)
						as("ann")(hello)
						ann.say(hello)
						synctest.Wait()
						want[*packet.Connack](ann)
						w.elapse(BacklogWait + time.Second)
						ann.expect("dev/ann/cmd", "still allowed", 1)
					}
					w.wantSubscriptions("id", "news")
					if got := fmt.Sprint(lost); got != wantLost {
						t.Errorf("lost: got %s, want %s", got, wantLost)
					}
					w.send("dev/bob/cmd", "later", 0)
					w.send("jobs", "later", 1)
					w.send("news", "kept", 0)
					ann.expect("news", "kept", 0)
					ann.silent()
					if got := fmt.Sprint(refused, w.e.Revocations()); got != "[$share/g/jobs dev/+/cmd] {2 0}" {
						t.Errorf("events and counts: got %s", got)
					}
					rules.tighten(permitAll)
					w.send("dev/bob/cmd", "allowed again", 0)
					w.send("jobs", "allowed again", 0)
					ann.expect("dev/bob/cmd", "allowed again", 0)
					ann.expect("jobs", "allowed again", 0)
				})
			})
		}
	}
}

// The client has not acknowledged the first message, so that one still counts against its Receive Maximum.
func TestRevocationRespectsReceiveMaximum(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		rules := w.changingRules()
		ann := w.connect(packet.V5, "id", as("ann"), func(c *packet.Connect) { c.ReceiveMaximum = 1 })
		ann.subscribe("secret", 1)
		ann.subscribe("news", 1)
		w.send("secret", "sent", 1)
		w.send("secret", "queued", 1)
		w.send("news", "queued", 1)
		first := want[*packet.Publish](ann)
		rules.tighten(ownTopics)
		w.elapse(BacklogWait + time.Second)
		ann.silent()
		ann.say(ack(packet.TypePuback, first.PacketID))
		w.elapse(time.Second)
		ann.expect("news", "queued", 1)
	})
}

type loginFunc func(*ConnectRequest) Decision

func (f loginFunc) Authenticate(_ context.Context, r *ConnectRequest) Decision { return f(r) }

func TestRevocationKeepsPrivilegedSubscriptions(t *testing.T) {
	for _, offline := range []bool{false, true} {
		bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
			rules := w.changingRules()
			w.e.AddAuthenticator("test", 0, loginFunc(func(r *ConnectRequest) Decision {
				d := Decision{Result: Allow, Superuser: r.ClientID == "superuser"}
				if r.ClientID == "token" {
					d.Rules = except("").rules
				}
				return d
			}))
			w.e.ExemptSubscriptions(func(c *ClientInfo, _ Subscription) bool { return c.ClientID == "exempt" })
			for _, id := range []string{"superuser", "token", "exempt", "plain"} {
				c := w.connect(packet.V5, id, persistent)
				c.subscribe("secret", 1)
				if offline {
					c.hangUp()
				}
			}
			rules.tighten(ownTopics)
			for _, id := range []string{"superuser", "token", "exempt", "plain"} {
				if offline {
					w.resume(id)
				}
			}
			for _, id := range []string{"superuser", "token", "exempt"} {
				w.wantSubscriptions(id, "secret")
			}
			w.wantSubscriptions("plain")
		})
	}
}

func TestRevocationDisconnectsUnderDenyDisconnect(t *testing.T) {
	w := newWorld(t, settings(func(s *Settings) { s.ACLDenyAction = DenyDisconnect }))
	rules := w.changingRules()
	c := w.connect(packet.V5, "id")
	c.subscribe("secret", 1)
	rules.tighten(ownTopics)
	if d := want[*packet.Disconnect](c); d.Code != packet.NotAuthorized {
		t.Errorf("got %v, want not authorized", d.Code)
	}
}

func permitAll(*ClientInfo, Action, string) Verdict { return Allow }

// resume connects a persistent client whose login may have to wait. It needs a bubble.
func (w *world) resume(id string, options ...func(*packet.Connect)) *client {
	c, hello := w.dial(packet.V5), &packet.Connect{Version: packet.V5, ClientID: id}
	for _, apply := range append(options, persistent) {
		apply(hello)
	}
	c.say(hello)
	synctest.Wait()
	want[*packet.Connack](c)
	return c
}

func TestCorrectedMistakeCostsOfflineSessionNothing(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		rules, c := w.changingRules(), w.resume("id")
		c.subscribe("secret", 1)
		c.hangUp()
		w.send("secret", "before", 1)
		rules.tighten(ownTopics)
		w.send("secret", "during", 1)
		rules.tighten(permitAll)
		c = w.resume("id")
		c.expect("secret", "before", 1)
		c.expect("secret", "during", 1)
	})
}

func TestSuspensionDisconnectsOnlyOnce(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		s := *w.e.settings.Load()
		s.ACLDenyAction = DenyDisconnect
		w.e.settings.Store(&s)
		rules, c := w.changingRules(), w.resume("id")
		c.subscribe("secret", 1)
		rules.tighten(ownTopics)
		want[*packet.Disconnect](c)
		c = w.resume("id")
		rules.tighten(ownTopics)
		w.send("secret", "denied", 1)
		if c.silent(); c.isClosed() || !w.e.SubscriptionsOf("id")[0].Suspended {
			t.Errorf("closed: %t, subscriptions: %v", c.isClosed(), w.e.SubscriptionsOf("id"))
		}
	})
}

func TestSubscribeEndsSuspension(t *testing.T) {
	w := newWorld(t)
	rules, c := w.changingRules(), w.connect(packet.V5, "id")
	c.subscribe("$share/g/secret", 0)
	rules.tighten(ownTopics)
	g := w.e.router.groupOf("secret", "g")
	if g.hasConnectedMember() {
		t.Error("a suspended member counts as connected")
	}
	rules.change(permitAll)
	c.subscribe("$share/g/secret", 0)
	w.send("secret", "job", 0)
	if c.expect("secret", "job", 0); !g.hasConnectedMember() {
		t.Error("the member still counts as offline")
	}
}

func TestRevocationAsksSourcesOnlyAboutAffectedClients(t *testing.T) {
	for _, answer := range []string{"allow", "deny", "error"} {
		bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
			rules, o := w.changingRules(), &oracle{limits: AuthLimits{Timeout: time.Second}, failure: Deny}
			c := w.connect(packet.V5, "affected", persistent)
			c.subscribe("secret", 1)
			w.connect(packet.V5, "unaffected").subscribe("news", 1)
			w.e.AddRuleSource("database", 1, ruleOracle{o})
			go rules.tighten(ownTopics)
			switch answer {
			case "allow":
				o.expect(t, "affected", except(""))
				w.wantSubscriptions("affected", "secret")
			case "deny":
				o.expect(t, "affected", lookupResult{})
				w.wantSubscriptions("affected")
			case "error": // the client must stop receiving, but lose nothing
				o.expect(t, "affected", lookupResult{err: errors.New("broken")})
				w.send("secret", "held", 1)
				c.silent()
				w.pass(time.Second)
				o.expect(t, "affected", except(""))
				c.expect("secret", "held", 1)
			}
			if c.isClosed() {
				t.Errorf("%s: the client is disconnected", answer)
			}
		})
	}
}

// The rules change between the authorization of a filter and its insertion.
func TestSubscribeDuringRevision(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		rules := w.changingRules()
		w.e.AddHooks("test", Hooks{Subscribe: func(*ClientInfo, *Subscription) packet.ReasonCode {
			rules.tighten(ownTopics)
			return packet.Success
		}})
		w.connect(packet.V5, "id").subscribe("secret", 1)
		synctest.Wait()
		w.wantSubscriptions("id")
	})
}

func TestPreviewAccess(t *testing.T) {
	w := newWorld(t)
	w.changingRules()
	ann := w.connect(packet.V5, "a", as("ann"), func(c *packet.Connect) { c.Will = &packet.Will{Topic: "status"} })
	ann.subscribe("$share/g/dev/#", 1)
	ann.subscribe("dev/ann/in", 1)
	ann.say(pub("dev/ann/out", "", 0, 0), pub("other", "", 0, 0))
	bob := w.connect(packet.V5, "b", persistent, as("bob"))
	bob.subscribe("dev/ann/#", 1)
	bob.hangUp()
	var got []string
	sessions, err := w.e.PreviewAccess(t.Context(), "file", aclFunc(func(c *ClientInfo, _ Action, topic string) Verdict {
		return map[bool]Verdict{true: Allow, false: Deny}[strings.HasPrefix(topic, "dev/"+c.Username+"/")]
	}), func(l AccessLoss) {
		got = append(got, fmt.Sprintln(l.Client.Username, l.Action, l.Topic, l.Will, l.Connected, l.Certain))
	})
	want := "ann subscribe $share/g/dev/# false true true\nann publish other false true true\nann publish status true true true\nbob subscribe dev/ann/# false false true\n"
	if got := strings.Join(got, ""); err != nil || sessions != 2 || got != want {
		t.Errorf("got %d sessions, error %v and\n%swant\n%s", sessions, err, got, want)
	}
	w.wantSubscriptions("b", "dev/ann/#")
}

func TestRecheckLogins(t *testing.T) {
	w := newWorld(t)
	deleted := map[string]bool{}
	w.e.SetLoginCheck(func(l Login) string {
		if l.Account == UsernameAccount && deleted[l.Username] {
			return "deleted"
		}
		return ""
	})
	w.e.AddAuthenticator("test", 0, loginFunc(func(r *ConnectRequest) Decision {
		if r.ClientID == "late" { // deleted after its password was checked, and before it has a session
			deleted[r.Username] = true
			w.e.RecheckLogins(t.Context())
		}
		if r.ClientID == "external" {
			return Decision{Result: Allow}
		}
		return Decision{Result: Allow, Account: UsernameAccount}
	}))
	ann, external, bob := w.connect(packet.V5, "ann", as("ann")), w.connect(packet.V5, "external", as("ann")), w.connect(packet.V5, "bob", as("bob"))
	late := w.connect(packet.V5, "late", as("ann"))
	for _, c := range []*client{ann, late} {
		if d := want[*packet.Disconnect](c); d.Code != packet.NotAuthorized || d.Reason != "deleted" {
			t.Errorf("got %v %q, want not authorized and the reason", d.Code, d.Reason)
		}
	}
	if external.isClosed() || bob.isClosed() || w.e.Revocations().Clients != 2 {
		t.Errorf("closed: external %t, bob %t; counts %v", external.isClosed(), bob.isClosed(), w.e.Revocations())
	}
}

func TestUnverifiedUsernameDoesNotInheritSubscriptions(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		s, isVerified := *w.e.settings.Load(), true
		s.VerifyUsernames, s.AllowAnonymous = true, false
		w.e.settings.Store(&s)
		w.e.AddAuthenticator("token", 0, loginFunc(func(*ConnectRequest) Decision { return Decision{Result: Allow, AnyUsername: !isVerified} }))
		w.e.AddAuthorizer("file", 0, aclFunc(func(c *ClientInfo, _ Action, _ string) Verdict {
			return map[bool]Verdict{false: Allow, true: Deny}[c.UnverifiedUsername]
		}))
		ann := w.resume("id", as("ann"))
		ann.subscribe("dev/ann", 1)
		ann.hangUp()
		isVerified = false
		eve := w.resume("id", as("ann"))
		w.send("dev/ann", "secret", 1)
		eve.silent()
		eve.hangUp()
		isVerified = true
		ann = w.resume("id", as("ann"))
		w.send("dev/ann", "for ann", 1)
		ann.expect("dev/ann", "for ann", 1)
	})
}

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
