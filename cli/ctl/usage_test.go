package ctl

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestHoldersAndDelayedMessages(t *testing.T) {
	n := start(t)
	led(t, n)
	_, err := ctl(t.Context(), n, "streams", "add", "plant", "s/#")
	testkit.Must(t, err)
	c := dial(t, n, "timer")
	for _, topic := range []string{"$delayed/3600/a/1", "$delayed/3601/a/2", "$delayed/3602/b", "s/1"} {
		testkit.Must(t, c.Publish(topic, 1, false, "text\x1b"))
	}
	testkit.Retry(t, func() error { // a measurement is reused for a second
		out, err := ctl(t.Context(), n, "streams", "show", "plant", "--json")
		testkit.Must(t, err)
		var st lacewing.Stream
		testkit.Must(t, json.Unmarshal([]byte(out), &st))
		if st.Messages != 1 || orZero(st.DiskBytes) <= st.Bytes {
			return fmt.Errorf("want a size on disk above the size, got %s", out)
		}
		return nil
	})
	for _, tt := range []step{
		{args: "top --by disk", want: "timer delayed clients disk"},
		{args: "top --by disk", want: "plant stream stream plant disk"},
		{args: "top --by Memory --json", want: `"kind": "delayed"`},
		{args: "top --by disk --node other", fail: "other"},
		{args: "streams list", want: "ON DISK"},
		{args: "delayed list", want: "a/1 1 5 timer emqx@127.0.0.1"},
		{args: "delayed list b --payloads", want: "b 1 5 timer emqx@127.0.0.1 text\uFFFD"},
		{args: "delayed list a/#/b", fail: "not a valid topic filter"},
		{args: "delayed delete", fail: "give a topic filter or a client ID"},
		{args: "delayed delete # --client=", fail: "--client is empty"},
		{args: "delayed delete # --client other", want: "deleted 0 delayed messages"},
		{args: "delayed delete a/+", want: "deleted 2 delayed messages"},
		{args: "delayed delete --client timer", want: "deleted 1 delayed message"},
		{args: "delayed list --json", want: "[]"},
		{args: "audit --json", want: "delayed messages of client timer"},
	} {
		out, err := ctl(t.Context(), n, strings.Fields(tt.args)...)
		if tt.fail == "" && (err != nil || !strings.Contains(single(out), tt.want)) || tt.fail != "" && (err == nil || !strings.Contains(err.Error(), tt.fail)) {
			t.Errorf("%s: got %v\n%swant %q%q", tt.args, err, out, tt.want, tt.fail)
		}
	}
}

func TestTopAddsLargeHolders(t *testing.T) {
	const usage = `{"items": [{"node": "n", "disk": {"capacity": 1000, "holders": [
		{"kind": "client", "name": "large", "group_kind": "tenant", "group": "acme", "bytes": 100},
		{"kind": "client", "name": "limited\u001b", "group_kind": "clients", "bytes": 5, "limited": true},
		{"kind": "client", "name": "small", "group_kind": "clients", "bytes": 99}]}}]}`
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if strings.HasSuffix(r.URL.Path, "/usage") {
			io.WriteString(w, usage)
		} else {
			io.WriteString(w, `{"items": []}`)
		}
	}))
	defer server.Close()
	var out strings.Builder
	testkit.Must(t, run(t.Context(), &out, []string{"--url", server.URL, "--user", "admin:public", "top"}))
	got := single(out.String())
	if !strings.Contains(got, "large client tenant acme disk") || !strings.Contains(got, "limited\uFFFD client") || strings.Contains(got, "small") {
		t.Errorf("got\n%s", &out)
	}
}
