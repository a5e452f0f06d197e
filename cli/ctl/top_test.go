package ctl

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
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
	testkit.Retry(t, func() error {
		out, err := ctl(t.Context(), n, "alerts", "--json")
		testkit.Must(t, err)
		var got lacewing.Troubles
		testkit.Must(t, json.Unmarshal([]byte(out), &got))
		// The disk of the machine that runs the test may really be slow or nearly full.
		others := slices.DeleteFunc(got.Items, func(x lacewing.Trouble) bool {
			return x.Kind == lacewing.TroubleKindDiskSlow || x.Kind == lacewing.TroubleKindDiskFull
		})
		if others == nil || len(others) > 0 || got.Clients != 1 {
			return fmt.Errorf("got %s, want one client and an empty list", out)
		}
		return nil
	})
	for _, tt := range []step{
		{args: "top --by reconnects", want: "flaps"},
		{args: "top --by weight", fail: `unknown metric "weight"`},
		{args: "top", want: "worker - false"},
		{args: "topics top", want: "jobs/1"},
		{args: "topics top --bytes --json", want: `"topic":"jobs/1"`},
		{args: "topics groups", want: "g jobs/# 0/1"},
		{args: "topics tree", want: "kept/ 1"},
		{args: "topics tree kept --json", want: `"retained":true`},
		{args: "history connections,messages_in", want: "connections emqx@127.0.0.1 "},
		{args: "checklist --skip nosuch", fail: "cannot skip"},
		{args: "alerts --last 0s", fail: "at least one second"},
		{args: "history nosuch", fail: "nosuch"},
		{args: "history --last 0s", fail: "--last must be a positive duration"},
		{args: "history connections --last 7d", want: "METRIC"},
	} {
		testkit.Retry(t, func() error { // the node samples itself at intervals
			testkit.Must(t, c.Publish("jobs/1", 1, false, "x"))
			out, err := ctl(t.Context(), n, strings.Fields(tt.args)...)
			if tt.fail == "" && err == nil && strings.Contains(single(out), tt.want) || tt.fail != "" && err != nil && strings.Contains(err.Error(), tt.fail) {
				return nil
			}
			return fmt.Errorf("%s: got %v\n%swant %q%q", tt.args, err, out, tt.want, tt.fail)
		})
	}
}

func TestTroublesOfHealthyNode(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		io.WriteString(w, `{"items": [], "clients": 1}`)
	}))
	defer server.Close()
	var out strings.Builder
	err := run(t.Context(), &out, []string{"--url", server.URL, "--user", "admin:public", "troubles"})
	if err != nil || !strings.HasPrefix(out.String(), "no alerts; clients: 1") {
		t.Errorf("got %q, %v", &out, err)
	}
}
