package ctl

import (
	"strings"
	"testing"
	"time"
)

// TestDiagnosis asks a node how it is, as an operator does.
func TestDiagnosis(t *testing.T) {
	n := start(t)
	c := dial(t, n, "meter")
	for range 3 {
		dial(t, n, "flaps").Leave()
	}
	worker := dial(t, n, "worker")
	for _, args := range []string{"subscriptions add worker $share/g/jobs/# 1", "publish kept/1 x --retain"} {
		if _, err := ctl(t.Context(), n, strings.Fields(args)...); err != nil {
			t.Fatal(err)
		}
	}
	worker.Leave()
	for _, tt := range []step{
		{args: "troubles", want: "all is well; clients: 1"},
		{args: "troubles --json", want: `"items": []`},
		{args: "top --by reconnects", want: "flaps"},
		{args: "top --by weight", fail: `"weight" is none of queue`},
		{args: "top", want: "worker - false"},
		{args: "topics top", want: "jobs/1"},
		{args: "topics top --bytes --json", want: `"topic":"jobs/1"`},
		{args: "topics groups", want: "g jobs/# 0/1"},
		{args: "topics tree", want: "kept/ 1"},
		{args: "topics tree kept --json", want: `"retained":true`},
		{args: "history connections,messages_in", want: "connections emqx@127.0.0.1 "},
		{args: "history nosuch", fail: "nosuch"},
		{args: "history --last 0s", fail: "--last is no time"},
	} {
		for end := time.Now().Add(25 * time.Second); ; time.Sleep(50 * time.Millisecond) { // it looks at itself now and then
			if err := c.Publish("jobs/1", 1, false, "x"); err != nil {
				t.Fatal(err)
			}
			out, err := ctl(t.Context(), n, strings.Fields(tt.args)...)
			if tt.fail == "" && err == nil && strings.Contains(single(out), tt.want) || tt.fail != "" && err != nil && strings.Contains(err.Error(), tt.fail) {
				break
			}
			if time.Now().After(end) {
				t.Errorf("%s: got %v\n%swant %q%q", tt.args, err, out, tt.want, tt.fail)
				break
			}
		}
	}
}
