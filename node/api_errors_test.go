package node_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

func TestErrorsHaveCodes(t *testing.T) {
	t.Parallel()
	n := start(t, map[string]string{"cluster.listen": "off", "stream.fixed.filters": "fixed/#", "mqtt.max_packet_size": "1KB"})
	rule := `{"name": "r", "sql": "SELECT * FROM \"t\"", "actions": [{"type": "sink", "sink": "s"}]}`
	request(t, n, "PUT /sinks/s", `{"type": "http", "settings": {"url": "http://`+testkit.Address(t)+`/"}}`).want(t, 200)
	request(t, n, "POST /rules", rule).want(t, 201)
	for _, c := range []struct {
		line, body string
		status     int
		code       string
	}{
		{"POST /rules", rule, 409, "already_exists"},
		{"POST /admins", `{"username": "admin", "password": "x", "role": "admin"}`, 409, "already_exists"},
		{"DELETE /sinks/s", "", 409, "in_use"},
		{"PUT /streams/s", `{"filters": ["fixed/1"]}`, 409, "overlap"},
		{"DELETE /streams/fixed", "", 409, "read_only"},
		{"DELETE /admins/admin", "", 409, "read_only"},
		{"PUT /acl", `{"text": "{allow, all}.", "base_version": 7}`, 409, "stale_version"},
		{"POST /clients/actions", `{"action": "kick", "expected": 1}`, 409, "count_mismatch"},
		{"PUT /rules/x", `{"sql": "SELECT"}`, 400, "invalid_statement"},
		{"PUT /rules/x", `{`, 400, "invalid_request"},
		{"POST /device_users/imports", "username,password\npump,\n", 422, "invalid_file"},
		{"GET /rules/x", "", 404, "not_found"},
		{"GET /acl/versions/9", "", 404, "not_found"},
		{"PATCH /plugins/x/settings", "{}", 404, "not_found"},
		{"GET /nothing", "", 404, "unknown_operation"},
		{"POST /login", `{"username": "admin", "password": "wrong"}`, 401, "unauthorized"},
	} {
		t.Run(c.line, func(t *testing.T) { request(t, n, c.line, c.body).want(t, c.status, `"code":"`+c.code+`"`) })
	}
	request(t, n, "GET /rules", "", "Authorization: none").want(t, 401, `"code":"unauthorized"`, "credentials")
	if r := request(t, n, "PATCH /rules/r", "").want(t, 405, `"code":"method_not_allowed"`, "PATCH"); r.header.Get("Allow") != "DELETE, GET, PUT" {
		t.Errorf("got Allow: %s", r.header.Get("Allow"))
	}
	request(t, n, "POST /publish", `{"topic": "t", "payload": "`+strings.Repeat("x", 2000)+`"}`).
		want(t, 400, `"the message is larger than mqtt.max_packet_size, which is 1024 bytes"`)
	request(t, n, "POST /api_keys", `{"id": "a\u0000", "role": "viewer"}`).want(t, 400, `"API key ID must be valid UTF-8 without NUL characters"`)
}

// pages follows next through a list, and returns one field of all items.
func pages(t *testing.T, n *node.Node, path, field string) (all []string) {
	t.Helper()
	for cursor := ""; ; {
		page := request(t, n, "GET "+path+cursor, "").want(t, 200)
		all = append(all, column(reply{data: page.fields["items"]}, field)...)
		next, more := page.fields["next"].(string)
		if !more {
			return all
		}
		cursor = "&cursor=" + url.QueryEscape(next)
	}
}

func TestWhatIsCreatedCanBeListedAndDeleted(t *testing.T) {
	t.Parallel()
	n := start(t, map[string]string{"cluster.listen": "off"})
	for _, c := range []struct{ list, body, item, deletion string }{
		{"/bans", `{"type": "ip_address", "value": "192.0.2.0/24"}`, `"value":"192.0.2.0/24"`, "?type=ip_address&value=192.0.2.0/24"},
		{"/admins", `{"username": "a/b", "password": "x", "role": "viewer"}`, `"username":"a/b"`, "/a%2Fb"},
		{"/api_keys", `{"id": "ci", "role": "viewer"}`, `"id":"ci"`, "/ci"},
	} {
		request(t, n, "POST "+c.list, c.body)
		request(t, n, "GET "+c.list, "").want(t, 200, c.item)
		request(t, n, "DELETE "+c.list+c.deletion, "").want(t, http.StatusNoContent)
		request(t, n, "DELETE "+c.list+c.deletion, "").want(t, 404, `"code":"not_found"`)
	}
	job := request(t, n, "POST /device_users/imports", "username,password\npump,secret\n").want(t, 202)
	request(t, n, "GET /device_users/imports", "").want(t, 200, fmt.Sprint(job.fields["id"]))
	request(t, n, "GET /audit?limit=1", "").want(t, 200, `"at":"2`, `"time":"2`)

	names := []string{"a", "a b", "b", "c", "d"}
	for _, name := range slices.Backward(names) {
		connect(t, n, name)
		request(t, n, "POST /bans", `{"type": "username", "value": "`+name+`"}`).want(t, 200)
	}
	if got := pages(t, n, "/bans?limit=2", "value"); !slices.Equal(got, names) {
		t.Errorf("bans: got %q, want %q", got, names)
	}
	testkit.Eventually(t, "the pages have all events", func() bool { return slices.Equal(pages(t, n, "/events?limit=2", "client_id"), names) })
}

func TestStopDuringTheStartIsNoFailure(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	settings := testkit.NodeSettings(map[string]string{"node.data_dir": filepath.Join(t.TempDir(), "data")})
	_, err := node.Start(ctx, node.Options{Settings: settings, Logger: slog.New(slog.DiscardHandler)})
	if err == nil || err.Error() != "the node was stopped before it had finished starting" || node.ExitCode(err) != node.ExitOK {
		t.Errorf("got %v with exit code %d", err, node.ExitCode(err))
	}
}
