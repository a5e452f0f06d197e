//go:build integration

package packaging

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

var (
	sampleLine = regexp.MustCompile(`(?m)^(\w+)(\{.*\})? `)
	labelName  = regexp.MustCompile(`(\w+)="`)
	legendName = regexp.MustCompile(`\{\{(\w+)\}\}`)
	noName     = regexp.MustCompile(`"[^"]*"|\[[^]]*\]`) // texts and ranges
	queryName  = regexp.MustCompile(`[a-zA-Z_]\w*`)
	rated      = regexp.MustCompile(`rate\((\w+)`)
)

// queryWords are those of the query language, and the labels that Prometheus adds.
var queryWords = strings.Fields("by clamp_min count histogram_quantile label_values max rate sum job instance")

// scrape starts a node with one of each object that has metrics, and returns its /metrics.
func scrape(t *testing.T) string {
	t.Helper()
	cmd := exec.Command(testkit.Lacewing(t), "start", "--data-dir", t.TempDir())
	cmd.Args = append(cmd.Args, testkit.SetFlags(testkit.NodeSettings(map[string]string{
		"bridge.idle.start_type": "manual", "rule.idle.sql": "SELECT 1 FROM 'idle'", "stream.idle.filters": "idle",
		"schema_registry.schemas.any.type": "json", "schema_registry.schemas.any.source": "{}", "schema_validation.idle.topics": "idle", "schema_validation.idle.schema": "any",
	}))...)
	node := testkit.Start(t, cmd)
	api := awaitAPI(t, node)
	console, err := node.Address("http dashboard") // the management listener accepts only API keys
	testkit.Must(t, err)
	testkit.Retry(t, func() error {
		resp, err := http.Post("http://admin:public@"+console+"/api/lacewing/v1/tenants", "application/json", strings.NewReader(`{"name": "idle"}`))
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusCreated {
			return fmt.Errorf("create a tenant: %s", resp.Status)
		}
		return nil
	})
	var body []byte
	for _, path := range []string{"/readyz", "/metrics"} {
		testkit.Retry(t, func() error {
			resp, err := http.Get(api + path)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			if resp.StatusCode != http.StatusOK {
				return fmt.Errorf("GET %s: %s", path, resp.Status)
			}
			body, err = io.ReadAll(resp.Body)
			if err == nil && path == "/metrics" && !strings.Contains(string(body), "lacewing_replication_copies{") {
				return errors.New("the node does not host its home yet")
			}
			if err == nil && path == "/metrics" && !strings.Contains(string(body), "lacewing_stream_bytes{") {
				return errors.New("the stream does not exist yet")
			}
			return err
		})
	}
	return string(body)
}

// faults names the metrics and labels of a query that are not exported, and the gauges that it takes for counters.
func faults(metrics, query string) (list []string) {
	names, known := queryName.FindAllString(noName.ReplaceAllString(query, ""), -1), slices.Clone(queryWords)
	for _, sample := range sampleLine.FindAllStringSubmatch(metrics, -1) {
		if slices.Contains(names, sample[1]) {
			known = append(known, sample[1])
			for _, label := range labelName.FindAllStringSubmatch(sample[2], -1) {
				known = append(known, label[1])
			}
		}
	}
	for _, name := range names {
		if !slices.Contains(known, name) {
			list = append(list, name+" is not exported")
		}
	}
	for _, m := range rated.FindAllStringSubmatch(query, -1) {
		if strings.Contains(metrics, "# TYPE "+m[1]+" gauge\n") {
			list = append(list, m[1]+" is a gauge")
		}
	}
	return list
}

// queries are those of a board's variables and panels, the latter followed by the labels of their legends.
func queries(t *testing.T, file string) (list []string) {
	t.Helper()
	var board struct {
		Templating struct {
			List []struct{ Type, Query string }
		}
		Panels []struct {
			Title, Type string
			Targets     []struct{ Expr, LegendFormat string }
		}
	}
	if err := json.Unmarshal(read(t, file), &board); err != nil {
		t.Fatal(err)
	}
	for _, v := range board.Templating.List {
		if v.Type == "query" {
			list = append(list, v.Query)
		}
	}
	for _, p := range board.Panels {
		if p.Type != "row" && len(p.Targets) == 0 {
			t.Errorf("%s: %s has no query", file, p.Title)
		}
		for _, q := range p.Targets {
			list = append(list, q.Expr+strings.Join(legendName.FindAllString(q.LegendFormat, -1), ""))
		}
	}
	return list
}

func TestBoards(t *testing.T) {
	metrics := scrape(t)
	list := append(queries(t, "grafana/lacewing.json"), queries(t, "grafana/emq.json")...)
	type rules struct {
		Groups []struct{ Rules []struct{ Expr string } }
	}
	for _, g := range parse[rules](t, read(t, "grafana/emq-rules.yaml")).Groups {
		for _, r := range g.Rules {
			list = append(list, r.Expr)
		}
	}
	for _, query := range list {
		if got := faults(metrics, query); got != nil {
			t.Errorf("%s: %s", query, strings.Join(got, ", "))
		}
	}
	for _, query := range []string{"sum(emqx_nothing)", "sum by (reason) (emqx_bytes_sent)", "rate(emqx_connections_count[1m])"} {
		if faults(metrics, query) == nil {
			t.Errorf("%s: no fault is found", query)
		}
	}
}
