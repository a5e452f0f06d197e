package settings

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/admintest"
	"github.com/lacewing-mqtt/lacewing/internal/featurelevel"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// TestConfigOfNodes sets keys with nodes that are away, and that refuse.
func TestConfigOfNodes(t *testing.T) {
	const app, key = "emqx", "mqtt.max_topic_levels"
	stored := func(c *admintest.Cluster, scope string) map[string]string { return c.Store.View().Config(scope) }
	c := admintest.New(t, "a@x", "b@x", "c@x")
	s := newService(c)
	b := c.Fail("b@x", &admintest.Faulty{Err: admintest.ErrGone})
	if err := s.SetConfig(t.Context(), admin.V3, "b@x", app, key, "7"); admin.KindOf(err) != admin.NodeDown || len(stored(c, b.ID())) > 0 {
		t.Errorf("a node that is away: %v, stored %v", err, stored(c, b.ID()))
	}
	ctx, absent := admin.WithAbsent(t.Context())
	if err := s.SetConfig(ctx, admin.V3, "", app, key, "7"); err != nil || len(stored(c, raftstore.Cluster)) != 1 || !slices.Equal(absent.Names(), []string{"b@x"}) {
		t.Errorf("all: %v, stored %v, without %q", err, stored(c, raftstore.Cluster), absent.Names())
	}
	b.Err = nil
	if err := s.SetConfig(t.Context(), admin.V3, "b@x", app, key, "8"); err != nil || stored(c, b.ID())[key] != "8" || stored(c, raftstore.Cluster)[key] != "7" {
		t.Errorf("another node: %v, stored %v", err, stored(c, b.ID()))
	}
	if n := b.Calls.Load(); n < 4 {
		t.Errorf("the node was asked %d times: it was not reconfigured", n)
	}
	// Only what puts values into effect is refused.
	b.Node = refuses{b.Node}
	before := fmt.Sprint(stored(c, b.ID()), stored(c, raftstore.Cluster))
	for _, node := range []string{"b@x", ""} {
		if err := s.SetConfig(t.Context(), admin.V3, node, app, key, "9"); admin.KindOf(err) != admin.Conflict {
			t.Errorf("a node that refuses, asked as %q: %v", node, err)
		}
	}
	if after := fmt.Sprint(stored(c, b.ID()), stored(c, raftstore.Cluster)); after != before {
		t.Errorf("refused values are stored: %s, before %s", after, before)
	}
	if err := s.SetConfig(t.Context(), admin.V3, "d@x", app, key, "7"); admin.KindOf(err) != admin.UnknownNode {
		t.Errorf("an unknown node: %v", err)
	}
}

// The nodes of admintest apply no value, like a release that does not know the key.
func TestValueThatAnOlderMemberIgnoresIsRefused(t *testing.T) {
	c := admintest.New(t, "b@x", "c@x")
	s, b := newService(c), c.Fail("b@x", &admintest.Faulty{})
	self := raftstore.Member{ID: c.Store.NodeID(), Name: "c@x", Address: "c:1", Level: featurelevel.Current}
	testkit.Must(t, c.Store.PutMember(t.Context(), self, true))
	set := func(level int) error {
		testkit.Must(t, c.Store.AddMember(t.Context(), raftstore.Member{ID: b.ID(), Name: "b@x", Address: "b:1", Level: level}, ""))
		return s.SetConfig(t.Context(), admin.V3, "", "emqx", "mqtt.max_topic_levels", "7")
	}
	err := set(featurelevel.Min)
	if stored := c.Store.View().Config(raftstore.Cluster); err == nil || !strings.Contains(err.Error(), "upgrade it first") || len(stored) > 0 {
		t.Errorf("got %v and the stored values %v, want a refusal", err, stored)
	}
	testkit.Must(t, set(featurelevel.Current))
}

// A node that applies a change is not reported as left out, even if it was too slow to list its plugins.
func TestChangeIsNotPartialForASlowList(t *testing.T) {
	c := admintest.New(t, "b@x", "c@x")
	s := newService(c)
	b := c.Fail("b@x", &admintest.Faulty{})
	b.Node = slowToList{b.Node}
	ctx, absent := admin.WithAbsent(t.Context())
	if err := s.SetConfig(ctx, admin.V3, "", "emqx", "mqtt.max_topic_levels", "7"); err != nil || len(absent.Names()) > 0 {
		t.Errorf("got %v, without %q", err, absent.Names())
	}
}

type slowToList struct{ admin.Node }

func (n slowToList) Plugins(context.Context) ([]admin.Plugin, error) {
	return nil, admin.NodeDownError(n.Name(), context.DeadlineExceeded)
}

type refuses struct{ admin.Node }

func (refuses) Reconfigure(context.Context) error {
	return admin.Fail(admin.Conflict, "the port is taken")
}

// newService starts the service on every node, and returns the local one.
func newService(c *admintest.Cluster) *Service {
	for _, view := range c.Views {
		New(view, plainHost{})
	}
	return New(c.Cluster, plainHost{})
}

type plainHost struct{ Host }

func (plainHost) Overrides() []config.Override      { return nil }
func (plainHost) Pending() map[string]config.Change { return nil }

func (plainHost) AutoSizes() map[string]int64 { return nil }
