package features

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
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
	const test, dryRun, ann = "lacewing/v1/auth/test", "lacewing/v1/acl/dry_run", `{"client_id": "app", "username": "ann", `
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
		{"POST", dryRun, `{"text": "{deny, all}."}`, "status 403"},
		{"POST", dryRun, `{"all_clients": {"rules": []}}`, "status 403"},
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

	b.wantResponse("POST", "lacewing/v1/explain", `{"topic": "hp/1/cmd", "publisher": "app", "retain": true}`, "publish without the retain flag", "no-retain hp/1/cmd")

	testkit.Must(t, c.Subscribe("hp/1/cmd", 0))
	got := b.callWith("shop", key.Secret, "POST", dryRun, `{"groups": [{"name": "g", "delete": true}]}`)
	if !strings.Contains(got, `"clients":1`) || !strings.Contains(got, `"items":[]`) {
		t.Errorf("a dry run must count the clients for a provisioner, and name none: got %s", got)
	}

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

func TestFailedImportChangesNothing(t *testing.T) {
	t.Parallel()
	b, file := nodetest.Start(t), filepath.Join(t.TempDir(), "lists.json")
	run(t, b, "stored 1 rule", "acl", "group", "set", "g", "allow subscribe hp/1/state")
	run(t, b, "ann is a member", "acl", "group", "join", "ann", "g")
	before := ctlOutput(t, b, "acl", "user", "export")
	repeat := func(n int, format string) string {
		var all []string
		for i := range n {
			all = append(all, fmt.Sprintf(format, i))
		}
		return strings.Join(all, ",")
	}
	const badRule = `{"permission": "allow", "action": "subscribe", "topic": "hp/#/x"}`
	for _, c := range []struct{ entries, want string }{
		{`{"group": "g", "rules": [` + badRule + `], "members": [{"username": "u9"}]}`, "not a valid topic filter"},
		{`{"group": "g", "rules": [{"permission": "deny", "action": "all", "topic": "a"}], "members": []}`, "only allow rules"},
		{`{"group": "g", "rules": [], "members": [{"username": "u9"}, {"username": "u9"}]}`, "appears twice"},
		{`{"group": "g", "rules": [], "members": [{"username": "u9\r"}]}`, "control characters"},
		{`{"group": "g", "rules": [], "members": [` + repeat(5000, `{"username": "u%d"}`) + `, {}]}`, "is empty"},
		{`{"group": "g", "rules": [` + repeat(101, `{"permission": "allow", "action": "all", "topic": "%d"}`) + `], "members": []}`, "at most 100 rules"},
		{repeat(1000, `{"group": "g%d", "rules": [], "members": [{"username": "ann"}]}`), "more than 1000 groups"},
		{repeat(1000, `{"username": "u%d", "rules": []}`) + `, {"username": "last", "rules": [` + badRule + `]}`, "not a valid topic filter"},
	} {
		testkit.WriteFile(t, file, []byte(`[{"username": "pump", "rules": [`+noRetainRule+`]}, `+c.entries+`]`))
		if got := ctlOutput(t, b, "acl", "user", "import", file); !strings.Contains(got, c.want) || !strings.Contains(got, "nothing was changed") {
			t.Errorf("%.100s: got %.300q, want %q", c.entries, got, c.want)
		}
		if after := ctlOutput(t, b, "acl", "user", "export"); after != before {
			t.Fatalf("%.100s: the export has changed from %s to %.500s", c.entries, before, after)
		}
	}
}

func TestImportWarnsOfASecondOwner(t *testing.T) {
	t.Parallel()
	b, file := nodetest.Start(t), filepath.Join(t.TempDir(), "lists.json")
	run(t, b, "stored 1 rule", "acl", "group", "set", "seller", "allow subscribe hp/1/state")
	run(t, b, "1 group", "acl", "user", "export", file)
	run(t, b, "stored 0 rules", "acl", "group", "set", "buyer")
	run(t, b, "moved 1 rule", "acl", "group", "move", "seller", "buyer", "hp/1/#")
	run(t, b, `group "seller" gains a rule for "hp/1/state", and group "buyer", which is not in the file, keeps`, "acl", "user", "import", file)
	if got := ctlOutput(t, b, "acl", "user", "import", file); strings.Contains(got, "warning") {
		t.Errorf("an import that changes nothing: got %q", got)
	}
}

func TestDistantTimesBreakNoListing(t *testing.T) {
	b := start(t)
	const distant, shown = `"9999-12-31T23:59:59-05:00"`, `"9999-12-31T23:59:59Z"`
	b.wantResponse("PATCH", groupsPath, `{"items": [{"name": "g", "rules": [`+noRetainRule+`], "add_members": [{"username": "ann", "until": `+distant+`}]}]}`, "status 200")
	b.wantResponse("POST", "lacewing/v1/bans", `{"type": "username", "value": "eve", "until": `+distant+`}`, "status 200")
	b.wantResponse("POST", "lacewing/v1/api_keys", `{"id": "k", "roles": ["viewer"], "expires": `+distant+`}`, "status 20")
	for _, path := range []string{"acl/memberships", "acl/grants?topic=hp/1/cmd", "bans", "api_keys"} {
		b.wantResponse("GET", "lacewing/v1/"+path, "", "status 200", shown)
	}
	b.wantResponse("GET", "lacewing/v1/audit", "", "status 200")
}

func TestMistakesInGroupCommands(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	run(t, b, "stored 0 rules", "acl", "group", "set", "g")
	for _, command := range [][]string{{"acl", "group", "join", "ann", "g", "--until"}, {"banned", "add", "username", "eve", "--until"}, {"apikeys", "add", "k", "--expires"}} {
		run(t, b, "not in milliseconds", append(command, "1900000000000")...)
		run(t, b, "not a valid time", append(command, "6M")...)
	}
	for _, name := range []string{"u5\r", "u5 ", "\ufeffu5"} {
		run(t, b, "control characters", "acl", "group", "join", name, "g")
	}
	run(t, b, "control character", "acl", "group", "set", "g", "allow publish hp/x\r")
	run(t, b, "no memberships", "acl", "group", "members")
	for _, action := range []string{"publish no_retain", "publish noretain", "publish No-Retain", "publish_no_retain"} {
		run(t, b, "stored 1 rule", "acl", "group", "set", "g", "allow "+action+" hp/x")
		run(t, b, `"publish_no_retain"`, "--json", "acl", "group", "show", "g")
	}
	run(t, b, "is not a rule", "acl", "group", "set", "g", "allow publish hp/x no_retain")

	until := time.Date(2099, 1, 1, 0, 0, 0, 0, time.UTC)
	withZone := until.Local().Format(time.RFC3339)
	run(t, b, withZone, "acl", "group", "join", "ann", "g", "--until", until.Format(time.RFC3339))
	run(t, b, withZone, "acl", "group", "members")
	run(t, b, "was to expire at 2099-01-01T00:00:00Z, and is permanent now", "acl", "group", "join", "ann", "g")
	run(t, b, "was permanent, and expires now", "acl", "group", "join", "ann", "g", "--until", "7d")
	run(t, b, "also has the rules of its groups", "acl", "user", "list")
}

func TestWarningsAboutMembersAndMoves(t *testing.T) {
	b := start(t, "plugins.loaded=dashboard,auth_username")
	wantWarning := func(items, warning string, want bool) {
		t.Helper()
		if got := b.callAs("admin", "PATCH", groupsPath, `{"items": [`+items+`]}`); !strings.Contains(got, "status 200") || strings.Contains(got, warning) != want {
			t.Errorf("%s: got %s; want the warning %q: %t", items, got, warning, want)
		}
	}
	move := func(from, to string) string {
		return fmt.Sprintf(`{"name": %q, "remove_rules": [%s]}, {"name": %q, "add_rules": [%[2]s]}`, from, noRetainRule, to)
	}
	b.wantResponse("POST", "lacewing/v1/device_users", `{"name": "ann", "password": "1"}`, "status 204")
	wantWarning(`{"name": "seller", "rules": [`+noRetainRule+`], "add_members": [{"username": "ann"}]}`, "no device user", false)
	wantWarning(`{"name": "buyer", "rules": [], "add_members": [{"username": "bbo"}]}`, `no device user for user \"bbo\"`, true)
	wantWarning(`{"name": "support", "rules": [{"permission": "allow", "action": "subscribe", "topic": "hp/#"}], "add_members": [{"username": "ann"}]}`, "keeps", false)
	wantWarning(move("seller", "buyer"), `user \"ann\" keeps access to \"hp/1/cmd\" through group \"support\"`, true)
	wantWarning(move("buyer", "seller"), "keeps", false)

	const withCR = `{"permission": "allow", "action": "all", "topic": "hp/x\r"}`
	b.wantResponse("PATCH", groupsPath, `{"items": [{"name": "buyer", "add_rules": [`+withCR+`]}]}`, "status 400", "control character")
	b.wantResponse("PUT", "lacewing/v1/acl/users", `{"items": [{"username": "ann", "rules": [`+withCR+`]}]}`, "status 200", "control character")

	open := start(t, "plugins.loaded=dashboard") // no built-in login says who exists
	if got := open.callAs("admin", "PATCH", groupsPath, `{"items": [{"name": "g", "rules": [], "add_members": [{"username": "bob"}]}]}`); strings.Contains(got, "device user") {
		t.Errorf("without auth_username: got %s", got)
	}
}

func TestMemberStaysInItsTenant(t *testing.T) {
	onOneAndTwoNodes(t, clustertest.Simulated, func(s site) {
		s.load("auth_username")
		s.ctl("stored 2 rules", "acl", "group", "set", "all", "allow all #", "allow all $tenant/bolt/#")
		members := map[string]nodetest.Client{}
		for _, name := range []string{"acme:ann", "bolt:bob"} {
			tenant, username, _ := strings.Cut(name, ":")
			s.ctl(name, "users", "add", name, "secret")
			s.ctl("is a member", "acl", "group", "join", name, "all")
			members[tenant] = s.dial(s.far, tenant, login("app", username, "secret"), "#")
		}
		ann, bob := members["acme"], members["bolt"]
		s.ctl("acme:eve", "users", "add", "acme:eve", "secret")
		if s.dial(s.far, "acme", login("other", "eve", "secret")).Subscribe("hp/state", 1) == nil {
			s.t.Error("a user outside the group may subscribe, so the group is not what allows its members")
		}
		outside := s.dial(s.far, "internal", hello("outside"), "hp/#")

		// These may be refused, or may stay in acme. The messages below show that they do not leave it.
		_ = ann.Publish("$tenant/bolt/hp/state", 1, false, "from acme")
		_ = ann.Subscribe("$tenant/bolt/#", 1)
		clients := map[string]nodetest.Client{"ann": ann, "bob": bob, "outside": outside}
		for _, name := range []string{"ann", "bob", "outside", "ann", "bob"} { // each one's next message is its own
			clients[name].Say("hp/"+name, 1, name)
			clients[name].Want("hp/"+name, 1, name)
		}
	}, "mqtt.acl_nomatch=deny")
}

func TestCleanupOfASale(t *testing.T) {
	b := start(t, "plugins.loaded=dashboard,retainer,auth_username")
	_, created, _ := strings.Cut(b.callAs("admin", "POST", "lacewing/v1/api_keys", `{"id": "shop", "roles": ["provisioner"]}`), ": ")
	var key struct{ Secret string }
	testkit.Must(t, json.Unmarshal([]byte(created), &key))
	const rule = `{"permission": "allow", "action": "subscribe", "topic": "hp/1/+"}`
	b.wantResponse("PATCH", groupsPath, `{"items": [{"name": "seller", "rules": [`+rule+`]}, {"name": "buyer", "rules": []}]}`, "status 200")
	b.wantResponse("POST", "lacewing/v1/device_users", `{"name": "sn1", "password": "1"}`, "status 204")
	will := &packet.Will{Topic: "hp/1/will", Payload: []byte("gone"), Retain: true}
	device, err := b.dialAs(packet.Connect{Version: packet.V5, ClientID: "sn1", Username: "sn1", Password: []byte("1"), Will: will})
	testkit.Must(t, err)
	for _, name := range []string{"hp/1/state", "hp/1/log", "hp/2/state"} {
		testkit.Must(t, device.Publish(name, 1, true, "x"))
	}

	const move = `[{"name": "seller", "remove_rules": [` + rule + `]}, {"name": "buyer", "add_rules": [` + rule + `]}]`
	const sale, later = `{"items": ` + move + `, "cleanup": {"device_users": ["sn1"], "retained": `, `"before": "2099-01-01T00:00:00Z"}}`
	for _, c := range [][4]string{
		{"POST", "lacewing/v1/acl/dry_run", `{"groups": ` + move + `}`, `"retained_left":2`},
		{"POST", "lacewing/v1/acl/dry_run", `{"groups": ` + move + `, "cleanup": {"retained": ["hp/1/+", "hp/1/log"]}}`, `"retained":2`},
		{"PATCH", groupsPath, sale + `["hp/1/#"]}}`, "status 403"},
		{"PATCH", groupsPath, sale + `["hp/#/1"]}}`, "status 400"},
		{"PATCH", groupsPath, `{"items": [{"name": "seller"}], "cleanup": {"retained": ["hp/1/state"]}}`, "status 403"},
		{"PATCH", groupsPath, sale + `["hp/1/state"]}}`, `"retained":1`},
		{"PATCH", groupsPath, sale + `["hp/1/log"]}}`, "status 404"},
		{"PATCH", groupsPath, `{"items": [{"name": "seller"}], "cleanup": {"retained": ["hp/1/+"], ` + later, "status 403"},
		{"PATCH", groupsPath, `{"items": [{"name": "buyer"}], "cleanup": {"retained": ["hp/1/+"], ` + later, `"retained":1`},
	} {
		if got := b.callWith("shop", key.Secret, c[0], c[1], c[2]); !strings.Contains(got, c[3]) {
			t.Errorf("%q: got %s", c, got)
		}
	}
	<-device.Over()
	if device.Reason() != packet.AdministrativeAction {
		t.Errorf("the device was disconnected with %v", device.Reason())
	}
	for name, want := range map[string]string{"hp/1/will": "status 404", "hp/1/log": "status 404", "hp/2/state": "status 200"} {
		b.wantResponse("GET", "lacewing/v1/retained?topic="+name, "", want)
	}
	b.wantResponse("GET", "lacewing/v1/audit?target=sn1", "", "move rules for hp/1/+ from seller; add rules to buyer; end the sessions of sn1")
}

func TestReplayOfAMemberNeedsARule(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	run(t, b, "history", "streams", "add", "history", "hp/#")
	nodetest.Connect(t, b.Address(), "controller").Say("hp/1/state", 1, "of the seller")
	run(t, b, "stored 1 rule", "acl", "group", "set", "buyer", "allow subscribe hp/1/state")
	run(t, b, "is a member", "acl", "group", "join", "bob", "buyer")
	bob := nodetest.Dial(t, b.Address(), packet.Connect{Version: packet.V5, ClientID: "app", Username: "bob", HasUsername: true})
	if bob.Subscribe("$replay/all/hp/1/state", 1) == nil {
		t.Fatal("a member may replay without a rule")
	}
	run(t, b, "needs the rule: allow subscribe $replay/+/hp/1/state", "events", "app")
	run(t, b, "added 1 rule", "acl", "group", "add-rules", "buyer", "allow subscribe $replay/+/hp/1/state")
	testkit.Must(t, bob.Subscribe("$replay/all/hp/1/state", 1))
	bob.Want("hp/1/state", 1, "of the seller")
	run(t, b, "removed 1 rule", "acl", "group", "remove-rules", "buyer", "allow subscribe $replay/+/hp/1/state")
	run(t, b, "suspended", "subscriptions", "show", "app")
}

func TestPagesOfGrantsMakeUpTheWholeList(t *testing.T) {
	b := start(t)
	const rules = `[{"permission": "allow", "action": "all", "topic": "hp/+"}, {"permission": "allow", "action": "all", "topic": "hp/1"}]`
	const members = `"rules": ` + rules + `, "add_members": [{"username": "ann"}, {"username": "bob"}]}`
	b.wantResponse("PUT", "lacewing/v1/acl/users", `{"items": [{"username": "bob", "rules": `+rules+`}, {"username": "eve", "rules": `+rules+`}]}`, "status 200")
	b.wantResponse("PUT", "lacewing/v1/acl/all_clients", `{"rules": `+rules+`}`, "status 200")
	b.wantResponse("PUT", "lacewing/v1/acl", `{"text": "{allow, all, pubsub, [\"hp/#\"]}. {allow, all}."}`, "status 200")
	b.wantResponse("PATCH", groupsPath, `{"items": [{"name": "g", `+members+`, {"name": "g1", `+members+`]}`, "status 200")
	list := func(limit int) (all []string) {
		for page := (struct {
			Items []json.RawMessage
			Total int
			Next  string
		}{}); len(all) == 0 || page.Next != ""; {
			_, text, _ := strings.Cut(b.callAs("admin", "GET", fmt.Sprintf("lacewing/v1/acl/grants?topic=hp/1&limit=%d&cursor=%s", limit, page.Next), ""), ": ")
			page.Next = ""
			testkit.Must(t, json.Unmarshal([]byte(text), &page))
			for _, item := range page.Items {
				all = append(all, fmt.Sprint(string(item), page.Total))
			}
			if len(page.Items) == 0 || len(all) > page.Total {
				t.Fatalf("limit %d: got %s after %d rows", limit, text, len(all))
			}
		}
		return all
	}
	want := list(100)
	for _, limit := range []int{1, 3} {
		if got := list(limit); !slices.Equal(got, want) || len(got) < 40 {
			t.Errorf("limit %d: got %q, want %q", limit, got, want)
		}
	}
}

func TestAdviceAfterASale(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	run(t, b, "acme", "tenants", "add", "acme")
	run(t, b, "acme:sn1", "users", "add", "acme:sn1", "secret")
	nodetest.Dial(t, b.Address(), login("pump", "acme:sn1", "secret")).Retain("hp/1/state", "x")
	run(t, b, "stored 2 rules", "acl", "group", "set", "acme:seller", "allow subscribe hp/1/state", "allow subscribe $replay/+/hp/1/state")
	run(t, b, "stored 0 rules", "acl", "group", "set", "acme:buyer")
	got := ctlOutput(t, b, "acl", "group", "move", "acme:seller", "acme:buyer", "hp/1/#", "--end-sessions", "sn1")
	for _, want := range []string{"--delete-retained '$tenant/acme/hp/1/state'", `keeps the rule "allow subscribe $replay/`, `names user "sn1"`} {
		if !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
