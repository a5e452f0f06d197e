package impl

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin/auditlog"
	"github.com/lacewing-mqtt/lacewing/internal/caller"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

const ownPath = "/api/lacewing/v1"

// exported returns the audit log as JSON Lines, and one summary for each entry.
func (b *bench) exported(t *testing.T, query string) (text string, summaries []string) {
	t.Helper()
	text = b.ask(Control, near, "GET", ownPath+"/audit/export?"+query, "").Body.String()
	for line := range strings.Lines(text) {
		var e api.AuditEntry
		testkit.Must(t, json.Unmarshal([]byte(line), &e))
		summaries = append(summaries, fmt.Sprintf("%s %s|%s|%s|%s|%s|%s", e.ActorType, e.Actor, e.Action, e.Target, string(e.Before), string(e.After), e.Result))
	}
	return text, summaries
}

func (b *bench) askWithToken(token, method, path, body string) *httptest.ResponseRecorder {
	r, w := httptest.NewRequest(method, path, strings.NewReader(body)), httptest.NewRecorder()
	r.Header.Set("Authorization", "Bearer "+token)
	b.checkAPI(b.server.Handler(Dashboard)).ServeHTTP(w, r)
	return w
}

func TestAuditLogRecordsRequests(t *testing.T) {
	b := newBench(t).withAccounts(t)
	b.ask(Dashboard, far, "POST", "/api/v3/users?password=hunter2", `{"username":"ann","role":"viewer"}`, "admin", "pw")
	b.ask(Control, near, "PUT", ownPath+"/admins/ann/role", `{"role":"operator"}`)
	b.ask(API, far, "PUT", "/api/v2/configs/emqttd", `{"key":"mqtt.allow_anonymous","value":"false"}`, "admin", "pw")
	b.ask(API, far, "PUT", "/api/v3/configs/emqx", `{"key":"mqtt.pasword","value":"hunter2"}`, "admin", "pw")
	b.ask(API, far, "POST", "/api/v3/banned", `{"as":"client_id","who":"c","by":"somebody else"}`, "operator", "pw")
	b.ask(API, far, "POST", ownPath+"/clients/actions", `{"action":"kick","client_ids":["c"],"expected":1}`, "operator", "pw")
	b.ask(API, far, "DELETE", "/api/v2/clients/c", "", "operator", "pw") // fails with status 200
	b.ask(Dashboard, far, "GET", "/api/v3/apps/viewer", "", "admin", "pw")
	b.ask(API, far, "POST", "/api/v3/mqtt/publish", `{"topic":"t","payload":"hunter2"}`, "publisher", "pw")
	b.ask(API, far, "GET", "/api/v3/nodes", "", "viewer", "pw")
	for range 3 {
		b.ask(API, far, "DELETE", "/api/v3/connections/c", "", "viewer", "pw")
		b.ask(API, far, "GET", "/api/v3/nodes", "", "nobody", "hunter2")
	}
	b.ask(Dashboard, far, "POST", ownPath+"/login", `{"username":"ann","password":"wrong"}`)
	b.ask(Dashboard, far, "POST", ownPath+"/login", `{"username":"ann","password":"hunter2"}`)
	want := []string{
		`user admin|create_user|admin user ann||{"role":"viewer","tags":"","username":"ann"}|ok`,
		`ctl ctl|set_admin_role|admin user ann|{"role":"viewer","tags":"","username":"ann"}|{"role":"operator","tags":"","username":"ann"}|ok`,
		`user admin|update_config|mqtt.allow_anonymous|"auto"|"false"|ok`,
		`api_key admin|update_config|mqtt.pasword||"******"|failed`,
		`api_key operator|create_banned|client_id c||{"by":"somebody else","until":0}|ok`,
		`api_key operator|act_on_clients|c||{"action":"kick","client_ids":["c"],"expected":1}|failed`,
		`user operator|kick_client|c|||failed`,
		`user admin|lookup_app|API key viewer|||ok`,
		`api_key viewer|kickout_connection|c|||denied`,
		`anonymous nobody|login||||denied`,
		`anonymous ann|login||||denied`,
		`user ann|login||||ok`,
	}
	text, got := b.exported(t, "")
	if !slices.Equal(got, want) || strings.Contains(text, "hunter2") || !strings.Contains(text, `"address":"`+far+`"`) {
		t.Errorf("got\n%s\nwant\n%s\nin\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"), text)
	}
	if _, got := b.exported(t, "actor=admin&target=mqtt.&result=failed"); !slices.Equal(got, want[3:4]) {
		t.Errorf("filtered: got %q", got)
	}
	// Pages run through the pending entries and then the replicated ones.
	var actions []string
	for cursor, more := "", true; more; more = cursor != "" {
		var page api.AuditEntries
		testkit.Must(t, json.Unmarshal(b.ask(Control, near, "GET", ownPath+"/audit?limit=3&cursor="+cursor, "").Body.Bytes(), &page))
		for _, e := range page.Items {
			actions = append(actions, e.Action)
		}
		cursor = page.Next
	}
	if len(actions) != len(want) || actions[0] != "login" || actions[len(want)-1] != "create_user" {
		t.Errorf("paged: got %q", actions)
	}
}

func TestRoleChangesApplyToExistingLogins(t *testing.T) {
	b := newBench(t).withAccounts(t)
	token, _, err := b.server.o.Admin.Accounts.NewToken(t.Context(), "operator", "pw")
	testkit.Must(t, err)
	for _, step := range []struct {
		method, path, body string
		status, then       int
	}{
		{"GET", "/api/v3/nodes", "", 200, 200},
		{"PUT", ownPath + "/admins/operator/role", `{"role":"viewer"}`, 204, 403},
		{"PUT", ownPath + "/admins/operator/role", `{"role":"root"}`, 400, 403},
		{"PUT", ownPath + "/admins/admin/role", `{"role":"viewer"}`, 409, 403}, // the last admin
		{"PUT", "/api/v3/users/operator", `{"tags":"administrator"}`, 200, 403},
		{"PUT", "/api/v3/users/operator", `{"tags":"","role":"admin"}`, 200, 200},
		{"DELETE", "/api/v3/users/operator", "", 200, 401},
	} {
		w := b.ask(Control, near, step.method, step.path, step.body)
		then := b.askWithToken(token, "POST", "/api/v3/banned", `{"as":"client_id","who":"c"}`).Code
		if then == http.StatusCreated {
			then = http.StatusOK
		}
		if w.Code != step.status || then != step.then {
			t.Errorf("%s %s %s: got %d %s and then %d, want %d and then %d", step.method, step.path, step.body, w.Code, w.Body, then, step.status, step.then)
		}
	}
}

func TestStreamEndsWhenItsCallerIsDemoted(t *testing.T) {
	b := newBench(t).withAccounts(t)
	b.api("node").handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusOK)
		if _, got := b.exported(t, "action=trace"); len(got) != 1 {
			t.Errorf("while the trace runs, the log has %q", got)
		}
		testkit.Must(t, b.server.o.Admin.Accounts.UpdateUser(t.Context(), "operator", nil, caller.Viewer))
		testkit.Eventually(t, "the trace ends", func() bool { return r.Context().Err() != nil })
	})
	if w := b.ask(Dashboard, far, "GET", "/api/node/trace?client_id=c", "", "operator", "pw"); w.Code != 200 {
		t.Errorf("got %d %s", w.Code, w.Body)
	}
	if entries, _, _ := b.server.o.Admin.Audit.Page(auditlog.Filter{}, "", 10); len(entries) != 1 {
		t.Errorf("got %d entries, want 1", len(entries))
	}
}
