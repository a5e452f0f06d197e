package clients

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/admintest"
	"github.com/lacewing-mqtt/lacewing/impl/admin/nodes"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestListsJoinNodes(t *testing.T) {
	c := admintest.New(t, "a@x", "b@x", "c@x")
	s := New(c.Cluster, nil, nil)
	ctx := context.Background()
	var want []string
	for i, node := range []string{"a@x", "b@x", "c@x"} {
		var ids []string
		for n := range []int{5, 0, 4}[i] {
			ids = append(ids, fmt.Sprintf("%s-%d", node[:1], n))
		}
		if len(ids) > 0 {
			c.Connect(t, node, ids...)
		}
		want = append(want, ids...)
	}
	for size := int64(1); size <= 10; size++ {
		var got []string
		for page := int64(1); ; page++ {
			p, err := s.Clients(ctx, "", admin.Window{Page: page, Size: size})
			if err != nil {
				t.Fatal(err)
			}
			if p.Total != len(want) || p.Pages != (len(want)+int(size)-1)/int(size) {
				t.Errorf("size %d: %d rows on %d pages", size, p.Total, p.Pages)
			}
			for _, r := range p.Rows {
				got = append(got, r.ID)
			}
			if len(p.Rows) < int(size) {
				break
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("size %d: got %q, want %q", size, got, want)
		}
	}
	if p, err := s.Clients(ctx, "b@x", admin.Window{Page: 1, Size: 10}); err != nil || p.Total != 0 || p.Pages != 0 {
		t.Errorf("an empty node: %+v, %v", p, err)
	}
	if _, err := s.Clients(ctx, "d@x", admin.Window{Page: 1, Size: 10}); admin.KindOf(err) != admin.UnknownNode {
		t.Errorf("unknown node: %v", err)
	}
	if _, err := s.Clients(ctx, "", admin.Window{Page: 1, Size: 0}); admin.KindOf(err) != admin.BadPage {
		t.Errorf("size 0: %v", err)
	}
	infos, err := nodes.New(c.Cluster, nil, nil).Nodes(ctx)
	if err != nil || len(infos) != 3 || infos[0].Name != "a@x" || infos[2].Clients != 4 {
		t.Errorf("nodes: %+v, %v", infos, err)
	}
}

func TestActionsFindTheOwner(t *testing.T) {
	c := admintest.New(t, "a@x", "b@x")
	s := New(c.Cluster, nil, nil)
	ctx := context.Background()
	c.Connect(t, "a@x", "there")
	if rows, err := s.Client(ctx, "", "there"); err != nil || len(rows) != 1 || rows[0].Node != "a@x" {
		t.Errorf("lookup: %v, %v", rows, err)
	}
	if err := s.Subscribe(ctx, SubscribeRequest{ClientID: "there", Topics: []string{"bad#", "t/+"}, QoS: 1}); err != nil {
		t.Errorf("subscribe: %v", err)
	}
	if rows, err := s.SubscriptionsOf(ctx, "", "there"); err != nil || len(rows) != 1 || rows[0].Topic != "t/+" || rows[0].QoS != 1 {
		t.Errorf("subscriptions: %v, %v", rows, err)
	}
	if rows, err := s.RoutesOf(ctx, "t/+"); err != nil || len(rows) != 1 || rows[0].Node != "a@x" {
		t.Errorf("routes: %v, %v", rows, err)
	}
	if err := s.Unsubscribe(ctx, UnsubscribeRequest{ClientID: "there", Topics: []string{"t/+"}}); err != nil {
		t.Errorf("unsubscribe: %v", err)
	}
	if err := s.CleanACL(ctx, "there", "t"); err != nil {
		t.Errorf("clean: %v", err)
	}
	if err := s.Kick(ctx, "there"); err != nil {
		t.Errorf("kick: %v", err)
	}
	for what, err := range map[string]error{
		"kick":  s.Kick(ctx, "nobody"),
		"clean": s.CleanACL(ctx, "nobody", "t"),
	} {
		if admin.KindOf(err) != admin.ClientOffline {
			t.Errorf("%s of nobody: %v", what, err)
		}
	}
	if err := s.Subscribe(ctx, SubscribeRequest{ClientID: "nobody", Topics: []string{"t"}}); admin.KindOf(err) != admin.ObjectNotFound {
		t.Errorf("subscribe nobody: %v", err)
	}
	for _, topics := range [][]string{nil, {""}, {"a#"}, {"$share/g"}, {strings.Repeat("x", maxTopic+1)}} {
		if err := s.Subscribe(ctx, SubscribeRequest{ClientID: "nobody", Topics: topics}); admin.KindOf(err) != admin.BadTopic {
			t.Errorf("subscribe %.20q: %v", topics, err)
		}
		if err := NewPublisher(s.cluster).SendToEach(ctx, lacewing.NewMessage{}, topics...); len(topics) > 0 && topics[0] != "$share/g" && admin.KindOf(err) != admin.BadTopic {
			t.Errorf("publish %.20q: %v", topics, err)
		}
	}
}

func ids(rows []admin.Client) (out []string) {
	for _, r := range rows {
		out = append(out, r.ID)
	}
	return out
}

func TestListsLeaveNodesOut(t *testing.T) {
	for _, tc := range []struct {
		name  string
		fault func() *admintest.Faulty
	}{
		{"away", func() *admintest.Faulty { return &admintest.Faulty{Err: admintest.ErrGone} }},
		{"broken", func() *admintest.Faulty {
			return &admintest.Faulty{Err: errors.New("answer of node b@x: it is no JSON")}
		}},
		{"away when asked for rows", func() *admintest.Faulty { return &admintest.Faulty{Err: admintest.ErrGone, Rows: true} }},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := admintest.New(t, "a@x", "b@x", "c@x")
			s := New(c.Cluster, nil, nil)
			for _, node := range []string{"a@x", "b@x", "c@x"} {
				c.Connect(t, node, node[:1]+"-1", node[:1]+"-2")
			}
			c.Fail("b@x", tc.fault())
			want := []string{"a-1", "a-2", "c-1", "c-2"}
			for size := int64(1); size <= 5; size++ {
				var got []string
				for page := int64(1); page <= 4; page++ {
					ctx, absent := admin.WithAbsent(t.Context())
					p, err := s.Clients(ctx, "", admin.Window{Page: page, Size: size})
					if err != nil {
						t.Fatalf("page %d of %d: %v", page, size, err)
					}
					got = append(got, ids(p.Rows)...)
					if names := absent.Names(); !slices.Equal(names, []string{"b@x"}) && !tc.fault().Rows || p.Total != 4 && !tc.fault().Rows {
						t.Errorf("page %d of %d: %d rows without %q", page, size, p.Total, names)
					}
				}
				if !tc.fault().Rows && !slices.Equal(got, want) {
					t.Errorf("pages of %d: got %q, want %q", size, got, want)
				}
			}
			// A page on the border: the node goes away between length and rows.
			ctx, absent := admin.WithAbsent(t.Context())
			p, err := s.Clients(ctx, "", admin.Window{Page: 1, Size: 3})
			if err != nil || !slices.Equal(ids(p.Rows), want[:3]) || p.Total != 4 || p.Pages != 2 || !slices.Equal(absent.Names(), []string{"b@x"}) {
				t.Errorf("got %q of %d, %v, without %q", ids(p.Rows), p.Total, err, absent.Names())
			}
			if tc.fault().Rows {
				return
			}
			ctx, absent = admin.WithAbsent(t.Context())
			rows, err := s.Client(ctx, "", c.NodeName()[:1]+"-1")
			if err != nil || len(rows) != 1 || len(absent.Names()) > 0 {
				t.Errorf("lookup of a local client: %v, %v, without %q", rows, err, absent.Names())
			}
			rows, err = s.Client(ctx, "", "a-1")
			if err != nil || len(rows) != 1 || !slices.Equal(absent.Names(), []string{"b@x"}) {
				t.Errorf("lookup: %v, %v, without %q", rows, err, absent.Names())
			}
			ctx, absent = admin.WithAbsent(t.Context())
			metrics, err := nodes.New(c.Cluster, nil, nil).AllMetrics(ctx)
			if err != nil || len(metrics) != 2 || metrics[0].Node != "a@x" || metrics[1].Node != "c@x" || !slices.Equal(absent.Names(), []string{"b@x"}) {
				t.Errorf("metrics: %d, %v, without %q", len(metrics), err, absent.Names())
			}
			infos, err := nodes.New(c.Cluster, nil, nil).Nodes(t.Context())
			if err != nil || len(infos) != 3 || infos[1].Name != "b@x" || infos[1].Running || !infos[2].Running {
				t.Errorf("nodes: %+v, %v", infos, err)
			}
			for what, err := range map[string]error{
				"clients": second(s.Clients(t.Context(), "b@x", admin.Window{Page: 1, Size: 10})),
				"client":  second(s.Client(t.Context(), "b@x", "b-1")),
				"metrics": second(nodes.New(c.Cluster, nil, nil).Metrics(t.Context(), "b@x")),
				"node":    second(nodes.New(c.Cluster, nil, nil).Node(t.Context(), "b@x")),
			} {
				if err == nil || tc.name == "away" && admin.KindOf(err) != admin.NodeDown {
					t.Errorf("%s of the node alone: %v", what, err)
				}
			}
		})
	}
}

func second[T any](_ T, err error) error { return err }

// TestListsDoNotWait has a node that Hangs: lists are there after a second, and a
// caller that goes away is not told about nodes.
func TestListsDoNotWait(t *testing.T) {
	c := admintest.New(t, "a@x", "b@x", "c@x")
	s := New(c.Cluster, nil, nil)
	c.Connect(t, "a@x", "a-1")
	c.Connect(t, "c@x", "c-1")
	testkit.Bubble(t, func(t *testing.T) {
		c.Fail("b@x", &admintest.Faulty{Hangs: true})
		start := time.Now()
		ctx, absent := admin.WithAbsent(context.Background())
		p, err := s.Clients(ctx, "", admin.Window{Page: 1, Size: 10})
		if d := time.Since(start); err != nil || len(p.Rows) != 2 || !slices.Equal(absent.Names(), []string{"b@x"}) || d != admin.BroadcastTimeout {
			t.Errorf("after %v: %d rows, %v, without %q", d, len(p.Rows), err, absent.Names())
		}
		start = time.Now()
		if _, err := nodes.New(c.Cluster, nil, nil).Metrics(context.Background(), "b@x"); admin.KindOf(err) != admin.NodeDown || time.Since(start) != admin.NodeTimeout {
			t.Errorf("after %v: %v", time.Since(start), err)
		}
		ctx, absent = admin.WithAbsent(context.Background())
		ctx, cancel := context.WithTimeout(ctx, time.Millisecond)
		defer cancel()
		if _, err := s.Clients(ctx, "", admin.Window{Page: 1, Size: 10}); !errors.Is(err, context.DeadlineExceeded) || len(absent.Names()) > 0 {
			t.Errorf("a caller that has gone: %v, without %q", err, absent.Names())
		}
		// A change that may have been made is no success and no "not there".
		start = time.Now()
		if err := s.Kick(context.Background(), "b-1"); admin.CodeOf(err) != admin.Unavailable || time.Since(start) != admin.NodeTimeout {
			t.Errorf("kick: %v after %v", err, time.Since(start))
		}
		start = time.Now()
		if err := s.Kick(context.Background(), "a-1"); err != nil || time.Since(start) > admin.BroadcastTimeout {
			t.Errorf("kick elsewhere: %v after %v", err, time.Since(start))
		}
	})
}

func TestActionsWithoutANode(t *testing.T) {
	c := admintest.New(t, "a@x", "b@x", "c@x")
	s := New(c.Cluster, nil, nil)
	c.Connect(t, "a@x", "a-1")
	c.Fail("b@x", &admintest.Faulty{Err: admintest.ErrGone})
	ctx, absent := admin.WithAbsent(t.Context())
	if err := s.Kick(ctx, "nobody"); admin.KindOf(err) != admin.ClientOffline || !slices.Equal(absent.Names(), []string{"b@x"}) {
		t.Errorf("kick of nobody: %v, without %q", err, absent.Names())
	}
	ctx, absent = admin.WithAbsent(t.Context())
	if err := s.Kick(ctx, "a-1"); err != nil || len(absent.Names()) > 0 {
		t.Errorf("kick: %v, without %q", err, absent.Names())
	}
}
