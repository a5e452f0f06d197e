//go:build integration

package packaging

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// prometheus is a server that scrapes nodes and evaluates the shipped rules.
type prometheus struct {
	t       *testing.T
	address string
}

func startPrometheus(t *testing.T, nodes []*testkit.Node) prometheus {
	rules, err := filepath.Abs("grafana/alerts.yaml")
	testkit.Must(t, err)
	var targets []string
	for _, n := range nodes {
		targets = append(targets, strconv.Quote(n.HTTP))
	}
	dir, address := t.TempDir(), testkit.Address(t)
	file := testkit.WriteFile(t, filepath.Join(dir, "prometheus.yml"), fmt.Appendf(nil,
		"global: {scrape_interval: 1s, evaluation_interval: 1s}\nrule_files: [%q]\nscrape_configs: [{job_name: mqtt, static_configs: [{targets: [%s]}]}]\n",
		rules, strings.Join(targets, ", ")))
	testkit.Serve(t, exec.Command(testkit.Program(t, "prometheus"), "--config.file", file, "--storage.tsdb.path", dir, "--web.listen-address", address), testkit.Listening("tcp", address))
	return prometheus{t, address}
}

// query returns the labels of each series in the result.
func (p prometheus) query(expr string) ([]struct{ Metric map[string]string }, error) {
	request, err := testkit.NewRequest("GET", "http://"+p.address+"/api/v1/query?query="+url.QueryEscape(expr), nil)
	testkit.Must(p.t, err)
	var body struct {
		Data struct {
			Result []struct{ Metric map[string]string }
		}
	}
	response, err := testkit.Do(http.DefaultClient, request)
	if err == nil {
		err = response.Decode(&body)
	}
	return body.Data.Result, err
}

// wantAlerts waits until the rules have seen the condition, and exactly these alerts are pending or firing.
func (p prometheus) wantAlerts(condition string, want ...string) {
	p.t.Helper()
	testkit.Retry(p.t, func() error {
		if series, err := p.query("count_over_time((" + condition + ")[4s:1s]) >= 4"); len(series) == 0 {
			return fmt.Errorf("%s is not true (error: %v)", condition, err)
		}
		alerts, err := p.query("ALERTS")
		var got []string
		for _, a := range alerts {
			if a.Metric["alertname"] != "LacewingStoreNearlyFull" && a.Metric["name"] != "link_slow" { // they depend on the machine's disk and load
				got = append(got, a.Metric["alertname"])
			}
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			return fmt.Errorf("got the alerts %v, want %v", alerts, want)
		}
		return err
	})
}

// checkDashboards runs every query, and checks that none shows dropped messages.
func (p prometheus) checkDashboards() {
	variables := strings.NewReplacer("$job", ".*", "$instance", ".*", "$__rate_interval", "5m", `\"`, `"`)
	for _, file := range []string{"grafana/lacewing.json", "grafana/emq.json"} {
		text, err := os.ReadFile(file)
		testkit.Must(p.t, err)
		for _, match := range regexp.MustCompile(`"expr": "((?:\\.|[^"])*)"`).FindAllStringSubmatch(string(text), -1) {
			series, err := p.query("(" + variables.Replace(match[1]) + ") > 0")
			if err != nil || strings.Contains(match[1], "_dropped") && len(series) > 0 {
				p.t.Errorf("%s: %s: got %v, %v", file, match[1], series, err)
			}
		}
	}
}

func TestEachFailureHasOneAlert(t *testing.T) {
	t.Parallel()
	nodes := testkit.NewNodes(t, "alerts", 3, map[string]string{"cluster.heartbeat": "2s"})
	for _, n := range nodes {
		n.Start(t)
	}
	p := startPrometheus(t, nodes)
	call := func(method, path string, body map[string]any) {
		t.Helper()
		testkit.Retry(t, func() error { return nodes[0].Request(method, "/api/lacewing/v1"+path, body, nil) })
	}
	p.wantAlerts("count(lacewing_replication_wanted_copies == 3) == 3")
	call("POST", "/publish", map[string]any{"topic": "nobody/subscribes", "qos": 1})
	p.wantAlerts("rate(emqx_messages_dropped[5m]) > 0")
	p.checkDashboards()

	const sinkDown, nodeDown = "LacewingConnectorDown", "LacewingNodeDown"
	call("PUT", "/sinks/db", map[string]any{"type": "influxdb", "settings": map[string]string{"url": "http://" + testkit.Address(t) + "/write?db=d", "line": "m n=${n}"}})
	p.wantAlerts(`sum(lacewing_alerts{kind="plugin_unhealthy"}) == 3`, sinkDown, sinkDown, sinkDown)
	testkit.Run(t, nodes[0].Ctl("sinks", "delete", "db"))

	nodes[2].Kill()
	p.wantAlerts(`count(lacewing_alarms{name="under_replicated"}) == 2`, nodeDown)
	nodes[1].Kill()
	p.wantAlerts(`lacewing_store_refusing == 1 and on (instance) lacewing_alarm_alerts{name="replication_no_quorum"}`, "LacewingNoLeader", nodeDown, nodeDown)
}
