package operations

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simnet"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/openapi"
)

// apiCall is a request for an operation, whose method and path come from its document.
type apiCall struct {
	operation string // the document and the operation ID
	args      string // the values of the path parameters and then the query, separated by spaces
	body      string
}

// documented is an operation in its document.
type documented struct {
	method, path, tag string
	isSafe            bool
}

func loadOperations(t *testing.T) map[string]documented {
	all := map[string]documented{}
	for _, d := range []openapi.Document{openapi.V2, openapi.V3Items, openapi.V4, openapi.V5, openapi.Lacewing, openapi.Node} {
		doc, err := d.Load()
		testkit.Must(t, err)
		for path, item := range doc.Paths.Map() {
			for method, op := range item.Operations() {
				isSafe := method == http.MethodGet || op.Extensions["x-safe"] == true || op.Extensions["x-required-role"] == "none"
				all[string(d)+" "+op.OperationID] = documented{method, doc.Servers[0].URL + path, op.Tags[0], isSafe}
			}
		}
	}
	return all
}

func (c apiCall) send(t *testing.T, operations map[string]documented, n *clustertest.Node) testkit.Response {
	t.Helper()
	op := operations[c.operation]
	for arg := range strings.FieldsSeq(c.args) {
		if before, rest, isTemplate := strings.Cut(op.path, "{"); isTemplate {
			_, after, _ := strings.Cut(rest, "}")
			op.path = before + arg + after
		} else {
			op.path += "?" + arg
		}
	}
	var body any
	if c.body != "" {
		body = json.RawMessage(c.body)
	}
	r, err := n.Call(op.method, op.path, body)
	testkit.Must(t, err)
	return r
}

const (
	builtIn  = "password_based:built_in_database"
	oneRule  = `[{"permission": "allow", "action": "publish", "topic": "a"}]`
	twoRules = `[{"permission": "allow", "action": "publish", "topic": "a"}, {"permission": "deny", "action": "all", "topic": "#"}]`
)

// accessChanges has a request for each operation that changes access. Each one changes something, and the list can be repeated.
var accessChanges = []apiCall{
	{"lacewing create_ban", "", `{"type": "client_id", "value": "b"}`},
	{"lacewing create_ban", "", `{"type": "username", "value": "b", "disconnect": true}`},
	{"lacewing delete_ban", "type=client_id&value=b", ""},
	{"v3 create_banned", "", `{"as": "client_id", "who": "b"}`},
	{"v3 delete_banned", "b as=client_id", ""},
	{"v5 delete_ban", "username b", ""},
	{"v5 create_ban", "", `{"as": "peerhost_net", "who": "192.0.2.0/24"}`},
	{"v5 delete_ban", "peerhost_net 192.0.2.0%2F24", ""},
	{"node import_batch", "", `{"again": true, "bans": [{"as": "username", "who": "b"}]}`},
	{"lacewing delete_ban", "type=username&value=b", ""},

	{"lacewing add_device_user", "", `{"name": "u", "password": "1"}`},
	{"lacewing set_device_user_password", "", `{"name": "u", "password": "2"}`},
	{"lacewing set_device_user_superuser", "", `{"name": "u", "superuser": true}`},
	{"lacewing delete_device_user", "name=u", ""},
	{"lacewing import_device_users", "", `[{"username": "u", "password": "1"}]`},
	{"v5 import_users", builtIn + " type=plain", `[{"user_id": "u", "password": "2"}]`},
	{"lacewing delete_device_users", "", `{"names": ["u"]}`},
	{"v3 add_username", "", `{"username": "u", "password": "1"}`},
	{"v3 update_username", "u", `{"password": "2"}`},
	{"v3 delete_username", "u", ""},
	{"v3 add_clientid", "", `{"clientid": "u", "password": "1"}`},
	{"v3 update_clientid", "u", `{"password": "2"}`},
	{"v3 delete_clientid", "u", ""},
	{"v4 create_user", "", `{"username": "u", "password": "1"}`},
	{"v4 update_user", "u", `{"password": "2"}`},
	{"v4 delete_user", "u", ""},
	{"v5 create_user", builtIn, `{"user_id": "u", "password": "1"}`},
	{"v5 update_user", builtIn + " u", `{"password": "2"}`},
	{"v5 delete_user", builtIn + " u", ""},

	{"lacewing put_access_rules", "", `{"text": "{allow, all}."}`},
	{"lacewing roll_back_access_rules", "", `{"version": 0}`},
	{"lacewing put_access_rules", "", `{"text": "{allow, all}."}`},
	{"v5 delete_source", "file", ""},
	{"lacewing put_user_access", "", `{"items": [{"username": "u", "rules": ` + oneRule + `}]}`},
	{"lacewing delete_user_access", "username=u", ""},
	{"lacewing put_common_access", "", `{"rules": ` + oneRule + `}`},
	{"v5 put_common_rules", "", `{"rules": ` + twoRules + `}`},
	{"v5 delete_common_rules", "", ""},
	{"v4 create_access_rule", "", `{"username": "u", "topic": "a", "action": "pub", "access": "allow"}`},
	{"v4 delete_access_rule", "u a", ""},
	{"v5 create_user_rules", "", `[{"username": "u", "rules": ` + oneRule + `}]`},
	{"v5 put_user_rules", "u", `{"username": "u", "rules": ` + twoRules + `}`},
	{"v5 delete_user_rules", "u", ""},
	{"v5 put_user_rules", "u", `{"username": "u", "rules": ` + oneRule + `}`},
	{"v5 delete_all_rules", "", ""},
	{"lacewing change_access_groups", "", `{"items": [{"name": "g", "rules": ` + oneRule + `, "add_members": [{"username": "m"}]}]}`},
	{"lacewing change_access_groups", "", `{"items": [{"name": "g", "delete": true}]}`},

	{"lacewing create_api_key", "", `{"id": "k", "role": "viewer"}`},
	{"lacewing update_api_key", "k", `{"enabled": false}`},
	{"lacewing set_api_key_role", "k", `{"role": "provisioner"}`},
	{"lacewing delete_api_key", "k", ""},
	{"v3 add_app", "", `{"app_id": "k"}`},
	{"v3 update_app", "k", `{"status": false}`},
	{"v3 del_app", "k", ""},
	{"lacewing create_admin", "", `{"username": "a", "password": "password-1", "role": "viewer"}`},
	{"lacewing set_admin_role", "a", `{"role": "operator"}`},
	{"v5 change_pwd", "a", `{"old_pwd": "password-1", "new_pwd": "password-2"}`},
	{"node set_password", "a", `{"password": "password-3"}`},
	{"lacewing delete_admin", "a", ""},
	{"v3 create_user", "", `{"username": "a", "password": "password-1"}`},
	{"v3 update_user", "a", `{"tags": "t", "role": "viewer"}`},
	{"v3 change_pwd", "a", `{"old_pwd": "password-1", "new_pwd": "password-2"}`},
	{"v3 delete_user", "a", ""},
	{"v2 create_user", "", `{"username": "a", "password": "password-1", "tags": ""}`},
	{"v2 update_user", "a", `{"tags": "t", "role": "viewer"}`},
	{"v2 change_pwd", "a", `{"old_pwd": "password-1", "new_pwd": "password-2"}`},
	{"v2 delete_user", "a", ""},
}

// otherTags are the tags of the operations that change no access. An operation with any other tag needs a row or an exemption.
var otherTags = strings.Fields(`Topics Clients Tenants Streams Rules Cluster Overrides Connectors Integrations Locks Messages Subscriptions Connections
	Plugins Configuration Node Sessions Retained Peers`)

// exemptions says why an operation has no row in accessChanges.
var exemptions = map[string]string{
	"lacewing cancel_device_user_import": "it stores nothing",
	"v5 clear_cache":                     "it stores nothing",
	"lacewing forget_site":               "it changes no access",
	"lacewing log_out":                   "the lease covers logouts",
	"v5 create_authenticator":            "it changes settings",
	"v5 create_source":                   "it changes settings",
	"v5 update_source":                   "it changes settings",
	"v5 update_settings":                 "it changes settings",
	"node import_setup":                  "it changes settings",
	"node restore":                       "all nodes apply a restore before it returns",
	"node restore_full":                  "all nodes apply a restore before it returns",
	"node accept_restore":                "it changes no access",
}

// describeAccess returns all of a node's metadata that decide about access.
func describeAccess(n *clustertest.Node) string {
	v := n.Running().Services().Cluster.Store.View()
	bans, _ := v.Bans(time.Now(), 0, -1)
	byName, _ := v.Credentials("auth_username", 0, -1)
	byID, _ := v.Credentials("auth_clientid", 0, -1)
	users, _ := v.Users(0, -1)
	keys, _ := v.Applications(0, -1)
	text, _ := json.Marshal([]any{bans, byName, byID, users, keys, v.AccessVersions(), v.AccessList("u"), v.AccessList(""), v.Group("g")})
	return string(text)
}

// awaitImport returns the pending nodes of the import that a response has started.
func awaitImport(t *testing.T, n *clustertest.Node, r testkit.Response) string {
	var status api.DeviceUserImport
	testkit.Must(t, r.Decode(&status))
	for status.State == api.UserImportHashing || status.State == api.UserImportStoring {
		time.Sleep(10 * time.Millisecond) // simulated
		testkit.Must(t, n.Get("/api/lacewing/v1/device_users/imports/"+status.Id, &status))
	}
	return strings.Join(status.PendingNodes, ", ")
}

// startThree starts a cluster, and returns its leader and its followers.
func startThree(t *testing.T, settings ...string) (cl *clustertest.Cluster, leader, follower, other *clustertest.Node) {
	cl = clustertest.Simulated.StartValidated(t, settings, settings, settings)
	leader = cl.Nodes[0].AwaitLeader()
	return cl, leader, cl.Others(leader)[0], cl.Others(leader)[1]
}

// cutOff silences a node for the other nodes. Its clients still reach it.
func cutOff(cl *clustertest.Cluster, n *clustertest.Node) {
	cl.Site.SetPaths(n.Machine, simnet.Path{Cut: true})
}

func awaitMarkedDown(t *testing.T, asked *clustertest.Node, n *clustertest.Node) {
	id := n.Running().Services().Cluster.Store.NodeID()
	for deadline := time.Now().Add(time.Minute); !asked.Running().Services().Cluster.IsDeclaredDown(id); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("%s is not declared down", n.Name)
		}
	}
}

func TestChangesOfAccessAreConfirmed(t *testing.T) {
	operations := loadOperations(t)
	for name, op := range operations {
		hasRow := slices.ContainsFunc(accessChanges, func(c apiCall) bool { return c.operation == name })
		isBetweenNodes := strings.Contains(op.path, "/peer/")
		if !op.isSafe && !isBetweenNodes && !slices.Contains(otherTags, op.tag) && hasRow == (exemptions[name] != "") {
			t.Errorf("%s needs either a row in accessChanges or an exemption", name)
		}
	}
	simcluster.Bubble(t, func(t *testing.T) {
		cl, leader, follower, slow := startThree(t, "plugins.loaded=dashboard,auth_username,auth_clientid", "mqtt.user_acl=off")
		change := func(c apiCall, through *clustertest.Node) (pending string) {
			before := describeAccess(through)
			r := c.send(t, operations, through)
			if pending = r.Header.Get("X-Cluster-Pending"); r.Status == http.StatusAccepted {
				pending = awaitImport(t, through, r)
			}
			if r.Status/100 != 2 || describeAccess(through) == before {
				t.Fatalf("%s has changed nothing: %d %s", c.operation, r.Status, r.Body)
			}
			return pending
		}

		cl.Site.SetPath(leader.Machine.IP, slow.Machine.IP, simnet.Path{Latency: 200 * time.Millisecond})
		for _, c := range accessChanges {
			if pending := change(c, follower); pending != "" || describeAccess(slow) != describeAccess(follower) {
				t.Errorf("%s has returned before a slow node had the change; pending: %q", c.operation, pending)
			}
		}

		cutOff(cl, slow)
		began := time.Now()
		if pending := change(accessChanges[0], leader); pending != slow.Name || time.Since(began) > 7*time.Second { // 1.1 s are for its lease
			t.Errorf("with a silent node, got the pending nodes %q after %v", pending, time.Since(began))
		}
		awaitMarkedDown(t, leader, slow)
		for _, c := range accessChanges[1:] {
			began := time.Now()
			if pending := change(c, leader); pending != slow.Name || time.Since(began) > time.Second {
				t.Errorf("%s: with a node that is down, got the pending nodes %q after %v", c.operation, pending, time.Since(began))
			}
		}
		cl.Site.Heal()
	})
}

func withUsername(name string) clustertest.Option {
	return func(p *packet.Connect) { p.Username, p.HasUsername = name, true }
}

func TestLateNodeDisconnectsWhatItHasAdmittedAgainstABan(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl, leader, _, late := startThree(t, clustertest.OneCopy)
		earlier := late.Connect("earlier", withUsername("eve"))
		cutOff(cl, late)
		awaitMarkedDown(t, leader, late)
		leader.MustCall("POST", "/api/v3/banned", map[string]string{"as": "username", "who": "eve"})
		leader.MustCall("POST", "/api/v3/banned", map[string]string{"as": "client_id", "who": "pump"})
		admitted := []*testclient.Client{late.Connect("later", withUsername("eve")), late.Connect("pump")}
		cl.Site.Heal()
		for i, c := range admitted {
			select {
			case <-c.Over():
			case <-time.After(time.Minute):
			}
			if reason, ended := clustertest.DisconnectReason(c); !ended || reason != packet.NotAuthorized {
				t.Errorf("client %d: got the reason %v, and ended=%v", i, reason, ended)
			}
		}
		if err := earlier.Subscribe("a", 0); err != nil {
			t.Errorf("a ban without disconnect has ended an earlier connection: %v", err)
		}
	})
}

// clientCalls has a request for each operation that looks for one client on all nodes. ID stands for its client ID.
var clientCalls = []apiCall{
	{"lacewing get_client", "ID", ""},
	{"lacewing get_client_queue", "ID", ""},
	{"lacewing subscribe_client", "ID", `{"subscriptions": [{"filter": "a"}]}`},
	{"lacewing unsubscribe_client", "ID filter=a", ""},
	{"v5 get_client", "ID", ""},
	{"v5 list_client_subscriptions", "ID", ""},
	{"v5 subscribe_one", "ID", `{"topic": "a"}`},
	{"v4 get_client", "ID", ""},
	{"v3 lookup_connections", "ID", ""},
	{"v3 lookup_session", "ID", ""},
	{"v3 lookup_client_subscriptions", "ID", ""},
	{"v3 mqtt_subscribe", "", `{"client_id": "ID", "topic": "a"}`},
	{"v3 clean_acl_cache", "ID a", ""},
	{"v2 lookup_client", "ID", ""},
	{"v2 lookup_session", "ID", ""},
	{"v2 lookup_subscriptions", "ID", ""},
	{"lacewing act_on_clients", "", `{"action": "kick", "client_ids": ["ID"], "expected": 1}`},
	{"v5 kick_client", "ID", ""},
	{"v5 kick_clients", "", `["ID"]`},
	{"v4 kick_client", "ID", ""},
	{"v3 kickout_connection", "ID", ""},
	{"v2 kick_client", "ID", ""},
}

func TestAbsenceIsCertain(t *testing.T) {
	operations := loadOperations(t)
	simcluster.Bubble(t, func(t *testing.T) {
		cl, leader, follower, silent := startThree(t, clustertest.OneCopy)
		// Each call has its own client, and all run at once, because the node is marked down within seconds.
		callAll := func(prefix string) (responses []testkit.Response, longest time.Duration) {
			responses = make([]testkit.Response, len(clientCalls))
			began, done := time.Now(), make(chan struct{})
			for i, c := range clientCalls {
				id := fmt.Sprint(prefix, i)
				c.args, c.body = strings.ReplaceAll(c.args, "ID", id), strings.ReplaceAll(c.body, "ID", id)
				go func() {
					defer func() { done <- struct{}{} }()
					responses[i] = c.send(t, operations, leader)
				}()
			}
			for range clientCalls {
				<-done
			}
			return responses, time.Since(began)
		}
		for i := range clientCalls {
			follower.Connect(fmt.Sprint("reachable", i))
			silent.Connect(fmt.Sprint("hidden", i))
		}
		unknown, _ := callAll("hidden-not")

		cutOff(cl, silent)
		responses, took := callAll("reachable")
		for i, r := range responses {
			if r.Status/100 != 2 || took > 500*time.Millisecond {
				t.Errorf("%s for a client of a responding node: got %d %s within %v", clientCalls[i].operation, r.Status, r.Body, took)
			}
		}
		responses, _ = callAll("hidden")
		for i, r := range responses {
			if r.Status != http.StatusServiceUnavailable || r.Header.Get("Retry-After") == "" || !strings.Contains(r.Body, silent.Name) {
				t.Errorf("%s for a client of a silent node: got %d %s", clientCalls[i].operation, r.Status, r.Body)
			}
		}
		wantList := func(isWorthRepeating bool) {
			t.Helper()
			h := leader.MustCall("GET", "/api/lacewing/v1/clients", nil).Header
			if h.Get("X-Cluster-Partial") != silent.Name || (h.Get("Retry-After") != "") != isWorthRepeating {
				t.Errorf("the list has the headers %v", h)
			}
		}
		wantList(true)

		awaitMarkedDown(t, leader, silent)
		wantList(false)
		responses, _ = callAll("hidden")
		for i, r := range responses {
			if r.Status != unknown[i].Status {
				t.Errorf("%s after the node is marked down: got %d %s, want %d", clientCalls[i].operation, r.Status, r.Body, unknown[i].Status)
			}
		}

		cutOff(cl, follower) // nobody can mark it down
		if r, err := leader.Call("GET", "/api/lacewing/v1/clients/reachable0", nil); r.Status != http.StatusServiceUnavailable {
			t.Errorf("just after the loss of the quorum: got %d %s", r.Status, cmp.Or(r.Body, fmt.Sprint(err)))
		}
		awaitMarkedDown(t, leader, follower)
		if r, err := leader.Call("GET", "/api/lacewing/v1/clients/reachable0", nil); r.Status != http.StatusNotFound {
			t.Errorf("long after the loss of the quorum: got %d %s", r.Status, cmp.Or(r.Body, fmt.Sprint(err)))
		}
		cl.Site.Heal()
	})
}
