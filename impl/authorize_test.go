package impl

import (
	"cmp"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/impl/admin/accounts"
	"github.com/lacewing-mqtt/lacewing/internal/caller"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/openapi"
)

// publicOperation is an operation of one of the four APIs.
type publicOperation struct {
	*operation
	api string
	ops *operations
}

func publicOperations() (all []publicOperation) {
	for _, api := range []publicOperation{
		{api: "lacewing", ops: operationsLacewing()}, {api: "node", ops: operationsNode()},
		{api: "v5", ops: operationsV5()}, {api: "v4", ops: operationsV4()}, {api: "v3", ops: operationsV3()}, {api: "v2", ops: operationsV2()},
	} {
		first := len(all)
		for _, list := range api.ops.byMethod {
			for _, api.operation = range list {
				all = append(all, api)
			}
		}
		slices.SortFunc(all[first:], func(a, b publicOperation) int {
			return cmp.Or(strings.Compare(a.route.Path, b.route.Path), strings.Compare(a.route.Method, b.route.Method))
		})
	}
	return all
}

// path returns a path of the operation in which every parameter is "x".
func (p publicOperation) path() string {
	m := match{p.operation, map[string]string{}}
	for _, s := range p.segments {
		m.params[s.text] = "x"
	}
	path, _ := p.ops.rewritten(m)
	return path
}

func TestEveryOperationDeclaresARole(t *testing.T) {
	all := publicOperations()
	if len(all) < 180 {
		t.Fatalf("found only %d operations", len(all))
	}
	for _, op := range all {
		name := op.api + " " + op.id
		switch {
		case op.open != (op.role == noRole):
			t.Errorf("%s: x-required-role is %q, but must be none exactly if security is []", name, op.role)
		case !op.role.Valid() && op.role != noRole && op.role != anyRole:
			t.Errorf("%s: x-required-role is %q, want viewer, publisher, operator or admin", name, op.role)
		case op.role == caller.Viewer && op.route.Method != http.MethodGet && op.audit != auditNever:
			t.Errorf("%s: a viewer may call it, so it must change nothing and have x-audit: never", name)
		}
		if op.role.Valid() && op.route.Operation.Responses.Status(http.StatusForbidden) == nil {
			t.Errorf("%s does not document the response 403", name)
		}
		if !slices.Contains([]auditMode{auditNever, auditAlways, auditRequest, auditCoalesce, auditLogin}, op.audit) {
			t.Errorf("%s: unknown x-audit %q", name, op.audit)
		}
	}
	coded := newOperations(embedded(openapi.V3Code.Load()), prefixV3, collapsedPaths)
	for _, op := range all {
		if m, found := coded.find(op.route.Method, op.path()); op.api == "v3" && (!found || !reflect.DeepEqual(m.op.policy, op.policy)) {
			t.Errorf("%s is declared differently in the code dialect", op.id)
		}
	}
}

// The guard prefers the template with the longest literals, and the generated router the one with the earliest. They
// agree on every path if, of any two templates that match it, one has all the literals of the other.
func TestTemplatesAreUnambiguous(t *testing.T) {
	all := publicOperations()
	for i, a := range all {
		for _, b := range all[:i] {
			if a.api != b.api || a.route.Method != b.route.Method || len(a.segments) != len(b.segments) || reflect.DeepEqual(a.policy, b.policy) {
				continue
			}
			overlap, onlyA, onlyB := true, false, false
			for k, s := range a.segments {
				o := b.segments[k]
				overlap = overlap && (s.param || o.param || s.text == o.text)
				onlyA, onlyB = onlyA || !s.param && o.param, onlyB || s.param && !o.param
			}
			if overlap && onlyA == onlyB {
				t.Errorf("%s: one path can match both %s and %s", a.api, a.route.Path, b.route.Path)
			}
		}
	}
}

// withAccounts adds an admin user and an API key for each role. Their names are the role, and their password is "pw".
func (b *bench) withAccounts(t *testing.T) *bench {
	t.Helper()
	service := b.server.o.Admin.Accounts
	testkit.Must(t, b.store.SetUserPassword(t.Context(), "admin", "pw"))
	for _, role := range caller.Roles {
		key := accounts.App{ID: string(role), Secret: "pw", Status: true, Role: role}
		if role == caller.Backend {
			key.Topics = []string{"cp/#"}
		} else if role != caller.Admin {
			testkit.Must(t, service.CreateUser(t.Context(), accounts.NewUser{Name: string(role), Password: "pw", Role: role}))
		}
		_, err := service.CreateApp(t.Context(), key)
		testkit.Must(t, err)
	}
	return b
}

// provisioning has all operations that the role provisioner may use, by API.
var provisioning = map[string]string{
	"v2": "kick_client",
	"v3": `kickout_connection list_banned create_banned delete_banned list_clientid add_clientid update_clientid delete_clientid
		list_username add_username update_username delete_username`,
	"v4": "kick_client list_users create_user get_user update_user delete_user create_access_rule list_access_rules delete_access_rule",
	"v5": `kick_client kick_clients list_bans create_ban delete_ban list_users create_user get_user update_user delete_user import_users
		list_user_rules create_user_rules get_user_rules put_user_rules delete_user_rules`,
	"lacewing": `act_on_clients list_bans create_ban delete_ban list_user_access put_user_access get_user_access delete_user_access
		list_access_groups change_access_groups list_group_memberships list_topic_grants test_login dry_run_access_rules
		list_device_users add_device_user set_device_user_password delete_device_user delete_device_users
		list_device_user_imports import_device_users get_device_user_import cancel_device_user_import`,
}

// stubHandlers replaces the handlers of the APIs other than v2 and v3 with one that sets reached.
func (b *bench) stubHandlers(reached *bool) {
	handler := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { *reached = true; w.WriteHeader(http.StatusNoContent) })
	for _, name := range []string{"node", "lacewing", "v4", "v5"} {
		a := b.api(name)
		a.handler, a.input = handler, &input{ // the requests below are not valid
			prepare: func(*operation, http.ResponseWriter, *http.Request) error { return nil }, explain: func(*operation, error) error { return nil },
		}
	}
	b.checkAPI = func(h http.Handler) http.Handler { return h } // the handler above does not follow the documents
}

func TestEveryOperationWithEveryRole(t *testing.T) {
	b, reached := newBench(t).withAccounts(t), false
	b.stubHandlers(&reached)
	mayUse := map[caller.Role]string{ // by required role
		noRole: "viewer publisher provisioner operator admin", anyRole: "viewer publisher provisioner operator admin",
		caller.Viewer: "viewer operator admin", caller.Publisher: "publisher operator admin", caller.Operator: "operator admin", caller.Admin: "admin",
	}
	for _, op := range publicOperations() {
		for _, role := range slices.DeleteFunc(slices.Clone(caller.Roles), func(r caller.Role) bool { return r == caller.Backend }) { // see scopes_test.go
			for _, k := range []Kind{Dashboard, API} {
				own := op.api != "v2" && op.api != "v3"
				if k == API && (op.api == "node" || op.api == "v5" || op.dashboard || own && op.segments[0].text == "login") {
					continue // not served there
				}
				isAllowed := strings.Contains(mayUse[op.role], string(role)) || role == caller.Provisioner && slices.Contains(strings.Fields(provisioning[op.api]), op.id)
				want := isAllowed && !(op.usersOnly && (k == API && op.api == "lacewing" || op.api == "v5")) // the name is also an API key
				reached = false
				w := b.ask(k, far, op.route.Method, op.path(), "", string(role), "pw")
				if got := w.Code != http.StatusForbidden; got != want || w.Code == http.StatusUnauthorized || own && reached != want {
					t.Errorf("%s %s as %s on listener %d: got %d (handler reached: %v), want allowed = %v", op.route.Method, op.path(), role, k, w.Code, reached, want)
				}
			}
		}
	}
}

func TestUndeclaredRoleDeniesEverybody(t *testing.T) {
	b := newBench(t)
	for _, op := range []*operation{{id: "missing"}, {id: "misspelled", role: "Admin"}, {id: "not open", role: noRole}, {id: "open", open: true}} {
		w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil)
		b.server.guard(call{op: op, api: b.api("v3"), actor: controlActor(r)}, w, r, func(http.ResponseWriter, *http.Request) { t.Errorf("%s: the handler ran", op.id) })
		if w.Code != http.StatusForbidden {
			t.Errorf("%s: got %d, want 403", op.id, w.Code)
		}
	}
}

func TestOtherSpellingsOfAPathNeedTheSameRole(t *testing.T) {
	b := newBench(t).withAccounts(t)
	for _, path := range []string{
		"/api/lacewing/v1/clients/c/queue/", "/api/lacewing/v1/clients/c/%71ueue", "/api/lacewing/v1/clients/a%2Fb/queue", "/api/lacewing/v1/audit/",
		"/api/v3//apps//admin", "/api/v3/%61pps/admin/",
	} {
		if w := b.ask(Dashboard, far, "GET", path, "", "viewer", "pw"); w.Code != http.StatusForbidden {
			t.Errorf("%s: got %d %s, want 403", path, w.Code, w.Body)
		}
	}
}

func TestMetricsNeedAViewer(t *testing.T) {
	b := newBench(t).withAccounts(t)
	for role, want := range map[string]int{"viewer": 200, "publisher": 403, "operator": 200, "admin": 200} {
		if w := b.ask(API, far, "GET", "/metrics", "", role, "pw"); w.Code != want {
			t.Errorf("%s: got %d, want %d", role, w.Code, want)
		}
	}
}

func TestUsersChangeOnlyTheirOwnPassword(t *testing.T) {
	b := newBench(t).withAccounts(t)
	const change = `{"old_pwd":"pw","new_pwd":"new"}`
	for _, api := range []string{"/api/v2", "/api/v3"} {
		if w := b.ask(Dashboard, far, "PUT", api+"/change_pwd/admin", change, "operator", "pw"); w.Code != 403 {
			t.Errorf("%s, another's password: got %d, want 403", api, w.Code)
		}
	}
	b.ask(Dashboard, far, "PUT", "/api/v3/change_pwd/publisher", change, "publisher", "pw")
	if w := b.ask(Dashboard, far, "GET", "/api/lacewing/v1/login", "", "publisher", "new"); !strings.Contains(w.Body.String(), `"role":"publisher"`) {
		t.Errorf("with the new password: got %d %s", w.Code, w.Body)
	}
}

// BenchmarkGuard measures what roles add to an operation that is not audited, such as publishing.
func BenchmarkGuard(b *testing.B) {
	s, w, r := newBench(b).server, httptest.NewRecorder(), httptest.NewRequest("POST", "/api/v3/mqtt/publish", nil)
	m, _ := operationsV3().find(r.Method, r.URL.Path)
	b.ReportAllocs()
	for b.Loop() {
		s.guard(call{match: m, api: s.apis[1], actor: from(r, s.o.Admin.Accounts.UserActor("admin"))}, w, r, func(http.ResponseWriter, *http.Request) {})
	}
}
