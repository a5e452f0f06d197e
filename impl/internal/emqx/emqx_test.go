package emqx

import (
	"errors"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis"
)

func TestPrometheusTextOfACluster(t *testing.T) {
	node := func(name string, connections int64) admin.Of[diagnosis.Load] {
		gauges := engine.Stats{Connections: engine.Stat{Count: connections}, Retained: engine.Stat{Count: 7}}
		return admin.Of[diagnosis.Load]{Node: name, Value: diagnosis.Load{Gauges: gauges}}
	}
	nodes := []admin.Of[diagnosis.Load]{node("a@host", 2), node("b@host", 3)}
	for labeled, lines := range map[bool][]string{
		false: {"emqx_live_connections_count 5", "emqx_retained_count 7", "emqx_cluster_nodes_stopped 1"},
		true:  {`emqx_live_connections_count{node="a@host"} 2`, `emqx_live_connections_count{node="b@host"} 3`},
	} {
		text := prometheus(nodes, labeled, 2, 1)
		for _, line := range lines {
			if !strings.Contains(text, "\n"+line+"\n") {
				t.Errorf("the line %q is missing from:\n%s", line, text)
			}
		}
	}
}

func TestTextHidesInternalErrors(t *testing.T) {
	if got := Text(errors.New("open /secret/path")); strings.Contains(got, "secret") || !strings.Contains(got, "log") {
		t.Errorf("got %q, want only a reference to the log", got)
	}
}
