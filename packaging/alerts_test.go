package packaging

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

var (
	// metricSelector matches a broker metric in an expression, with its label matchers.
	metricSelector = regexp.MustCompile(`\b((?:lacewing|emqx)_\w+)(?:\{([^}]*)\})?`)
	labelMatcher   = regexp.MustCompile(`(\w+)([=!~]+)"(.*)"`)
	counterUse     = regexp.MustCompile(`\b(?:rate|increase)\((\w+)`)
)

// metricsWithEverySeries returns /metrics of a node that has a TLS listener, a bridge and the alarms that the rules name.
func metricsWithEverySeries(t *testing.T) string {
	t.Helper()
	n := nodetest.Run(t, node.Options{Settings: map[string]string{
		"listener.ssl.external": "127.0.0.1:0",
		"bridge.cloud.address":  "http://cloud.example", // invalid, so nothing is dialed
	}})
	var body []byte
	testkit.Retry(t, func() error {
		for _, id := range []string{"node_down.other", "sessions_lost", "memory_limit", "backup_failed", "replication_no_quorum", "store_pages"} {
			n.Engine().Alarms().Raise(engine.Alarm{ID: id, Severity: "critical", Title: id})
		}
		n.Engine().Alarms().Raise(engine.Alarm{ID: "clock_unset", Severity: "warning"})
		resp, err := http.Get("http://" + n.Addr("http management") + "/metrics")
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if body, err = io.ReadAll(resp.Body); err != nil {
			return err
		}
		if !strings.Contains(string(body), "\nlacewing_connector_") {
			return fmt.Errorf("GET /metrics: %s, and the bridge is not listed", resp.Status)
		}
		return nil
	})
	return string(body)
}

// matchesLabel reports whether a line of /metrics satisfies a label matcher.
func matchesLabel(line, matcher string) bool {
	parts := labelMatcher.FindStringSubmatch(matcher)
	return regexp.MustCompile(parts[1]+`="(`+parts[3]+`)"`).MatchString(line) != strings.HasPrefix(parts[2], "!")
}

// unservedSeries returns the selectors in expr that match no series, and the counters in it that are really gauges.
func unservedSeries(metrics, expr string) (problems []string) {
	lines := strings.Split(metrics, "\n")
	for _, m := range metricSelector.FindAllStringSubmatch(expr, -1) {
		matchers := strings.FieldsFunc(m[2], func(r rune) bool { return r == ',' || r == ' ' })
		if !slices.ContainsFunc(lines, func(line string) bool {
			return (strings.HasPrefix(line, m[1]+" ") || strings.HasPrefix(line, m[1]+"{")) &&
				!slices.ContainsFunc(matchers, func(matcher string) bool { return !matchesLabel(line, matcher) })
		}) {
			problems = append(problems, m[0]+" matches no series")
		}
	}
	for _, m := range counterUse.FindAllStringSubmatch(expr, -1) {
		if !slices.Contains(lines, "# TYPE "+m[1]+" counter") {
			problems = append(problems, m[1]+" is not a counter")
		}
	}
	return problems
}

func TestAlertRulesUseServedMetrics(t *testing.T) {
	text, err := os.ReadFile("grafana/alerts.yaml")
	testkit.Must(t, err)
	var file struct {
		Groups []struct {
			Rules []struct {
				Alert, Expr         string
				Labels, Annotations map[string]string
			}
		}
	}
	testkit.Must(t, yaml.Unmarshal(text, &file))
	if len(file.Groups) == 0 {
		t.Fatal("the file has no rules")
	}
	metrics := metricsWithEverySeries(t)
	for _, group := range file.Groups {
		for _, r := range group.Rules {
			if !metricSelector.MatchString(r.Expr) || r.Labels["severity"] == "" || r.Annotations["summary"] == "" || r.Annotations["description"] == "" {
				t.Errorf("%s lacks a broker metric, a severity, a summary or a description", r.Alert)
			}
			for _, problem := range unservedSeries(metrics, r.Expr) {
				t.Errorf("%s: %s", r.Alert, problem)
			}
		}
	}
	for _, expr := range []string{"lacewing_store", `lacewing_alerts{kind="nothing"}`, "rate(lacewing_store_bytes[1m])"} {
		if unservedSeries(metrics, expr) == nil {
			t.Errorf("%s: got no problem, want one", expr)
		}
	}
}
