package node_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

const consolePath = "/api/lacewing/v1"

// asks calls the Lacewing API and wants that status.
func asks[T any](t *testing.T, n *node.Node, status int, method, path string, body any) (answer T) {
	t.Helper()
	raw, err := json.Marshal(expect(t, n, status, method, consolePath+path, body))
	if err == nil {
		err = json.Unmarshal(raw, &answer)
	}
	if err != nil {
		t.Fatalf("%s %s: %v", method, path, err)
	}
	return answer
}

// history are the events of a client, the oldest first, in a few words each.
func history(t *testing.T, n *node.Node, id string) string {
	t.Helper()
	var all []string
	for _, e := range asks[api.Events](t, n, http.StatusOK, "GET", "/events?client_id="+url.QueryEscape(id), nil).Items {
		text := string(e.Kind)
		if e.By != nil {
			text += " by " + string(*e.By)
		}
		if e.Reason != nil {
			text += ": " + *e.Reason
		}
		if e.Topic != nil {
			text += " (" + *e.Topic + ")"
		}
		if e.Count > 1 {
			text += fmt.Sprint(" ×", e.Count)
		}
		all = append([]string{text}, all...)
	}
	return strings.Join(all, "\n")
}

// durable has the session outlive the connection.
func durable(p *packet.Connect) { p.CleanStart = false }

// TestEvents has clients do what the log is for, and reads it there.
func TestEvents(t *testing.T) {
	t.Parallel()
	n := start(t, map[string]string{
		"zone.external.max_mqueue_len": "3",
	})
	c := connect(t, n, "left")
	c.Leave()
	connect(t, n, "taken")
	connect(t, n, "taken")
	connect(t, n, "kicked")
	expect(t, n, http.StatusOK, "DELETE", "/api/v3/connections/kicked", nil)
	full := connect(t, n, "full", durable)
	full.subscribe(t, "f", 1)
	full.Leave()
	from := connect(t, n, "from")
	for range 10 {
		from.publish(t, "f", 1, false, "x")
	}
	for id, want := range map[string]string{
		"left":   "connected\ndisconnected by client: the client sent DISCONNECT",
		"taken":  "taken_over by client: another connection used the same client ID\nconnected ×2",
		"kicked": "connected\nkicked by operator: kicked",
		"full":   "connected\ndisconnected by client: the client sent DISCONNECT\ndropped: the client's queue is full (f) ×7",
	} {
		testkit.Retry(t, func() error {
			if got := history(t, n, id); got != want {
				return fmt.Errorf("the events of %s are\n%s\nwant\n%s", id, got, want)
			}
			return nil
		})
	}
}

// TestClientsOfACluster searches clients that are on three nodes, looks at them and acts on them, from each node.
func TestClientsOfACluster(t *testing.T) {
	t.Parallel()
	nodes := threeNodes(t)
	odd := []string{"a/b", "a%2Fb", "what?", "#1", "a b", "ü\"'", "x/queue", "actions", "+&=;", "100%"}
	for i, id := range odd {
		var c *client
		testkit.Eventually(t, "the nodes agree on who has "+id, func() (ok bool) { // a cluster that has just begun may refuse
			var err error
			c, err = dial(t, nodes[i%3], id, durable)
			return err == nil
		})
		c.subscribe(t, "to/"+fmt.Sprint(i), 1)
		c.Leave()
	}
	from := connect(t, nodes[0], "from")
	for i := range odd {
		from.publish(t, fmt.Sprint("to/", i), 1, false, "first"+strings.Repeat("x", 100000))
		from.publish(t, fmt.Sprint("to/", i), 1, false, "second")
	}
	for i, id := range odd {
		n, path := nodes[(i+1)%3], "/clients/"+url.PathEscape(id)
		c := asks[api.ClientDetail](t, n, http.StatusOK, "GET", path, nil)
		if c.ClientId != id || c.Node != nodes[i%3].Name() || c.Connected || c.Subscriptions != 1 || !c.Persistent {
			t.Errorf("client %q is %+v", id, c)
		}
		var q api.Queue
		testkit.Eventually(t, "both messages wait for "+id, func() bool {
			q = asks[api.Queue](t, n, http.StatusOK, "GET", path+"/queue?limit=100", nil)
			return q.Total == 2
		})
		if m := q.Items[0]; m.Topic != fmt.Sprint("to/", i) || m.Size != 100005 || len(m.Payload) == 0 || len(m.Payload) > 65536 || m.Qos != 1 || *m.From != "from" {
			t.Errorf("the first message for %q is of %s, with %d of %d bytes", id, m.Topic, len(m.Payload), m.Size)
		}
		if string(q.Items[1].Payload) != "second" {
			t.Errorf("the second message for %q is %q", id, q.Items[1].Payload)
		}
	}
	asks[api.Failure](t, nodes[0], http.StatusNotFound, "GET", "/clients/nobody", nil)
	asks[api.Failure](t, nodes[0], http.StatusNotFound, "GET", "/clients/nobody/queue", nil)
	asks[api.Failure](t, nodes[0], http.StatusBadRequest, "GET", "/clients?cursor=xx", nil)

	subs := asks[api.Subscriptions](t, nodes[1], http.StatusOK, "GET", "/subscriptions?topic=to/3", nil)
	if subs.Total != 1 || subs.Items[0].ClientId != "#1" {
		t.Errorf("to/3 goes to %+v", subs)
	}

	for i := range 30 {
		connect(t, nodes[i%3], fmt.Sprintf("fleet-%02d", i))
	}
	seen, query := []string{}, "/clients?q=FLEET&state=online&limit=7"
	for next := ""; ; {
		page := asks[api.Clients](t, nodes[2], http.StatusOK, "GET", query+next, nil)
		for _, c := range page.Items {
			seen = append(seen, c.ClientId)
		}
		if page.Total != 30 {
			t.Errorf("%d clients in all, want 30", page.Total)
		}
		if page.Next == nil {
			break
		}
		next = "&cursor=" + url.QueryEscape(*page.Next)
	}
	if len(seen) != 30 || seen[0] != "fleet-00" || seen[29] != "fleet-29" {
		t.Errorf("the pages have %q", seen)
	}

	refused := asks[api.ClientActionRefused](t, nodes[0], http.StatusConflict, "POST", "/clients/actions", map[string]any{"action": "kick", "q": "fleet-1", "expected": 9})
	if refused.Found != 10 {
		t.Errorf("%d are found, want 10", refused.Found)
	}
	for _, a := range []map[string]any{
		{"action": "kick", "q": "fleet-1", "expected": 10},
		{"action": "ban", "q": "fleet-2", "expected": 10, "seconds": 60, "reason": "a test"},
		{"action": "end_session", "client_ids": []string{"a/b", "100%", "nobody"}, "expected": 2},
	} {
		if done := asks[api.ClientActionDone](t, nodes[1], http.StatusOK, "POST", "/clients/actions", a); done.Done != a["expected"] || done.Failed != 0 {
			t.Errorf("%v: %+v", a, done)
		}
	}
	if left := asks[api.Clients](t, nodes[0], http.StatusOK, "GET", "/clients?q=fleet", nil); left.Total != 10 {
		t.Errorf("%d clients of the fleet are left, want 10", left.Total)
	}
	if bans := fmt.Sprint(expect(t, nodes[0], http.StatusOK, "GET", "/api/v3/banned/", nil)); strings.Count(bans, "by:admin") != 10 {
		t.Errorf("the bans do not say who made them: %s", bans)
	}
	connect(t, nodes[0], "fleet-10")
	if _, err := dial(t, nodes[0], "fleet-20"); err == nil {
		t.Error("a client comes in that is banned")
	}
	if got, want := history(t, nodes[2], "a/b"), "session_ended by"; strings.Contains(got, want) || !strings.HasSuffix(got, "session_ended: the session was deleted") {
		t.Errorf("the events of a/b are\n%s", got)
	}
}

// TestQueueOnDisk looks into the queue of a client that has been away since before the node was started.
func TestQueueOnDisk(t *testing.T) {
	t.Parallel()
	settings := map[string]string{"node.data_dir": t.TempDir()}
	n := start(t, settings)
	c := connect(t, n, "away", durable)
	c.subscribe(t, "t", 1)
	c.Leave()
	connect(t, n, "from").publish(t, "t", 1, false, "kept")
	stop(t, n)
	n = start(t, settings)
	for range 2 { // nothing changes
		q := asks[api.Queue](t, n, http.StatusOK, "GET", "/clients/away/queue", nil)
		if q.Total != 1 || string(q.Items[0].Payload) != "kept" {
			t.Errorf("the queue is %+v", q)
		}
	}
}
