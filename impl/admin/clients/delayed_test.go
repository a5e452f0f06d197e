package clients

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/admintest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// downNode is a node that answers no query.
type downNode struct{ admin.Node }

func (downNode) Ask(context.Context, string, any) (any, error) { return nil, admintest.ErrGone }

func TestDelayedMessagesOfAllNodes(t *testing.T) {
	c := admintest.New(t, "a@x", "b@x", "c@x")
	var s *Service
	for i, node := range []string{"a@x", "b@x", "c@x"} {
		view := c.Views[node]
		s = New(view, nil, nil)
		testkit.Must(t, view.Engine.EnableDelayed(engine.DelayedOptions{}))
		for k, from := range []string{"p", "q"} {
			due := time.Now().Add(time.Duration(3*k+3-i) * time.Hour)
			testkit.Must(t, view.Engine.Delay(&engine.Message{From: from, Payload: []byte("secret")}, node[:1]+"/"+from, due))
		}
	}
	expect := func(p api.ListDelayedParams, topics string, total int, missing ...string) {
		t.Helper()
		list, err := NewDelayed(s).ListDelayed(t.Context(), p, false)
		var got []string
		for _, m := range list.Items {
			if got = append(got, m.Topic); m.Payload != nil || m.Size != 6 || m.Node[0] != m.Topic[0] {
				t.Errorf("got the row %+v", m)
			}
		}
		if err != nil || strings.Join(got, " ") != topics || list.Total != total || !slices.Equal(list.Missing, missing) {
			t.Fatalf("got %q of %d without %q, %v; want %q of %d", got, list.Total, list.Missing, err, topics, total)
		}
	}
	expect(api.ListDelayedParams{Limit: new(4)}, "c/p b/p a/p c/q", 6)
	expect(api.ListDelayedParams{Filter: new("a/+")}, "a/p a/q", 2)
	expect(api.ListDelayedParams{Filter: new("a/+"), ClientId: new("q")}, "a/q", 1)
	if list, err := NewDelayed(s).ListDelayed(t.Context(), api.ListDelayedParams{}, true); err != nil || string(*list.Items[0].Payload) != "secret" {
		t.Errorf("with payloads: %+v, %v", list, err)
	}

	for _, p := range []api.DeleteDelayedParams{{}, {Filter: new("")}, {Filter: new("a/#/b")}, {Filter: new("#"), ClientId: new("")}} {
		if _, err := NewDelayed(s).DeleteDelayed(t.Context(), p); admin.KindOf(err) != admin.BadParam && admin.KindOf(err) != admin.MissingParam {
			t.Errorf("%+v: got %v", p, err)
		}
	}
	if done, err := NewDelayed(s).DeleteDelayed(t.Context(), api.DeleteDelayedParams{ClientId: new("p")}); err != nil || done.Deleted != 3 {
		t.Errorf("by publisher: %+v, %v", done, err)
	}

	peers := c.Peers
	c.Peers = func() []admin.Node { return []admin.Node{peers()[0], downNode{peers()[1]}} }
	expect(api.ListDelayedParams{}, "c/q a/q", 2, "b@x")
	_, err := NewDelayed(s).DeleteDelayed(t.Context(), api.DeleteDelayedParams{Filter: new("#")})
	if admin.KindOf(err) != admin.NodeDown || !strings.Contains(err.Error(), "node b@x has not confirmed") || !strings.Contains(err.Error(), "other nodes: 2") {
		t.Errorf("with a node down: %v", err)
	}
	c.Peers = peers
	expect(api.ListDelayedParams{}, "b/q", 1)
}
