package features

import (
	"context"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	v3 "github.com/lacewing-mqtt/lacewing/gen/v3"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

const withUsers = "plugins.loaded=management,dashboard,retainer,auth_username,auth_clientid"

// onSitesWithUsers runs a test on one and on two nodes that check passwords. Commands go to the near node.
func onSitesWithUsers(t *testing.T, test func(site)) {
	onOneAndTwoNodes(t, clustertest.Simulated, test, withUsers, "auth.client.anonymous=ignore")
}

// wantConnected checks a client without waiting, because a change of access is in effect when its command returns.
func (s site) wantConnected(c nodetest.Client, want bool) {
	s.t.Helper()
	if err := c.Publish("probe", 1, false, ""); (err == nil) != want {
		s.t.Fatalf("a publish got %v, want a connection: %t", err, want)
	}
}

func resuming(c packet.Connect) packet.Connect {
	c.CleanStart, c.SessionExpiry = false, 3600
	return c
}

func withWill(c packet.Connect, delay uint32) packet.Connect {
	c.Will = &packet.Will{Topic: "status/" + c.ClientID, Payload: []byte("gone"), QoS: 1, Delay: delay}
	return c
}

func TestWithdrawnCredentialsDisconnect(t *testing.T) {
	onSitesWithUsers(t, func(s site) {
		file := testkit.WriteFile(s.t, filepath.Join(s.t.TempDir(), "users.csv"), []byte("username,password\npump,imported\n"))
		s.ctl("added", "users", "add", "pump", "first")
		s.ctl("added", "users", "add", "other", "secret")
		bystander := s.dial(s.far, "external", login("bystander", "other", "secret"))
		for _, step := range []struct {
			password string // before the command
			command  []string
			stays    bool
		}{
			{"first", []string{"users", "update", "pump", "first"}, true},
			{"first", []string{"users", "update", "pump", "second", "--keep-connections"}, true},
			{"second", []string{"users", "update", "pump", "third"}, false},
			{"third", []string{"users", "superuser", "pump", "off"}, true},
			{"third", []string{"users", "superuser", "pump", "on"}, true},
			{"third", []string{"users", "superuser", "pump", "off"}, false},
			{"third", []string{"users", "superuser", "pump", "on"}, true},
			{"third", []string{"users", "superuser", "pump", "off", "--keep-connections"}, true},
			{"third", []string{"users", "import", file, "--existing", "replace", "--keep-connections"}, true},
			{"imported", []string{"users", "update", "pump", "imported"}, false}, // a client may have the older password
			{"imported", []string{"users", "update", "pump", "imported"}, true},
			{"imported", []string{"users", "import", file, "--existing", "replace", "--disconnect"}, false},
			{"imported", []string{"banned", "add", "username", "pump", "--keep-connections"}, true},
			{"", []string{"banned", "delete", "username", "pump"}, true},
			{"imported", []string{"banned", "add", "username", "pump", "--by", "ann"}, false},
		} {
			s.row(step.command[0]+" "+step.command[1], func(s site) {
				if step.password == "" {
					s.try(step.command...)
					return
				}
				c := s.dial(s.far, "external", login("any-id", "pump", step.password))
				s.t.Log(s.try(step.command...))
				s.wantConnected(c, step.stays)
			})
		}
		s.ctl("pump never ann", "banned", "list")
		s.wantConnected(bystander, true)

		s.ctl("added", "clientid", "add", "valve", "first")
		valve := s.dial(s.far, "external", login("valve", "", "first"))
		s.ctl("changed", "clientid", "update", "valve", "second")
		s.wantConnected(valve, false)
	})
}

func TestPasswordChangesOfOtherKindsDisconnectNobody(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t, "plugins.loaded=management,auth_username")
	s := site{t, b, b}
	const md5OfSecret = "5ebe2294ecd0e0f08eab7690d2a6ee69"
	file := testkit.WriteFile(t, filepath.Join(t.TempDir(), "users.csv"), []byte("username,password_hash\npump,"+md5OfSecret+"\n"))
	s.ctl("imported", "users", "import", file, "--algorithm", "md5")
	pump := s.dial(b, "external", login("pump", "pump", "secret"))
	testkit.Eventually(t, "the login has caused a rehash", func() bool {
		c, _ := b.Store().View().Credential("auth_username", "pump")
		return c.Algo == "sha256"
	})
	testkit.Must(t, apiclient.Do(b.API.V3.UpdateUsername(t.Context(), "pump", v3.PasswordChange{Password: "new"})))
	testkit.Must(t, b.Engine().RecheckLogins(t.Context()))
	s.wantConnected(pump, true)
}

func TestRetiredDeviceLeavesNothing(t *testing.T) {
	onSitesWithUsers(t, func(s site) {
		s.ctl("added", "users", "add", "p006", "old")
		s.ctl("stored", "acl", "user", "set", "p006", "allow all #")
		backend := s.dial(s.near, "external", hello("backend"), "status/#")
		offline := s.dial(s.far, "external", withWill(resuming(login("offline", "p006", "old")), 600), "cmd")
		testkit.Must(s.t, offline.Close())
		s.await("offline", "clients", "search", "--state", "offline")
		online := s.dial(s.far, "external", withWill(resuming(login("online", "p006", "old")), 0))
		s.dial(s.near, "external", withWill(login("clean", "p006", "old"), 0))
		backend.Say("cmd", 1, "open-valve")

		s.await("would delete user p006, and end 2 sessions with 1 queued message", "users", "delete", "p006", "--dry-run")
		s.wantConnected(online, true)
		s.ctl("deleted user p006, and ended 2 sessions with 1 queued message", "users", "delete", "p006")
		s.wantConnected(online, false)
		s.ctl("does not exist", "users", "delete", "p006")
		s.ctl("has no access rules", "acl", "user", "show", "p006")

		s.ctl("added", "users", "add", "p006", "new")
		s.ctl("stored", "acl", "user", "set", "p006", "allow all #")
		successor := s.dial(s.far, "external", withWill(resuming(login("offline", "p006", "new")), 0), "cmd")
		backend.Say("cmd", 1, "hello")
		successor.Want("cmd", 1, "hello")
		successor.Say("status/end", 1, "end")
		backend.Want("status/end", 1, "end") // no will came before
		testkit.Must(s.t, successor.Close())
		backend.Want("status/offline", 1, "gone")
	})
}

func TestDeletionCanKeepSessions(t *testing.T) {
	onSitesWithUsers(t, func(s site) {
		s.ctl("added", "users", "add", "fleet", "shared")
		s.ctl("stored", "acl", "user", "set", "fleet", "allow all cmd", "allow publish status/allowed")
		backend := s.dial(s.near, "external", hello("backend"), "status/#")
		s.dial(s.far, "external", withWill(resuming(login("allowed", "fleet", "shared")), 0), "cmd")
		s.dial(s.far, "external", withWill(login("denied", "fleet", "shared"), 0))
		s.dial(s.far, "external", withWill(resuming(login("delayed", "fleet", "shared")), 600))
		s.ctl("access rules were deleted too", "users", "delete", "fleet", "--keep-sessions")
		backend.Want("status/allowed", 1, "gone")
		backend.Say("cmd", 1, "queued")

		s.ctl("added", "users", "add", "own", "secret")
		s.ctl("stored", "acl", "user", "set", "own", "allow all #")
		device := s.dial(s.far, "external", resuming(login("allowed", "own", "secret")))
		device.Want("cmd", 1, "queued")

		// The end of its session makes the delayed will due. The list that denied it is gone, which must not allow it.
		s.ctl("deleted", "sessions", "delete", "delayed")
		device.Say("status/end", 1, "end")
		backend.Want("status/end", 1, "end")
	})
}

func TestRetiringSparesOtherLogins(t *testing.T) {
	onSitesWithUsers(t, func(s site) {
		namesake := s.dial(s.far, "external", withWill(resuming(login("namesake", "valve", "unknown")), 0))
		backend := s.dial(s.near, "external", hello("backend"), "status/#")
		s.ctl("added", "users", "add", "valve", "secret")
		s.ctl("added", "clientid", "add", "gauge", "secret")
		gauge := s.dial(s.far, "external", resuming(login("gauge", "", "secret")))
		s.ctl("deleted user valve", "users", "delete", "valve")
		s.wantConnected(namesake, true)
		s.wantConnected(gauge, true)
		s.ctl("ended 1 session", "clientid", "delete", "gauge")
		testkit.Must(s.t, namesake.Close())
		backend.Want("status/namesake", 1, "gone")
	})
}

func TestRetiringNamesAMissingNodeAndCanBeRepeated(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartReplicated(t, 3, 1, withUsers, "cluster.replication.copies=1", "mqtt.allow_anonymous=true")
		s, down := site{t, cl.Nodes[0], cl.Nodes[2]}, cl.Nodes[2]
		s.ctl("added", "users", "add", "pump", "secret")
		backend := s.dial(s.near, "external", login("backend", "backend", "any"), "status/#")
		testkit.Must(t, s.dial(s.far, "external", withWill(resuming(login("any-id", "pump", "secret")), 600), "cmd").Close())
		s.await("any-id", "clients", "search", "--state", "offline")
		testkit.Must(t, cl.Stop(down))
		s.await("not confirmed by "+down.Name+", where sessions may remain", "users", "delete", "pump")
		time.Sleep(11 * time.Minute) // simulated; the will is due when its node returns
		cl.Start(down)
		s.await("was already deleted; ended 1 session", "users", "delete", "pump")
		s.dial(s.far, "external", login("last", "last", "any")).Say("status/end", 1, "end")
		backend.Want("status/end", 1, "end")
	})
}

func TestProvisionerRetiresADevice(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t, withUsers)
	s := site{t, b, b}
	s.ctl("added", "users", "add", "pump", "secret")
	s.ctl("added", "users", "add", "root", "secret")
	s.ctl("is on", "users", "superuser", "root", "on")
	apiOf(t, b).want(204, `POST /api/lacewing/v1/admins {"username": "factory", "password": "its-password", "role": "provisioner"}`)
	s.dial(b, "external", resuming(login("any-id", "pump", "secret"))).Leave()
	b.Restart() // the stored session knows its user
	root := s.dial(b, "external", resuming(login("root", "root", "secret")))

	factory := apiOf(t, b)
	factory.authorization = basic("factory", "its-password")
	factory.want(403, `POST /api/lacewing/v1/device_users/delete {"names": ["pump", "root"], "end_sessions": true}`)
	s.wantConnected(root, true)
	factory.want(200, `POST /api/lacewing/v1/device_users/delete {"names": ["pump"], "end_sessions": true}`, `"deleted":1`, `"sessions":1`)
}

func TestDeletionsOfEachAPI(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t, withUsers)
	s, admin := site{t, b, b}, apiOf(t, b)
	const lists = "/api/v5/authorization/sources/built_in_database/rules/users"
	for _, name := range []string{"ann", "bob"} {
		s.ctl("added", "users", "add", name, "secret")
		s.ctl("stored", "acl", "user", "set", name, "allow all own")
		s.dial(b, "external", resuming(login(name, name, "secret"))).Leave()
	}
	admin.want(204, "DELETE /api/"+builtInPath+"/users/ann")
	admin.want(204, "DELETE /api/lacewing/v1/device_users?name=bob")
	admin.want(200, "GET "+lists+"/ann")
	admin.want(404, "GET /api/lacewing/v1/acl/user?username=bob")
	admin.want(200, `POST /api/lacewing/v1/device_users/delete {"names": ["ann", "bob"], "end_sessions": true, "dry_run": true}`, `"sessions":2`)

	// API v5 does not show the empty list that keeps a user confined.
	admin.want(204, "DELETE "+lists+"/ann")
	admin.want(200, "GET /api/lacewing/v1/acl/user?username=ann", `"confined":true`)
	admin.want(404, "GET "+lists+"/ann")
	admin.want(404, "DELETE "+lists+"/ann")
	admin.want(200, "GET "+lists, `"data":[]`)
	admin.want(204, "POST "+lists+` [{"username": "ann", "rules": [{"permission": "deny", "action": "all", "topic": "a"}]}]`)
	admin.want(200, "GET /api/lacewing/v1/acl/user?username=ann", `"confined":true`)

	s.ctl("added", "users", "add", "ann", "secret")
	admin.want(204, "DELETE "+lists+"/ann")
	admin.want(204, "DELETE /api/"+builtInPath+"/users/ann")
	admin.want(404, "GET /api/lacewing/v1/acl/user?username=ann")
}

func TestListStaysConfiningWithoutAllowRules(t *testing.T) {
	onSitesWithUsers(t, func(s site) {
		for _, name := range []string{"wheel", "kiln"} {
			s.ctl("added", "users", "add", name, "secret")
		}
		wheel, kiln := s.dial(s.far, "external", login("wheel", "wheel", "secret")), s.dial(s.far, "external", login("kiln", "kiln", "secret"))
		for _, step := range []struct {
			command    []string
			want       string
			isConfined bool
		}{
			{[]string{"set", "wheel", "deny all secret"}, "stored", false},
			{[]string{"delete", "wheel"}, "deleted", false},
			{[]string{"set", "wheel", "allow all wheel/#"}, "stored", true},
			{[]string{"set", "wheel", "deny all secret"}, "stored", true},
			{[]string{"delete", "wheel"}, "stays confined", true},
			{[]string{"show", "wheel"}, "stays confined", true},
			{[]string{"delete", "wheel"}, "has no access rules", true},
			{[]string{"delete", "wheel", "--unconfine"}, "deleted", false},
			{[]string{"show", "wheel"}, "has no access rules", false},
		} {
			s.ctl(step.want, append([]string{"acl", "user"}, step.command...)...)
			if err := wheel.Publish("kiln/cmd", 1, false, ""); (err != nil) != step.isConfined {
				s.t.Fatalf("after %q: a publish got %v, want a denial: %t", step.command, err, step.isConfined)
			}
			s.wantConnected(kiln, true)
		}
	})
}

func TestConfinementSurvivesAnExport(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	s, file := site{t, b, b}, filepath.Join(t.TempDir(), "lists.json")
	s.ctl("stored", "acl", "user", "set", "wheel", "allow all wheel/#")
	s.ctl("stays confined", "acl", "user", "delete", "wheel")
	s.ctl("exported", "acl", "user", "export", file)
	s.ctl("deleted", "acl", "user", "delete", "wheel", "--unconfine")
	s.ctl("stored", "acl", "user", "import", file)
	b.Restart()
	s.ctl("stays confined", "acl", "user", "show", "wheel")

	// A program that deletes a list and creates it again must not notice the empty one.
	lists := api.UserAccessChange{Items: []api.UserAccess{{Username: "wheel", Rules: api.ListRules{{Permission: "allow", Action: "all", Topic: "a"}}}}}
	testkit.Must(t, apiclient.Do(b.API.Lacewing.PutUserAccess(t.Context(), lists, func(_ context.Context, r *http.Request) error {
		r.Header.Set("If-None-Match", "*")
		return nil
	})))
}

func TestReplacedListsAreInEffectAtOnce(t *testing.T) {
	onSitesWithUsers(t, func(s site) {
		const lists = `[{"username": "seller", "rules": [{"permission": "allow", "action": "all", "topic": "new"}]},
			{"username": "pump", "rules": [{"permission": "allow", "action": "all", "topic": "new"}]}]`
		file := testkit.WriteFile(s.t, filepath.Join(s.t.TempDir(), "lists.json"), []byte(lists))
		backend := s.dial(s.near, "external", hello("backend"))
		s.ctl("added", "users", "add", "valve", "secret")
		s.ctl("added", "users", "add", "pump", "secret")
		for user, command := range map[string][]string{"valve": {"set", "valve", "allow all new"}, "pump": {"import", file}} {
			device := s.dial(s.far, "external", login(user, user, "secret"), "old", "new")
			s.ctl("stored", append([]string{"acl", "user"}, command...)...)
			backend.Say("old", 1, "withheld")
			backend.Say("new", 1, "allowed")
			device.Want("new", 1, "allowed")
			testkit.Must(s.t, device.Close())
		}
	})
}

func TestDeletedDenyRulesGiveAccessBackAtOnce(t *testing.T) {
	onSitesWithUsers(t, func(s site) {
		s.ctl("added", "users", "add", "pump", "secret")
		pump, backend := s.dial(s.far, "external", login("pump", "pump", "secret"), "cmd"), s.dial(s.near, "external", hello("backend"))
		s.ctl("stored", "acl", "user", "set", "pump", "deny subscribe cmd")
		backend.Say("cmd", 1, "withheld")
		s.ctl("deleted", "acl", "user", "delete", "pump")
		backend.Say("cmd", 1, "allowed")
		pump.Want("cmd", 1, "allowed")
	})
}

func TestAlertNamesAUserWithoutAList(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		n := clustertest.Simulated.StartReplicated(t, 1, 1, withUsers).Nodes[0]
		s := site{t, n, n}
		s.ctl("added", "users", "add", "kiln", "secret")
		s.ctl("added", "users", "add", "wheel", "secret")
		s.ctl("stored", "acl", "user", "set", "kiln", "allow all kiln/#")
		for _, fix := range [][2][]string{
			{{"users", "superuser", "wheel", "on"}, {"users", "superuser", "wheel", "off"}},
			{{"acl", "user", "set", "wheel", "allow all wheel/#"}, {"acl", "user", "delete", "wheel", "--unconfine"}},
			{{"config", "set", "mqtt.acl_nomatch", "deny"}, {"config", "set", "mqtt.acl_nomatch", "auto"}},
		} {
			s.await(`the user "wheel" has no allow rule`, "alerts")
			s.try(fix[0]...)
			n.AwaitNoAlert("users_unconfined")
			s.try(fix[1]...)
		}
	})
}
