package lacewing_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/inproc"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/clients"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis"
	"github.com/lacewing-mqtt/lacewing/impl/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/services"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// node is one of a cluster without a network, and with a clock of its own.
type node struct {
	e     *engine.Engine
	l     *engine.Listener
	local *admin.Local
	http  http.Handler
}

// cluster starts nodes that watch themselves until the test ends.
func cluster(t *testing.T, names ...string) map[string]*node {
	t.Helper()
	table, err := config.NewTable(config.Core())
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Load(table, config.LoadOptions{})
	if err != nil {
		t.Fatal(err)
	}
	get, log := func() *config.Config { return cfg }, slog.New(slog.DiscardHandler)
	nodes := map[string]*node{}
	for _, name := range names {
		n := &node{}
		if n.e, err = engine.New(engine.Options{ID: name}); err != nil {
			t.Fatal(err)
		}
		if n.l, err = n.e.AddListener(engine.ListenerOptions{Name: "test", Protocol: "mqtt:tcp"}); err != nil {
			t.Fatal(err)
		}
		n.local = admin.NewLocal(admin.LocalOptions{Name: name, ID: name, Engine: n.e, Config: get})
		c := admin.NewCluster(n.local, func() (others []admin.Node) {
			for _, other := range names {
				if other != name {
					others = append(others, nodes[other].local)
				}
			}
			return others
		}, nil, log)
		m := diagnosis.New(diagnosis.Options{Node: name, Engine: n.e, Config: get, Logger: log}, c)
		n.http = lacewing.New(&services.Set{Cluster: c, Monitor: m, Publisher: clients.NewPublisher(c), Clients: clients.New(c, m, nil)})
		nodes[name] = n
		go m.Run(t.Context())
	}
	return nodes
}

// connect has a client subscribe, if it names a filter.
func (n *node) connect(t *testing.T, id, filter string) *inproc.Client {
	t.Helper()
	c, err := inproc.Dial(n.l, engine.ConnInfo{Peer: netip.MustParseAddrPort("192.0.2.7:1234")}, nil)
	if err == nil {
		err = c.Send(&packet.Connect{Version: packet.V5, ClientID: id, SessionExpiry: 3600})
	}
	if err == nil && filter != "" {
		err = n.e.Subscribe(id, engine.Subscription{Filter: filter, QoS: 1})
	}
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func publish(t *testing.T, c *inproc.Client, topic string, n int) {
	t.Helper()
	for i := range n {
		if err := c.Send(&packet.Publish{Topic: []byte(topic), QoS: 1, PacketID: uint16(i + 1), Payload: []byte("12345")}); err != nil {
			t.Fatal(err)
		}
		for c.Next() != nil {
		}
	}
}

func get[T any](t *testing.T, n *node, path string) (answer T) {
	t.Helper()
	w := httptest.NewRecorder()
	n.http.ServeHTTP(w, httptest.NewRequestWithContext(context.Background(), http.MethodGet, lacewing.Path+path, nil))
	if err := json.Unmarshal(w.Body.Bytes(), &answer); err != nil || w.Code != http.StatusOK {
		t.Fatalf("%s: %d %s, %v", path, w.Code, w.Body, err)
	}
	return answer
}

// TestOneAnswerOfAllNodes: what three nodes have of the same thing is one row, whichever is asked.
func TestOneAnswerOfAllNodes(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		nodes := cluster(t, "a", "b", "c")
		from := map[string]*inproc.Client{}
		for name, n := range nodes {
			from[name] = n.connect(t, "from-"+name, "")
			n.connect(t, "worker-"+name, "$share/g/jobs/#").Close()
			n.connect(t, "reads-"+name, "tree/"+name)
		}
		time.Sleep(12 * time.Second) // they look after one, and every ten
		for i, name := range []string{"a", "b", "c"} {
			publish(t, from[name], "jobs/1", 100*(i+1))
			publish(t, from[name], "only/"+name, 10)
		}
		nodes["b"].e.Alarms().Raise(engine.Alarm{ID: "node_down.d", Severity: "error"})
		nodes["c"].e.Alarms().Raise(engine.Alarm{ID: "node_down.d", Severity: "error"})
		for name, n := range nodes {
			n.e.Alarms().Raise(engine.Alarm{ID: "plugin_away.auth_mysql.server", Severity: "error", Title: "the server is away"})
			n.e.Alarms().Raise(engine.Alarm{ID: "cluster_refused", Severity: "warning", Title: "of " + name})
		}
		time.Sleep(10 * time.Second)
		for name, n := range nodes {
			groups := get[api.Groups](t, n, "/groups")
			if len(groups.Items) != 1 || groups.Total != 1 {
				t.Fatalf("%s has the groups %+v", name, groups)
			}
			if g := groups.Items[0]; g.Group != "g" || g.Filter != "jobs/#" || g.Members != 3 || g.Online != 0 || g.Queue != 600 || *g.QueueRate < 50 || *g.Age < 9 {
				t.Errorf("%s: the group is %+v", name, g)
			}

			top := get[api.Clients](t, n, "/top/clients?limit=2")
			if len(top.Items) != 2 || top.Total != 3 || top.Items[0].ClientId != "worker-c" || top.Items[0].Queue != 300 || top.Items[1].ClientId != "worker-b" {
				t.Errorf("%s: the longest queues are of %+v", name, top)
			}
			if top := get[api.Clients](t, n, "/top/clients?by=in&node=a"); len(top.Items) != 1 || top.Items[0].ClientId != "from-a" || top.Items[0].In < 10 {
				t.Errorf("%s: most is published on a by %+v", name, top)
			}

			busy := get[api.BusyTopics](t, n, "/top/topics?limit=1").Items
			if len(busy) != 1 || busy[0].Topic != "jobs/1" || busy[0].Messages < 50 || busy[0].Bytes < 250 || *busy[0].Publisher != "from-c" || *busy[0].Share < 0.45 {
				t.Errorf("%s: the busiest topic is %+v", name, busy)
			}

			var levels []string
			for path := "/topics?under=tree&limit=2"; ; {
				page := get[api.TopicLevels](t, n, path)
				for _, x := range page.Items {
					levels = append(levels, fmt.Sprint(x.Topic, *x.Subscribers))
				}
				if page.Next == nil {
					break
				}
				path = "/topics?under=tree&limit=2&cursor=" + *page.Next
			}
			if got := strings.Join(levels, " "); got != "tree/a1 tree/b1 tree/c1" {
				t.Errorf("%s: below tree are %s", name, got)
			}

			all := get[api.Troubles](t, n, "/troubles")
			var kinds []string
			for _, x := range all.Items {
				where := "all"
				if x.Node != nil {
					where = *x.Node
				}
				kinds = append(kinds, string(x.Kind)+" "+where)
			}
			if got := strings.Join(kinds, ", "); got != "node_away d, plugin_unhealthy all, alarm a, alarm b, alarm c" || all.Clients != 6 {
				t.Errorf("%s: of %d clients, troubles %s", name, all.Clients, got)
			}
		}
	})
}
