package node_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

// response is a response of the Lacewing API.
type response struct {
	status int
	header http.Header
	text   string
	fields map[string]any
}

// request calls the Lacewing API with a body as it is typed, and with headers such as "If-Match: *". Any goroutine may call it.
func request(t *testing.T, n *node.Node, line, body string, headers ...string) (out response) {
	t.Helper()
	method, path, _ := strings.Cut(line, " ")
	if !strings.HasPrefix(path, "/api/") { // otherwise it names another API
		path = ownAPI + path
	}
	r, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.Addr("http dashboard")+path, strings.NewReader(body))
	if err != nil {
		t.Error(err)
		return out
	}
	r.SetBasicAuth("admin", "public")
	r.Close = true
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ":")
		r.Header.Set(name, strings.TrimSpace(value))
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Error(err)
		return out
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)      // a part of the body fails the test
	_ = json.Unmarshal(text, &out.fields) // it may be empty
	out.status, out.header, out.text = resp.StatusCode, resp.Header, string(text)
	return out
}

// want checks the status of a response, and that its body contains each text.
func (r response) want(t *testing.T, status int, texts ...string) response {
	t.Helper()
	if r.status != status || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(r.text, text) }) {
		t.Errorf("got %d %.400s, want %d with %q", r.status, r.text, status, texts)
	}
	return r
}

// editable is an object that has an ETag. Its body has a %d, with which the tests make versions.
type editable struct {
	path, put, list, body string
	isPermanent           bool
}

// editables returns one object of each kind. The sink and the bridge point at a port that the test has reserved, and their
// versions differ only in a secret.
func editables(t *testing.T) []editable {
	server := testkit.Address(t)
	rule := `{"permission": "deny", "action": "all", "topic": "t/%d"}` // a deleted list with an allow rule would leave an empty one
	return []editable{
		{path: "/rules/r", list: "/rules", body: `{"sql": "SELECT %d AS n FROM \"t/#\""}`},
		{path: "/sinks/s", list: "/sinks", body: `{"type": "http", "settings": {"url": "http://u:secret%d@` + server + `/"}}`},
		{path: "/bridges/b", list: "/bridges", body: `{"settings": {"address": "` + server + `", "username": "u", "password": "secret%d"}}`},
		{path: "/schemas/s", list: "/schemas", body: `{"type": "json", "definition": "{\"minimum\": %d}"}`},
		{path: "/streams/s", list: "/streams", body: `{"filters": ["s/%d"]}`},
		{path: "/acl/user?username=ann", put: "/acl/users", list: "/acl/users", body: `{"items": [{"username": "ann", "rules": [` + rule + `]}]}`},
		{path: "/acl/all_clients", body: `{"rules": [` + rule + `]}`, isPermanent: true},
		{path: "/acl", body: `{"text": "{allow, all, pubsub, [\"t/%d\"]}."}`, isPermanent: true},
	}
}

func (e editable) write(t *testing.T, n *node.Node, version int, headers ...string) response {
	t.Helper()
	path := e.path
	if e.put != "" {
		path = e.put
	}
	return request(t, n, "PUT "+path, fmt.Sprintf(e.body, version), headers...)
}

func TestStaleETagsAreRejected(t *testing.T) {
	t.Parallel()
	n := start(t, map[string]string{"cluster.listen": "off"})
	const stale = `"code":"precondition_failed"`
	for _, e := range editables(t) {
		t.Run(e.path, func(t *testing.T) {
			current := func() string { return request(t, n, "GET "+e.path, "").want(t, 200).header.Get("ETag") }
			if !e.isPermanent {
				e.write(t, n, 0, "If-Match: *").want(t, 412, stale, "does not exist")
				request(t, n, "DELETE "+e.path, "", "If-Match: *").want(t, 404)
				e.write(t, n, 0, "If-None-Match: *").want(t, 200)
			}
			first := current()
			e.write(t, n, 1, "If-None-Match: *").want(t, 412, stale, "already exists")
			e.write(t, n, 1, `If-Match: "nope"`).want(t, 412, stale, "has changed")
			e.write(t, n, 1, "If-Match:").want(t, 400, "is empty")
			if got := current(); got != first || got == "" {
				t.Fatalf("the ETag went from %s to %s without a change", first, got)
			}
			second := e.write(t, n, 1, `If-Match: "nope", W/`+first).want(t, 200).header.Get("ETag")
			if got := current(); second == first || got != second {
				t.Fatalf("got the ETags %s before, %s with and %s after a change", first, second, got)
			}
			e.write(t, n, 2, "If-Match: "+first).want(t, 412, stale)
			if e.isPermanent {
				e.write(t, n, 2, "If-Match: "+strings.Trim(second, `"`)).want(t, 200)
				return
			}
			request(t, n, "GET "+e.list, "").want(t, 200, fmt.Sprintf(`"etag":%q`, second))
			request(t, n, "DELETE "+e.path, "", "If-Match: "+first).want(t, 412, stale)
			if r := request(t, n, "DELETE "+e.path, "", "If-Match: "+second); r.status/100 != 2 {
				t.Errorf("deletion: got %d %s", r.status, r.text)
			}
			request(t, n, "GET "+e.path, "").want(t, 404)
		})
	}
	request(t, n, "POST /acl/rollback", `{"version": 1}`, `If-Match: "nope"`).want(t, 412, stale)
	request(t, n, "PUT /acl/users", `{"items": []}`, "If-Match: *").want(t, 400, "exactly one list")
}

// race sends two requests through each node at once. It checks that one succeeds, and returns it and one of the others.
func race(t *testing.T, nodes []*node.Node, refusal int, send func(n *node.Node, i int) response) (won, lost response) {
	t.Helper()
	all := make([]response, 2*len(nodes))
	var wg sync.WaitGroup
	for i := range all {
		wg.Go(func() { all[i] = send(nodes[i%len(nodes)], i) })
	}
	wg.Wait()
	slices.SortFunc(all, func(a, b response) int { return a.status - b.status })
	if all[0].status/100 != 2 || all[1].status != refusal || all[len(all)-1].status != refusal {
		t.Fatalf("want one success, and %d for the others; got %v", refusal, all)
	}
	return all[0], all[1]
}

func TestOneOfSimultaneousChangesSucceeds(t *testing.T) {
	t.Parallel()
	nodes := threeNodes(t)
	for _, e := range editables(t) {
		t.Run(e.path, func(t *testing.T) {
			if !e.isPermanent {
				race(t, nodes, 412, func(n *node.Node, i int) response { return e.write(t, n, i, "If-None-Match: *") })
			}
			etag := request(t, nodes[0], "GET "+e.path, "").want(t, 200).header.Get("ETag")
			won, _ := race(t, nodes, 412, func(n *node.Node, i int) response { return e.write(t, n, 10+i, "If-Match: "+etag) })
			for _, n := range nodes {
				request(t, n, "GET "+e.path, "").want(t, 200, fmt.Sprintf(`"etag":%q`, won.header.Get("ETag")))
			}
		})
	}
	t.Run("new bridge", func(t *testing.T) {
		body := `{"name": "new", "settings": {"address": "` + testkit.Address(t) + `"}}`
		_, lost := race(t, nodes, 409, func(n *node.Node, _ int) response { return request(t, n, "POST /bridges", body) })
		lost.want(t, 409, `"code":"already_exists"`)
	})
	t.Run("lock", func(t *testing.T) {
		won, lost := race(t, nodes, 409, func(n *node.Node, i int) response {
			return request(t, n, "POST /locks", fmt.Sprintf(`{"name": "apply", "holder": "job %d", "seconds": 3600}`, i))
		})
		id, holder := fmt.Sprint(won.fields["id"]), fmt.Sprintf(`"holder":%q`, won.fields["holder"])
		lost.want(t, 409, `"code":"locked"`, holder, `"by":"admin"`)
		request(t, nodes[0], "GET /locks", "").want(t, 200, holder)
		request(t, nodes[1], "PUT /locks/apply", won.text).want(t, 200, holder)
		request(t, nodes[1], "PUT /locks/apply", `{"id": "other"}`).want(t, 409, `"code":"lock_lost"`, holder)
		request(t, nodes[2], "DELETE /locks/apply?id=other", "").want(t, 409, `"code":"lock_lost"`, holder)
		request(t, nodes[2], "DELETE /locks/apply?id="+id, "").want(t, 204)
		request(t, nodes[0], "PUT /locks/apply", won.text).want(t, 409, `"code":"lock_lost"`)
		request(t, nodes[0], "GET /locks", "").want(t, 200, `"items":[]`)
		request(t, nodes[0], "POST /locks", `{"name": "apply"}`).want(t, 201)
	})
}
