package accesslist

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

func openStore(t testing.TB) *raftstore.Store {
	s, err := raftstore.Open(raftstore.Options{Dir: t.TempDir()})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, s.Close()) })
	return s
}

// list builds a list from rules such as "allow publish a/#".
func list(username string, rules ...string) *raftstore.AccessList {
	l := &raftstore.AccessList{Username: username}
	for _, text := range rules {
		f := strings.SplitN(text, " ", 3)
		l.Rules = append(l.Rules, raftstore.AccessRule{Permission: f[0], Action: f[1], Topic: f[2]})
	}
	return l
}

func put(t testing.TB, s *raftstore.Store, lists ...*raftstore.AccessList) raftstore.View {
	testkit.Must(t, s.EditAccessLists(t.Context(), raftstore.ReplaceLists, lists...))
	return s.View()
}

func TestChain(t *testing.T) {
	chain := Chain{Next: acl.DefaultOfEMQ(), View: put(t, openStore(t),
		list("ann", "allow all dev/${username}/#", "deny publish news", "allow subscribe eq a/+"), list("newer", "allow republish #"),
		list(raftstore.AllClients, "allow publish news", "deny all dev/#", "deny subscribe a/#"))}
	for _, c := range []struct {
		username string
		folds    bool
		action   engine.Action
		topic    string
		want     string
	}{
		{"ann", false, engine.ActionPublish, "dev/ann/x", `allow the list of user "ann", rule 1: allow all dev/${username}/#`},
		{"ann", false, engine.ActionPublish, "dev/bob/x", "deny the list for all clients, rule 2"},
		{"ann", false, engine.ActionPublish, "news", `deny the list of user "ann", rule 2`},
		{"ann", false, engine.ActionSubscribe, "a/+", "allow"},
		{"ann", false, engine.ActionSubscribe, "a/b", "deny"},
		{"ann", false, engine.ActionPublish, "other", "allow acl.conf"},
		{"ANN", false, engine.ActionPublish, "news", "allow the list for all clients"},
		{"ANN", true, engine.ActionPublish, "news", `deny the list of user "ann"`},
		{"ANN", true, engine.ActionPublish, "dev/ANN/x", "deny the list for all clients"},
		{"", false, engine.ActionPublish, "dev/x", "deny the list for all clients"},
		{"newer", false, engine.ActionPublish, "news", `deny the list of user "newer", which this release cannot read`},
	} {
		client := &engine.ClientInfo{Username: c.username, HasUsername: c.username != "", FoldUsername: c.folds}
		if got := fmt.Sprint(chain.Authorize(client, c.action, c.topic), " ", chain.RuleFor(client, engine.AccessRequest{Name: c.topic, Action: c.action})); !strings.HasPrefix(got, c.want) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
	chain.Disabled = true
	if v := chain.Authorize(&engine.ClientInfo{}, engine.ActionPublish, "dev/x"); v != engine.Allow {
		t.Errorf("disabled lists: got %v, want the verdict of the file", v)
	}
}

func TestListedRulesDecideLikeTheChain(t *testing.T) {
	file, err := acl.Parse("", strings.NewReader(`{deny, all, subscribe, ["file", "own"]}. {allow, all, subscribe, ["#"]}.`))
	testkit.Must(t, err)
	view := put(t, openStore(t), list("ann", "allow subscribe own", "allow subscribe dev/ann", "deny subscribe news", "deny subscribe own"),
		list(raftstore.AllClients, "allow subscribe news", "deny all dev/#"))
	for _, chain := range []Chain{{}, {Disabled: true}, {Style: Style{NoDollar: true, NextCanDeny: true}}} {
		chain.Next, chain.View = file, view
		for _, client := range []*engine.ClientInfo{{}, {Username: "ann"}, {Username: "ANN"}, {Username: "ANN", FoldUsername: true}} {
			for _, topic := range []string{"file", "own", "news", "dev/ann", "other", "$other"} {
				got := engine.Ignore
				for _, rule := range chain.AppendRules(nil, client) {
					got = cmp.Or(got, rule.Decide(client, topic, engine.AnyQoS))
				}
				if want := chain.Authorize(client, engine.ActionSubscribe, topic); got != want {
					t.Errorf("%s for %q in the style %+v: got %v, want %v", topic, client.Username, chain.Style, got, want)
				}
			}
		}
	}
}

type cleanings []string

func (c *cleanings) CleanACLOfUser(username string) { *c = append(*c, username) }
func (c *cleanings) CleanACLAll()                   { *c = append(*c, "everybody") }

func TestFollowerWaitsUntilEachListHasSettled(t *testing.T) {
	s := openStore(t)
	views := []raftstore.View{s.View(), put(t, s, list("ann"), list("bob")), put(t, s, list("ann"), list("bob", "deny all #")), put(t, s, list(raftstore.AllClients))}
	testkit.Bubble(t, func(t *testing.T) {
		var step atomic.Int64
		var cleaned cleanings
		var revised []string
		f, start := NewFollower(&cleaned, func() raftstore.View { return views[step.Load()] }), time.Now()
		ctx, cancel := context.WithCancel(t.Context())
		go f.Run(ctx, func(among []string, changed func(string) bool) {
			revised = append(revised, fmt.Sprint(among))
			for _, name := range []string{"Ann", "bob", "eve"} {
				if changed(name) {
					revised = append(revised, fmt.Sprint(name, "@", time.Since(start)))
				}
			}
		})
		for _, wait := range []time.Duration{2500 * time.Millisecond, 7500 * time.Millisecond, time.Minute} {
			step.Add(1)
			f.Apply()
			time.Sleep(wait)
		}
		cancel()
		synctest.Wait()
		if got, want := fmt.Sprint(cleaned, revised), "[ann bob bob everybody] [[ann] Ann@5s [bob] bob@8s [] Ann@15s bob@15s eve@15s]"; got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	})
}

// BenchmarkFleet compares one write and one uncached access check at two fleet sizes.
func BenchmarkFleet(b *testing.B) {
	device := func(i int, last string) *raftstore.AccessList {
		return list(fmt.Sprint("device-", i), "allow publish up/${username}/#", "allow subscribe down/${username}/#", "allow subscribe news", "deny all admin/#", last)
	}
	for _, users := range []int{1000, 100_000} {
		s := openStore(b)
		for first := 0; first < users; first += 1000 {
			var lists []*raftstore.AccessList
			for i := range 1000 {
				lists = append(lists, device(first+i, "deny all #"))
			}
			put(b, s, lists...)
		}
		b.Run(fmt.Sprint("write/", users), func(b *testing.B) {
			f := NewFollower(new(cleanings), s.View)
			for i := 0; b.Loop(); i++ {
				put(b, s, device(i*7919%users, fmt.Sprint("deny all x/", i)))
				f.Apply()
			}
		})
		for name, prefix := range map[string]string{"check": "device-", "check without a list": "other-"} {
			b.Run(fmt.Sprint(name, "/", users), func(b *testing.B) {
				clients := make([]engine.ClientInfo, 1000)
				for i := range clients {
					clients[i] = engine.ClientInfo{Username: fmt.Sprint(prefix, i*7919%users), HasUsername: true}
				}
				chain := Chain{View: s.View(), Next: acl.DefaultOfEMQ()}
				for i := 0; b.Loop(); i++ {
					chain.Authorize(&clients[i%len(clients)], engine.ActionPublish, "elsewhere/1")
				}
			})
		}
	}
}
