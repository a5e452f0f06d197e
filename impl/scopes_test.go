package impl

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

const keysPath = "/api/lacewing/v1/api_keys"

// addKey creates an API key with the secret "pw" and further JSON fields.
func (b *bench) addKey(t *testing.T, id, fields string) {
	t.Helper()
	if w := b.ask(Control, near, "POST", keysPath, `{"id": "`+id+`", "secret": "pw", `+fields+`}`); w.Code != http.StatusOK {
		t.Fatalf("create the key %s: got %d %s", id, w.Code, w.Body)
	}
}

func TestKeyWithTopicsUsesOnlyItsOperations(t *testing.T) {
	const publishing = "publish_message publish_batch "
	const backend = publishing + "send_request get_retained delete_retained list_retained_messages list_stream_messages export_stream get_stream_series "
	allowed := map[string]string{"publisher": publishing, "backend": backend, `backend", "provisioner`: backend + provisioning["lacewing"]}
	for roles, ids := range allowed {
		b, reached := newBench(t), false
		b.addKey(t, "key", `"roles": ["`+roles+`"], "topics": ["#"]`)
		b.stubHandlers(&reached)
		for _, op := range publicOperations() {
			for _, k := range []Kind{Dashboard, API} {
				reached = false
				w := b.ask(k, near, op.route.Method, op.path(), "", "key", "pw")
				b.server.failed.forget()
				want := k == API && op.api == "lacewing" && slices.Contains(strings.Fields(ids), op.id)
				isRefused := !reached && slices.Contains([]int{http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound, http.StatusNotImplemented}, w.Code)
				if isPublic := op.open || op.metrics; !isPublic && (want && !reached || !want && !isRefused) {
					t.Errorf("%s %s as %s on listener %d: got %d, want allowed = %v", op.route.Method, op.path(), roles, k, w.Code, want)
				}
			}
		}
	}
}

func TestRolesAndTopicsOfAKey(t *testing.T) {
	b := newBench(t)
	b.addKey(t, "key", `"role": "viewer"`)
	const key = keysPath + "/key"
	for _, step := range []struct {
		method, path, body string
		status             int
		want               string // the roles and topics afterwards, or "" if they stay
	}{
		{"PATCH", key, `{"topics": ["a/#"]}`, 400, `"role":"viewer","roles":["viewer"]}`},
		{"PATCH", key, `{"role": "backend"}`, 400, ""},
		{"PATCH", key, `{"role": "admin", "roles": ["publisher"]}`, 400, ""},
		{"PATCH", key, `{"role": "operator", "roles": ["viewer"]}`, 204, `"role":"operator","roles":["operator"]}`}, // as read, with one edit
		{"PATCH", key, `{"role": "operator", "roles": ["provisioner", "viewer", "viewer"]}`, 204, `"role":"provisioner","roles":["viewer","provisioner"]}`},
		{"PATCH", key, `{"roles": ["backend"], "topics": ["a/#/b"]}`, 400, ""},
		{"PATCH", key, `{"roles": ["backend"], "topics": ["$delayed/#"]}`, 400, ""},
		{"PATCH", key, `{"roles": ["backend"], "topics": ["a/#"]}`, 204, `"role":"backend","roles":["backend"],"topics":["a/#"]}`},
		{"PATCH", key, `{"topics": []}`, 400, ""},
		{"PATCH", key, `{"name": "other"}`, 204, ""},
		{"PUT", key + "/role", `{"role": "admin"}`, 400, ""},
		{"PUT", "/api/v3/apps/key", `{"role": "operator", "status": true}`, 422, ""},
		{"PUT", "/api/v3/apps/key", `{"role": "publisher", "status": true}`, 200, `"role":"publisher","roles":["publisher"],"topics":["a/#"]}`},
		{"PATCH", key, `{"topics": []}`, 204, `"role":"publisher","roles":["publisher"]}`},
		{"PATCH", key, `{"role": "provisioner", "topics": ["a/#"]}`, 400, ""},
		{"PATCH", key, `{"roles": ["backend", "provisioner"], "topics": ["a/#"]}`, 204, `"roles":["backend","provisioner"],"topics":["a/#"]}`},
		{"PATCH", key, `{"roles": ["provisioner"]}`, 204, `"role":"provisioner","roles":["provisioner"]}`},
		{"PUT", key + "/role", `{"role": "publisher", "topics": ["a/#"]}`, 400, ""},
		{"PUT", key + "/role", `{"role": "publisher"}`, 204, `"role":"publisher","roles":["publisher"]}`},
		{"POST", keysPath, `{"id": "other", "role": "provisioner", "topics": ["a/#"]}`, 400, ""},
		{"POST", keysPath, `{"id": "other", "role": "admin", "ip_allowlist": ["10.0.0.1"]}`, 400, ""},
		{"POST", keysPath, `{"id": "other"}`, 400, ""},
		{"POST", "/api/lacewing/v1/admins", `{"username": "ann", "password": "password-1", "role": "backend"}`, 400, ""},
	} {
		before := b.ask(Control, near, "GET", keysPath, "").Body.String()
		w := b.ask(Control, near, step.method, step.path, step.body)
		if step.want == "" {
			step.want = before[strings.Index(before, `"role":`):]
		}
		if got := b.ask(Control, near, "GET", keysPath, "").Body.String(); w.Code != step.status || !strings.Contains(got, step.want) {
			t.Fatalf("%s %s %s: got %d %s and then %s, want %d and %s", step.method, step.path, step.body, w.Code, w.Body, got, step.status, step.want)
		}
	}
	if stored, _ := b.store.View().Application("key"); stored.IsScoped() || stored.Role != "publisher" {
		t.Errorf("a key with one role is stored as %+v, want only its role", stored)
	}
}

func TestSeveralRolesKeepTheLimitsOfEach(t *testing.T) {
	b := newBench(t)
	w := b.ask(Control, near, "POST", keysPath, `{"id": "fleet", "secret": "pw", "roles": ["backend", "provisioner"], "topics": ["cp/#"]}`)
	if !strings.Contains(w.Header().Get("Warning"), "provisioner") {
		t.Errorf("got %d with %v, want a warning", w.Code, w.Header())
	}
	b.addKey(t, "wide", `"roles": ["operator", "provisioner"]`)
	for _, c := range []struct {
		key, path, body string
		status          int
		want            string
	}{
		{"fleet", "clients/actions", `{"action": "end_session", "client_ids": ["cp1"], "expected": 0}`, 403, "operator"},
		{"wide", "clients/actions", `{"action": "end_session", "client_ids": ["cp1"], "expected": 0}`, 200, ""},
		{"fleet", "explain", `{}`, 403, `viewer, operator or admin, and \"fleet\" has the role backend and provisioner`},
	} {
		if w := b.ask(API, far, "POST", "/api/lacewing/v1/"+c.path, c.body, c.key, "pw"); w.Code != c.status || !strings.Contains(w.Body.String(), c.want) {
			t.Errorf("%s %s as %s: got %d %s, want %d %s", c.path, c.body, c.key, w.Code, w.Body, c.status, c.want)
		}
	}
	if err := b.store.SetApplicationRole(t.Context(), "fleet", "", nil); err == nil {
		t.Error("an import can make a key with topics an admin")
	}
	testkit.Must(t, b.store.SetApplicationRole(t.Context(), "wide", "viewer", nil))
	if stored, _ := b.store.View().Application("wide"); stored.IsScoped() {
		t.Errorf("got %+v, want only the role viewer", stored)
	}
}
