//go:build integration

package packaging

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// healthy has the series of a node without problems, in promtool's notation with one sample per minute. The tests' clock
// starts at 0.
var healthy = map[string]string{
	`up`:                       "1+0x30",
	`lacewing_raft_has_leader`: "1+0x30",
	`lacewing_alerts{kind="alarm",severity="critical"}`:               "0+0x30",
	`lacewing_alerts{kind="queue_full",severity="warning"}`:           "0+0x30",
	`lacewing_alerts{kind="slow_consumer",severity="warning"}`:        "0+0x30",
	`lacewing_alerts{kind="disk_full",severity="warning"}`:            "0+0x30",
	`lacewing_messages_lost_total`:                                    "5+0x30",
	`lacewing_replication_under_replicated_homes`:                     "0+0x30",
	`lacewing_replication_homes{state="down"}`:                        "0+0x30",
	`lacewing_replication_homes{state="adopting"}`:                    "0+0x30",
	`lacewing_replication_wanted_copies`:                              "3+0x30",
	`lacewing_store_refusing`:                                         "0+0x30",
	`lacewing_store_bytes`:                                            "900+0x30",
	`lacewing_store_max_bytes`:                                        "0+0x30",
	`lacewing_connector_dropped_total{kind="bridge",name="b"}`:        "5+0x30",
	`lacewing_certificate_expiry_timestamp_seconds{listener="l"}`:     "2000000+0x30",
	`lacewing_certificate_lifetime_seconds{listener="l"}`:             "7776000+0x30",
	`lacewing_certificate_expiry_timestamp_seconds{listener="daily"}`: "50000+60x1700",
	`lacewing_certificate_lifetime_seconds{listener="daily"}`:         "86400+0x1700",
	`lacewing_log_dropped_total`:                                      "5+0x30",
	`lacewing_backup_last_success_timestamp_seconds`:                  "0+0x30",
	`emqx_messages_no_subscribers`:                                    "5+0x30",
	`emqx_output_dropped`:                                             "5+0x30",
	`emqx_messages_dropped`:                                           "5+0x30",
	`lacewing_connector_running{kind="sink",name="db"}`:               "1+0x30",
	`lacewing_connector_queue{kind="sink",name="db"}`:                 "9+0x30",
}

// alertCases replace one series of healthy, or several that are separated by spaces, and name the only alert that fires at the end, or "" for none.
var alertCases = []struct{ alert, series, values string }{
	{"", `up`, "1+0x30"},
	{"", `up`, "1+0x28 0 0"},
	{"LacewingNodeDown", `up`, "1+0x20 0+0x9"},
	{"LacewingPeerDown", `lacewing_alarms{name="node_down",severity="critical"}`, "1+0x30"},
	{"LacewingNoLeader", `lacewing_raft_has_leader`, "1+0x20 0+0x9"},
	{"LacewingSessionsLost", `lacewing_messages_lost_total`, "0+0x25 7+0x4"},
	{"LacewingSessionsLost", `lacewing_alarms{name="sessions_lost",severity="critical"}`, "1+0x30"},
	{"", `lacewing_replication_under_replicated_homes`, "0+0x27 1+0x2"},
	{"LacewingUnderReplicated", `lacewing_replication_under_replicated_homes`, "1+0x30"},
	{"LacewingHomeUnavailable", `lacewing_replication_homes{state="adopting"}`, "1+0x30"},
	{"LacewingQueuesOverflowing", `lacewing_alerts{kind="queue_full",severity="warning"}`, "1+0x30"},
	{"LacewingSlowConsumers", `emqx_output_dropped`, "0+10x30"},
	{"LacewingMessagesDropped", `emqx_messages_dropped`, "0+10x30"},
	{"LacewingConnectorDown", `lacewing_connector_running{kind="sink",name="db"}`, "1+0x20 0+0x9"},
	{"LacewingConnectorDropping", `lacewing_connector_dropped_total{kind="bridge",name="b"}`, "0+1x30"},
	{"", `emqx_messages_dropped emqx_messages_no_subscribers`, "0+10x30"},
	{"LacewingAPIOverloaded", `lacewing_http_requests_rejected_total`, "0+10x30"},
	{"LacewingStoreRejecting", `lacewing_store_refusing lacewing_alerts{kind="disk_full",severity="critical"}`, "1+0x30"},
	{"LacewingStoreRejecting", `lacewing_store_refusing lacewing_alerts{kind="disk_fault",severity="critical"}`, "1+0x30"},
	{"LacewingCriticalAlert", `lacewing_alerts{kind="disk_fault",severity="critical"}`, "1+0x30"},
	{"LacewingCriticalAlert", `lacewing_store_refusing lacewing_alarm_alerts{name="replication_no_quorum",severity="warning"}`, "1+0x30"},
	{"LacewingCriticalAlert", `lacewing_alerts{kind="plugin_unhealthy",severity="critical"}`, "1+0x30"},
	{"LacewingConnectorDown", `lacewing_connector_failing lacewing_alerts{kind="plugin_unhealthy",severity="critical"}`, "1+0x30"},
	{"LacewingStoreNearlyFull", `lacewing_store_max_bytes`, "1000+0x30"},
	{"LacewingMemoryLimit", `lacewing_alarms{name="memory_limit",severity="critical"}`, "1+0x30"},
	{"LacewingCertificateExpiring", `lacewing_certificate_expiry_timestamp_seconds{listener="l"}`, "1000000+0x30"},
	{"LacewingCertificateExpired", `lacewing_certificate_expiry_timestamp_seconds{listener="l"}`, "60+0x30"},
	{"LacewingCertificateExpired", `lacewing_certificate_expiry_timestamp_seconds{listener="daily"}`, "9000+0x30"},
	{"LacewingLogLinesDropped", `lacewing_log_dropped_total`, "0+1x30"},
	{"LacewingBackupFailed", `lacewing_alarms{name="backup_failed",severity="warning"}`, "1+0x30"},
	{"", `lacewing_backup_last_success_timestamp_seconds`, "60+0x10 0+0x1500"}, // the node has restarted since
	{"LacewingBackupOverdue", `lacewing_backup_last_success_timestamp_seconds`, "60+0x10 0+0x1600"},
	{"LacewingAlarm", `lacewing_alarm_alerts{name="clock_unset",severity="warning"}`, "1+0x30"},
	{"LacewingCriticalAlert", `lacewing_alarm_alerts{name="store_pages",severity="critical"}`, "1+0x30"},
}

// samples returns the number of samples in promtool's notation.
func samples(values string) (n int) {
	for v := range strings.FieldsSeq(values) {
		more := 0
		if _, count, repeated := strings.Cut(v, "x"); repeated {
			fmt.Sscan(count, &more)
		}
		n += 1 + more
	}
	return n
}

func TestAlertRulesWithPromtool(t *testing.T) {
	promtool := testkit.Program(t, "promtool")
	rules, err := filepath.Abs("grafana/alerts.yaml")
	testkit.Must(t, err)
	testkit.Run(t, exec.Command(promtool, "check", "rules", rules, "grafana/emq-rules.yaml"))

	// The cases that last a day evaluate the rules less often, because they would take most of the time.
	var short, long strings.Builder
	var tested []string
	for _, c := range alertCases {
		tests := &short
		if samples(c.values) > 24*60 {
			tests = &long
		}
		fmt.Fprintf(tests, "- name: %q\n  interval: 1m\n  input_series:\n", c.series+" "+c.values)
		add := func(series, values string) {
			name, labels, _ := strings.Cut(strings.TrimSuffix(series, "}"), "{")
			fmt.Fprintf(tests, "  - {series: '%s{job=\"j\",instance=\"i\",%s}', values: %q}\n", name, labels, values)
		}
		for series, values := range healthy {
			if !slices.Contains(strings.Fields(c.series), series) {
				add(series, values)
			}
		}
		for series := range strings.FieldsSeq(c.series) {
			add(series, c.values)
		}
		firing := ""
		if c.alert != "" {
			firing, tested = fmt.Sprintf(`{labels: '{alertname="%s"}', value: 1}`, c.alert), append(tested, c.alert)
		}
		fmt.Fprintf(tests, "  promql_expr_test:\n  - {expr: 'count by (alertname) (ALERTS{alertstate=\"firing\"})', eval_time: %dm, exp_samples: [%s]}\n",
			samples(c.values)-1, firing)
	}
	for interval, tests := range map[string]string{"1m": short.String(), "5m": long.String()} {
		text := fmt.Appendf(nil, "rule_files: [%q]\nevaluation_interval: %s\ntests:\n%s", rules, interval, tests)
		testkit.Run(t, exec.Command(promtool, "test", "rules", testkit.WriteFile(t, filepath.Join(t.TempDir(), "tests.yaml"), text)))
	}

	text, err := os.ReadFile(rules)
	testkit.Must(t, err)
	for _, m := range regexp.MustCompile(`- alert: (\w+)`).FindAllStringSubmatch(string(text), -1) {
		if !slices.Contains(tested, m[1]) {
			t.Errorf("no case makes %s fire", m[1])
		}
	}
}

// The metrics with EMQ's names break Prometheus's naming conventions, so only the others are checked.
func TestMetricsWithPromtool(t *testing.T) {
	own := regexp.MustCompile(`(?m)^(# \w+ )?lacewing_.*\n`).FindAllString(metricsWithEverySeries(t), -1)
	cmd := exec.Command(testkit.Program(t, "promtool"), "check", "metrics")
	cmd.Stdin = strings.NewReader(strings.Join(own, ""))
	testkit.Run(t, cmd)
}
