package docs

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

var update = flag.Bool("update", false, "rewrite the generated lists in docs/reference and the console")

const (
	alertsPage  = "docs/reference/alerts.md"
	metricsPage = "docs/reference/metrics.md"
)

// checkList compares a generated table with the rows that it should have, by name. The table follows a comment that
// names the test. A row without text keeps the text that the page has for it, which is written by hand.
func checkList(t *testing.T, file string, rows map[string]string) {
	text := readText(t, file)
	marker := "<!-- The rows are generated: go test ./conformance/docs -run " + t.Name() + " -update -->\n"
	table := regexp.MustCompile(regexp.QuoteMeta(marker) + `\n\|.*\n\|.*\n((?:\|.*\n)*)`).FindStringSubmatchIndex(text)
	if table == nil || len(rows) == 0 {
		t.Fatalf("%s has no table after %q, or no rows were found", file, marker)
	}
	written := map[string]string{}
	for _, m := range regexp.MustCompile("(?m)^\\| `([^`]+)` \\| (.*)\\|$").FindAllStringSubmatch(text[table[2]:table[3]], -1) {
		written[m[1]] = strings.TrimSpace(m[2])
		if _, exists := rows[m[1]]; !exists && !*update {
			t.Errorf("%s lists %s, which does not exist", file, m[1])
		}
	}
	var want strings.Builder
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		row := rows[name]
		if row == "" {
			row = written[name]
		}
		if row == "" {
			t.Errorf("%s does not describe %s", file, name)
		}
		fmt.Fprintf(&want, "| `%s` | %s |\n", name, row)
	}
	checkGenerated(t, file, text[:table[2]]+want.String()+text[table[3]:])
}

// checkGenerated compares a file with the text that it should have, or rewrites it.
func checkGenerated(t *testing.T, file, generated string) {
	switch {
	case *update:
		testkit.Must(t, os.WriteFile(file, []byte(generated), 0o644))
	case generated != readText(t, file):
		t.Errorf("%s is out of date; run: go test ./conformance/docs -run %s -update", file, t.Name())
	}
}

// findNames returns rows without text for the first groups of a pattern's matches in a file.
func findNames(t *testing.T, file, pattern string) map[string]string {
	rows := map[string]string{}
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(readText(t, file), -1) {
		rows[m[1]] = ""
	}
	return rows
}

func TestAlertList(t *testing.T) {
	checkList(t, alertsPage, findNames(t, "gen/lacewing/lacewing.gen.go", `TroubleKind = "(\w+)"`))
}

func TestPrometheusRuleList(t *testing.T) {
	checkList(t, alertsPage, findNames(t, "packaging/grafana/alerts.yaml", `- alert: (\w+)`))
}

func TestAlarmList(t *testing.T) {
	rows := map[string]string{}
	for _, d := range alarm.All() {
		rows[d.ID()] = d.Cause + " | " + d.Advice
	}
	checkList(t, alertsPage, rows)
}

// TestAlarmPageList generates the console's links. The TypeScript compiler checks that each page exists.
func TestAlarmPageList(t *testing.T) {
	var want strings.Builder
	fmt.Fprintf(&want, "// Code generated from internal/alarm by go test ./conformance/docs -run %s -update. DO NOT EDIT.\n", t.Name())
	want.WriteString("import type { ViewName } from './route'\n\n/** The view that deals with each alarm, unless it is the list of nodes. */\n")
	want.WriteString("export const alarmViews = new Map<string, ViewName>([\n")
	for _, d := range alarm.All() {
		if d.Page != "nodes" {
			fmt.Fprintf(&want, "\t['%s', '%s'],\n", d.ID(), d.Page)
		}
	}
	checkGenerated(t, "dashboard/src/alarms.gen.ts", want.String()+"])\n")
}

func TestAlarmsHaveChineseTexts(t *testing.T) {
	const file = "dashboard/src/texts/zh/alarms.ts"
	var got, want []string
	for _, m := range regexp.MustCompile(`(?m)^\t(\w+): '.*\p{Han}`).FindAllStringSubmatch(readText(t, file), -1) {
		got = append(got, m[1])
	}
	for _, d := range alarm.All() {
		if want = append(want, d.ID()); !slices.Contains(got, d.ID()) {
			t.Errorf("%s needs the cause and the consequence of %s", file, d.ID())
		}
	}
	if len(got) > len(want) {
		t.Errorf("%s has %d texts for %d alarms", file, len(got), len(want))
	}
}

// TestConditionList expects one row for each condition, in the order in which they decide, with its state and a remedy.
func TestConditionList(t *testing.T) {
	const page = "docs/guides/not-serving.md"
	_, declarations, _ := strings.Cut(readText(t, "internal/gate/gate.go"), "// The conditions.")
	declarations, _, _ = strings.Cut(declarations, "\tconditions\n")
	var want, got []string
	for i, m := range regexp.MustCompile(`(?m)^\t([A-Z]\w*)`).FindAllStringSubmatch(declarations, -1) {
		var facts gate.Facts
		facts[i] = errors.New("a reason")
		want = append(want, fmt.Sprintf("%s (%s)", m[1], gate.Derive(facts).State))
	}
	for _, m := range regexp.MustCompile(`(?m)^\| (\w+) \| \S.* <!-- (\w+) --> \| \S.* \|$`).FindAllStringSubmatch(readText(t, page), -1) {
		got = append(got, fmt.Sprintf("%s (%s)", m[2], strings.ToLower(m[1])))
	}
	if len(want) != len(gate.Facts{}) || !slices.Equal(got, want) {
		t.Errorf("%s needs a row \"| State | Condition <!-- Name --> | Remedy |\" for each condition of internal/gate:\ngot  %v\nwant %v", page, got, want)
	}
}

// TestMetricList takes the type, the labels and the description of each metric from a running node.
func TestMetricList(t *testing.T) {
	family := regexp.MustCompile(`(?m)^# HELP (lacewing_\w+) (.*)\n# TYPE \w+ (\w+)\n\w+(\{.*\})?`)
	label := regexp.MustCompile(`[{,](\w+)="`)
	rows := map[string]string{}
	for _, m := range family.FindAllStringSubmatch(get(t, startNodeWithAllMetrics(t)+"/metrics"), -1) {
		var labels []string
		for _, l := range label.FindAllStringSubmatch(m[4], -1) {
			if l[1] != "le" {
				labels = append(labels, "`"+l[1]+"`")
			}
		}
		rows[m[1]] = m[3] + " | " + strings.Join(labels, ", ") + " | " + m[2]
	}
	checkList(t, metricsPage, rows)
}
