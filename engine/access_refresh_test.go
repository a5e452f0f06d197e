package engine_test

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// changingBackend is a RuleSource and a TopicSource whose rules can change.
type changingBackend struct {
	swappedRules
	onFailure engine.Verdict
	down      atomic.Bool
	calls     atomic.Int32
}

func (s *changingBackend) OnFailure() engine.Verdict { return s.onFailure }

func (s *changingBackend) FetchRules(context.Context, *engine.ClientInfo) (engine.Authorizer, error) {
	defer s.calls.Add(1)
	if s.down.Load() {
		return nil, engine.ErrUnreachable
	}
	return s.Load(), nil
}

func (s *changingBackend) AskTopic(ctx context.Context, c *engine.ClientInfo, a engine.Action, name string) (engine.Verdict, error) {
	rules, err := s.FetchRules(ctx, c)
	if err != nil {
		return engine.Deny, err
	}
	return rules.Authorize(c, a, name), nil
}

// refreshScene has a client with the subscriptions a/# and marker, which only a backend grants.
type refreshScene struct {
	*testCluster
	e       *engine.Engine
	backend *changingBackend
	client  *movingClient
}

const allowMarker = `{allow, all, subscribe, ["marker"]}.`

func newRefreshScene(t *testing.T, asksTopics bool, onFailure engine.Verdict) *refreshScene {
	x := &refreshScene{testCluster: newTestCluster(t, 1), backend: &changingBackend{onFailure: onFailure}}
	x.e, x.client = x.nodes[0].e, x.movingClient("id")
	x.backend.Store(parseRules(t, `{allow, all}.`))
	if asksTopics {
		x.e.AddTopicSource("backend", 0, x.backend)
	} else {
		x.e.AddRuleSource("backend", 0, x.backend)
	}
	x.e.AddAuthorizer("file", -1, parseRules(t, allowMarker+`{deny, all}.`))
	x.client.login(0)
	x.client.subscribe("a/#", 1)
	x.client.subscribe("marker", 1)
	return x
}

func (x *refreshScene) wantDelivered(want string) {
	x.t.Helper()
	x.client.got = nil
	x.nodes[0].send("a/secret", "a/public", "marker")
	x.until("the marker", func() bool { x.client.work(); return slices.Contains(x.client.got, "marker") })
	if got := fmt.Sprint(x.client.got); got != want {
		x.t.Errorf("got %s, want %s", got, want)
	}
}

func (m *testCluster) awaitRefreshes() {
	m.until("the end of the refreshes", func() bool {
		return !slices.ContainsFunc(m.nodes, func(w *world) bool { return engine.IsRefreshing(w.e) })
	})
}

func TestClearedCacheAppliesBackendChanges(t *testing.T) {
	for how, clearCache := range map[string]func(*refreshScene){
		"all clients": func(x *refreshScene) { x.e.RefreshAccess() },
		"one topic": func(x *refreshScene) {
			if err := x.e.CleanACL("id", "a/secret"); err != nil {
				x.t.Fatal(err)
			}
		},
		"while offline": func(x *refreshScene) {
			x.client.giveUp()
			x.e.RefreshAccess()
			x.client.login(0)
		},
	} {
		for _, c := range []struct {
			name, rules, want string
			asksTopics        bool
		}{
			{"deny row", allButSecret, "[a/public marker]", false},
			{"deleted row", allowMarker, "[marker]", false},
			{"denial by a service", allowMarker + `{deny, all}.`, "[marker]", true},
		} {
			t.Run(how+", "+c.name, func(t *testing.T) {
				x := newRefreshScene(t, c.asksTopics, engine.Deny)
				x.backend.Store(parseRules(t, allowMarker+c.rules))
				clearCache(x)
				x.awaitRefreshes()
				calls := x.backend.calls.Load()
				if x.wantDelivered(c.want); x.backend.calls.Load() != calls {
					t.Error("a delivery has queried the backend")
				}
				x.backend.Store(parseRules(t, `{allow, all}.`))
				clearCache(x)
				x.awaitRefreshes()
				x.wantDelivered("[a/secret a/public marker]")
			})
		}
	}
}

func TestRefreshKeepsLastAnswersWhileBackendFails(t *testing.T) {
	for _, onFailure := range []engine.Verdict{engine.Deny, engine.Ignore} {
		for _, asksTopics := range []bool{false, true} {
			t.Run(fmt.Sprint(onFailure, " ", asksTopics), func(t *testing.T) {
				x := newRefreshScene(t, asksTopics, onFailure)
				x.backend.down.Store(true)
				x.backend.Store(parseRules(t, allowMarker))
				calls := x.backend.calls.Load()
				if x.e.RefreshAccess(); onFailure == engine.Ignore {
					x.client.subscribe("a/#", 1) // the file refuses it
				}
				x.until("a repeated query", func() bool { x.pass(100 * time.Millisecond); return x.backend.calls.Load() > calls+2 })
				x.wantDelivered("[a/secret a/public marker]")
				x.backend.down.Store(false)
				x.until("the suspension", func() bool { x.pass(100 * time.Millisecond); return x.e.Revocations().Subscriptions > 0 })
				x.wantDelivered("[marker]")
			})
		}
	}
}

func TestRefusedSubscribeSuspendsTheSubscription(t *testing.T) {
	for _, asksTopics := range []bool{false, true} {
		x := newRefreshScene(t, asksTopics, engine.Deny)
		x.backend.Store(parseRules(t, allowMarker))
		x.client.login(0)
		x.client.subscribe("a/#", 1)
		x.wantDelivered("[marker]")
	}
}
