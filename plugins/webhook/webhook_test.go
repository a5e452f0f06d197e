package webhook

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
)

// What a receiver sees is tried in conformance/features.

func TestBase62(t *testing.T) {
	for payload, want := range map[string]string{"": "", "10": "MTA", "1": "MB", "abc": "YWJj", "\xf7\xef\xc0": "9A9B9CA"} {
		if got := base62([]byte(payload)); got != want {
			t.Errorf("%q: got %s, want %s", payload, got, want)
		}
	}
}

func TestRules(t *testing.T) {
	table, err := config.NewTable(config.Core(), keys())
	if err != nil {
		t.Fatal(err)
	}
	const deliver = `={"action": "on_message_deliver", "topic": "a/#"}`
	for name, c := range map[string]struct {
		from   config.LoadOptions
		events int
		want   string // the rules of deliveries, or the fault
	}{
		"none":          {config.LoadOptions{}, 11, "[{message_delivered }]"},
		"name of 3.1":   {config.LoadOptions{Set: []string{"web.hook.rule.message.deliver.x" + deliver}}, 1, "[{message_deliver a/#}]"},
		"EMQ's image":   {config.LoadOptions{Environ: []string{"EMQX_WEB__HOOK__RULE__MESSAGE__DELIVER__1" + deliver}}, 11, "[{message_deliver a/#}]"},
		"another event": {config.LoadOptions{Set: []string{"web.hook.rule.message.acked.1" + deliver}}, 0, `such as {"action": "on_message_acked"}`},
	} {
		t.Run(name, func(t *testing.T) {
			var rules map[string][]rule
			cfg, err := config.Load(table, c.from)
			if err == nil {
				rules, err = readRules(cfg)
			}
			if got := fmt.Sprint(rules[messageDelivered], err); len(rules) != c.events || !strings.Contains(got, c.want) {
				t.Errorf("got %d events and %s, want %d and %s", len(rules), got, c.events, c.want)
			}
		})
	}
}
