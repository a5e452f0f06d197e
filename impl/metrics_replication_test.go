package impl

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
)

type replicationCollector struct{ view *nodeapi.Replication }

func (replicationCollector) Describe(chan<- *prometheus.Desc) {}

func (c replicationCollector) Collect(ch chan<- prometheus.Metric) {
	exportReplication(ch, "a", c.view)
}

// The view is one during a recovery: node a hosts two homes of its own name, and node c has two copies of one of them.
func TestReplicationMetrics(t *testing.T) {
	copyOn := func(node string, role nodeapi.HomeCopyRole, up bool, lag int64) nodeapi.HomeCopy {
		return nodeapi.HomeCopy{Node: node, Role: role, Up: up, Lag: &lag}
	}
	leader := copyOn("a", nodeapi.CopyLeader, true, 0)
	registry := prometheus.NewRegistry()
	registry.MustRegister(replicationCollector{&nodeapi.Replication{Copies: 3, Adoptions: 2, Retirements: 1, Homes: []nodeapi.Home{
		{Id: "new", Owner: "a", Host: "a", State: nodeapi.HomeServing, UnderReplicated: true, Copies: []nodeapi.HomeCopy{
			leader, copyOn("b", nodeapi.CopyVoter, true, 1), copyOn("c", nodeapi.CopyVoter, false, 40), copyOn("c", nodeapi.CopyLearner, true, 9),
		}},
		{Id: "old", Owner: "a", Host: "a", State: nodeapi.HomeAdopted, Copies: []nodeapi.HomeCopy{leader}},
		{Id: "remote", Owner: "b", Host: "b", State: nodeapi.HomeServing},
	}}})
	w := httptest.NewRecorder()
	promhttp.HandlerFor(registry, promhttp.HandlerOpts{}).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	got := w.Body.String()
	for _, want := range []string{
		`wanted_copies 3`, `safe_to_stop 0`, `under_replicated_homes 1`, `adoptions_total 2`, `retirements_total 1`,
		`homes{state="serving"} 2`, `homes{state="adopted"} 1`, `homes{state="down"} 0`,
		`copies{home="new",owner="a"} 2`, `copies{home="old",owner="a"} 1`,
		`lag_entries{copy="b",home="new",owner="a"} 1`, `lag_entries{copy="c",home="new",owner="a"} 40`,
	} {
		if !strings.Contains(got, "\nlacewing_replication_"+want+"\n") {
			t.Errorf("%s is missing from:\n%s", want, got)
		}
	}
	if strings.Contains(got, "remote") {
		t.Errorf("a home that another node hosts has series:\n%s", got)
	}
}
