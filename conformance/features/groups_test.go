package features

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

const (
	groupsPath   = "lacewing/v1/acl/groups"
	noRetainRule = `{"permission": "allow", "action": "all_no_retain", "topic": "hp/1/cmd"}`
)

func TestBadChangeOfGroupsChangesNothing(t *testing.T) {
	b := start(t)
	for change, want := range map[string]string{
		`"add_members": [{"username": "ann"}]`:                                                "status 404",
		`"rules": [], "remove_rules": [` + noRetainRule + `]`:                                 "status 404",
		`"rules": [{"permission": "deny", "action": "all", "topic": "a"}]`:                    "only allow rules",
		`"rules": [{"permission": "allow", "action": "all", "topic": "a/#/b"}]`:               "not a valid topic filter",
		`"rules": [{"permission": "allow", "action": "all", "topic": "a", "retain": true}]`:   "status 400",
		`"rules": [], "add_members": [{"username": "ann", "until": "2001-01-01T00:00:00Z"}]`:  "in the past",
		`"rules": [], "add_members": [{"username": "ann", "until": "0001-01-01T00:00:00Z"}]`:  "in the past",
		`"rules": [], "add_members": [{"username": "ann", "untill": "2099-01-01T00:00:00Z"}]`: "status 400",
		`"rules": []}, {"name": "g", "rules": []`:                                             "appears twice",
	} {
		b.wantResponse("PATCH", groupsPath, `{"items": [{"name": "first", "rules": []}, {"name": "g", `+change+`}]}`, want)
	}
	b.wantResponse("GET", groupsPath, "", `"total":0`)
}

func TestWarningsAboutGroups(t *testing.T) {
	b := start(t)
	b.wantResponse("PUT", "lacewing/v1/acl/users", `{"items": [{"username": "ann", "rules": [{"permission": "deny", "action": "all", "topic": "hp/#"}]}]}`, "status 200")
	b.wantResponse("PATCH", groupsPath, `{"items": [{"name": "g", "rules": [`+noRetainRule+`], "add_members": [{"username": "ann"}], "remove_members": ["bob"]}]}`,
		"(deny all hp/#) takes precedence", `joining confines user \"ann\"`, "was not a member")
	const overridden = `does not apply to everybody: group \"g\" is checked first`
	b.wantResponse("PUT", "lacewing/v1/acl", `{"text": "{deny, all, publish, [\"hp/+/cmd\"]}."}`, overridden)
	b.wantResponse("PUT", "lacewing/v1/acl/all_clients", `{"rules": [{"permission": "deny", "action": "publish", "topic": "hp/+/cmd"}]}`, overridden)
	b.wantResponse("GET", "lacewing/v1/audit?action=change_access_groups", "", "access groups g", "add_members", "hp/1/cmd")
}

func TestOlderAPIsKeepTheRetainCondition(t *testing.T) {
	b := start(t, "plugins.loaded=dashboard,auth_username")
	const v5 = "v5/authorization/sources/built_in_database/rules/users/ann"
	b.wantResponse("PUT", v5, `{"rules": [{"permission": "allow", "action": "all", "topic": "hp/1/cmd", "retain": false}]}`, "status 204")
	b.wantResponse("POST", "lacewing/v1/device_users", `{"name": "ann", "password": "1"}`, "status 204")
	c, err := b.dialAs(packet.Connect{Version: packet.V5, ClientID: "ann", Username: "ann", Password: []byte("1")})
	testkit.Must(t, err)
	for _, request := range [][4]string{
		{"GET", v5, "", `"retain":false`},
		{"GET", "lacewing/v1/acl/user?username=ann", "", `"all_no_retain"`},
		{"GET", "v4/acl/username/ann", "", `"retain":false`},
		{"PUT", v5, `{"rules": [{"permission": "allow", "action": "publish", "topic": "hp/1/cmd"}]}`, "status 204"},
		{"POST", "v4/acl", `{"username": "ann", "topic": "hp/1/cmd", "action": "pubsub", "access": "allow"}`, `"result":"ok"`},
		{"PUT", v5, `{"rules": [{"permission": "allow", "action": "publish", "topic": "hp/1/cmd", "retain": true}]}`, "status 400"},
	} {
		b.wantResponse(request[0], request[1], request[2], request[3])
		if plain, retained := c.Publish("hp/1/cmd", 1, false, "x"), c.Publish("hp/1/cmd", 1, true, "x"); plain != nil || retained == nil {
			t.Errorf("after %q: got %v, and %v with the retain flag", request, plain, retained)
		}
	}
	b.wantResponse("PUT", v5, `{"rules": [{"permission": "allow", "action": "publish", "topic": "hp/1/cmd", "retain": "all"}]}`, "status 204")
	testkit.Must(t, c.Publish("hp/1/cmd", 1, true, "x"))
}

func TestProvisionerManagesAndTestsGroups(t *testing.T) {
	b := start(t, "plugins.loaded=dashboard,auth_username")
	_, created, _ := strings.Cut(b.callAs("admin", "POST", "lacewing/v1/api_keys", `{"id": "shop", "roles": ["backend", "provisioner"], "topics": ["hp/#"]}`), ": ")
	var key struct{ Secret string }
	testkit.Must(t, json.Unmarshal([]byte(created), &key))
	const test, ann = "lacewing/v1/auth/test", `{"client_id": "app", "username": "ann", `
	for _, c := range [][4]string{
		{"POST", "lacewing/v1/device_users", `{"name": "ann", "password": "1"}`, "status 204"},
		{"PATCH", groupsPath, `{"items": [{"name": "g", "rules": [` + noRetainRule + `], "add_members": [{"username": "ann"}]}]}`, "status 200"},
		{"POST", test, ann + `"topic": "hp/1/cmd"}`, `group \"g\": allow all no-retain hp/1/cmd`},
		{"POST", test, ann + `"topic": "hp/+/cmd"}`, "turn on acl_wide_filters"},
		{"POST", test, ann + `"topic": "hp/1/cmd", "password": "1"}`, "status 403"},
		{"POST", test, ann + `"topic": "other"}`, "status 403"},
		{"POST", test, `{"client_id": "app", "topic": "hp/1/cmd"}`, "status 400"},
		{"GET", "lacewing/v1/acl/grants?topic=hp/1/cmd", "", `"username":"ann"`},
		{"GET", "lacewing/v1/acl/grants?topic=%23", "", "status 403"},
	} {
		if got := b.callWith("shop", key.Secret, c[0], c[1], c[2]); !strings.Contains(got, c[3]) {
			t.Errorf("%q: got %s", c, got)
		}
	}

	c, err := b.dialAs(packet.Connect{Version: packet.V5, ClientID: "app", Username: "ann", Password: []byte("1")})
	testkit.Must(t, err)
	if c.Subscribe("hp/+/cmd", 0) == nil {
		t.Error("a wide filter was granted")
	}
	b.wantResponse("GET", "lacewing/v1/events?client_id=app", "", "turn on acl_wide_filters")

	b.wantResponse("DELETE", "v4/auth_username/ann", "", "status 200")
	b.wantResponse("POST", "lacewing/v1/device_users", `{"name": "ann", "password": "1"}`, "status 204")
	c, err = b.dialAs(packet.Connect{Version: packet.V5, ClientID: "heir", Username: "ann", Password: []byte("1")})
	testkit.Must(t, err)
	if c.Publish("hp/1/cmd", 1, false, "x") == nil {
		t.Error("a new user has inherited a membership")
	}
}

func TestExportAndImportOfGroups(t *testing.T) {
	t.Parallel()
	b, file := nodetest.Start(t), filepath.Join(t.TempDir(), "lists.json")
	testkit.WriteFile(t, file, []byte(`[{"username": " pump ", "rules": [`+noRetainRule+`]}, {"group": "g", "rules": [`+noRetainRule+`],
		"members": [{"username": "ann"}, {"username": "bob", "until": "2099-01-01T00:00:00Z"}, {"username": "late", "until": "2001-01-01T00:00:00Z"}]}]`))
	run(t, b, "1 user and 1 group", "acl", "user", "import", file)
	run(t, b, "no-retain", "acl", "user", "show", "pump")
	run(t, b, "3 users and 1 group", "acl", "user", "export", file)

	run(t, b, "eve is a member", "acl", "group", "join", "eve", "g")
	run(t, b, "bob is a member", "acl", "group", "join", "bob", "g")
	run(t, b, "not a valid time", "acl", "group", "join", "bob", "g", "--until", "")
	run(t, b, "is not a rule", "acl", "group", "set", "g", "allow publish hp/1/cmd no-retain")
	run(t, b, "stored 1 rule", "acl", "group", "set", "g", "allow all hp/#")
	run(t, b, "wider rule", "acl", "group", "move", "g", "other", "hp/1/#")

	run(t, b, "3 users and 1 group", "acl", "user", "import", file)
	run(t, b, "no-retain", "acl", "group", "show", "g")
	run(t, b, "no memberships", "acl", "group", "members", "--member", "eve")
	run(t, b, "2099-01-01T00:00:00Z", "--json", "acl", "group", "members", "g")
}
