package imports

import (
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/admin/admintest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

func TestRepeatedImportKeepsLocalChanges(t *testing.T) {
	c := admintest.New(t, "a@x")
	in := &intake{engine: c.Engine, store: c.Store}
	importBan := func(want bool) {
		t.Helper()
		_, err := in.take(t.Context(), &api.ImportBatch{Bans: []api.ImportBan{{As: "client_id", Who: "pump"}}}, false, takeOptions{})
		if _, banned := c.Store.View().Ban("client_id", "pump"); err != nil || banned != want {
			t.Errorf("got banned = %v, %v, want %v", banned, err, want)
		}
	}
	importBan(true)
	testkit.Must(t, c.Store.DeleteBan(t.Context(), "client_id", "pump"))
	importBan(false)
}

func TestListenerThatAdmitsMoreThanTheSource(t *testing.T) {
	table, err := config.NewTable(config.Core())
	testkit.Must(t, err)
	const l = "listener.ssl.external"
	load := func(settings ...string) config.Policy {
		strict := []string{l + "=10.0.0.1:8883", l + ".verify=verify_peer", l + ".fail_if_no_peer_cert=on", l + ".cacertfile=ca", l + ".tenant=acme",
			"mqtt.allow_anonymous=false", "zone.external.mountpoint=a/", "zone.external.session_user_mismatch=reject"}
		cfg, err := config.Load(table, config.LoadOptions{Set: append(strict, settings...)})
		testkit.Must(t, err)
		return cfg.ListenerPolicy(cfg.Listeners()[2], cfg.String)
	}
	for setting, want := range map[string]string{
		l + "=8883":                                   "listens on",
		l + ".verify=verify_none":                     "does not require",
		l + ".cacertfile=other":                       "another CA",
		l + ".mountpoint=b/":                          "mountpoint",
		l + ".tenant=":                                l + ".tenant",
		l + ".peer_cert_login=on":                     "peer_cert_login",
		"mqtt.allow_anonymous=true":                   "anonymous",
		"zone.external.enable_acl=off":                "enable_acl",
		"zone.external.session_user_mismatch=recheck": "session_user_mismatch",
		l + "=127.0.0.1:8883":                         "",
		l + ".peer_cert_as_username=cn":               "",
		l + ".max_connections=1":                      "",
	} {
		if got := describeExcess(config.Listener{Type: "ssl", Name: "external", Zone: "external"}, load(setting).Weaker(load()), true); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: got %q, want a reason with %q", setting, got, want)
		}
	}
}

func TestImportFollowsListsAndSuperuserFlags(t *testing.T) {
	c := admintest.New(t, "a@x")
	in := &intake{engine: c.Engine, store: c.Store}
	importWith := func(permission string, superuser bool, want string) {
		t.Helper()
		_, err := in.take(t.Context(), &api.ImportBatch{
			Users:       []api.ImportUser{{Plugin: "auth_username", Name: "u", Password: api.ImportPassword{Algo: "plain", Hash: []byte("pw")}, Superuser: superuser}},
			AccessLists: []api.ImportAccessList{{Username: "u", Rules: []api.ImportAccessRule{{Permission: permission, Action: "all", Topic: "a"}}}},
		}, false, takeOptions{})
		testkit.Must(t, err)
		user, _ := c.Store.View().Credential("auth_username", "u")
		if got := c.Store.View().AccessList("u").Rules[0].Permission; got != want || user.Superuser != superuser {
			t.Errorf("got %s and superuser = %v, want %s and %v", got, user.Superuser, want, superuser)
		}
	}
	importWith("allow", true, "allow")
	importWith("deny", false, "deny")
	local := &raftstore.AccessList{Username: "u", Rules: []raftstore.AccessRule{{Permission: "deny", Action: "all", Topic: "#"}}}
	testkit.Must(t, c.Store.EditAccessLists(t.Context(), raftstore.ReplaceLists, local))
	importWith("allow", false, "deny")
}

func TestNodesImportTheSameBootstrapUsersAtOnce(t *testing.T) {
	c := admintest.New(t, "a@x")
	startup := &StartupData{Bootstrap: []*api.ImportBatch{{}}}
	for i := range 50 {
		user := api.ImportUser{Plugin: "auth_username", Name: strconv.Itoa(i), Password: api.ImportPassword{Algo: "plain", Hash: []byte("pw")}}
		startup.Bootstrap[0].Users = append(startup.Bootstrap[0].Users, user)
	}
	var wg sync.WaitGroup
	for range 3 {
		wg.Go(func() {
			im := &Service{cluster: c.Cluster, intake: &intake{engine: c.Engine, store: c.Store}}
			if got, err := im.TakeBootstrap(t.Context(), startup); err != nil || got.Kept > 0 {
				t.Errorf("got %v, and these users count as changed: %v", err, got.KeptNames)
			}
		})
	}
	wg.Wait()
}

func TestUserFileAppliesEachLineOnce(t *testing.T) {
	c := admintest.New(t, "a@x")
	const kind = "auth_username"
	hashes := map[string]string{}
	for _, password := range []string{"old", "new"} {
		credential, err := raftstore.ForeignCredential(kind, "u", raftstore.Foreign{Algo: "plain", Sum: []byte(password)})
		testkit.Must(t, err)
		hashes[password] = credential.HashText()
	}
	// Three nodes import at once, and each call is a new start.
	take := func(password string, names ...string) {
		text := "username,password_hash\n"
		for _, name := range names {
			text += name + "," + hashes[password] + "\n"
		}
		var nodes sync.WaitGroup
		for range 3 {
			users, err := ParseUserFile("users.csv", []byte(text))
			testkit.Must(t, err)
			nodes.Go(func() {
				im := &Service{intake: &intake{store: c.Store}}
				if _, err := im.TakeUsers(t.Context(), users); err != nil || !im.HasTakenUsers(users) {
					t.Errorf("got %v, want a complete import", err)
				}
			})
		}
		nodes.Wait()
	}
	put := func(name string) {
		credential, err := raftstore.NewCredential(kind, name, "sha256", "own")
		testkit.Must(t, err)
		testkit.Must(t, c.Store.PutCredentials(t.Context(), []raftstore.Credential{credential}, raftstore.ReplaceExisting))
	}
	expect := func(want string) {
		t.Helper()
		got := ""
		c.Store.View().EachCredential(kind, "", func(u raftstore.Credential) bool {
			for _, password := range []string{"old", "new", "own"} {
				if u.Check(password) {
					got += u.ID + ":" + password + " "
				}
			}
			return true
		})
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	put("hidden")
	put("other")
	take("old", "changed", "deleted", "hidden")
	expect("changed:old deleted:old hidden:old other:own ")
	put("changed")
	testkit.Must(t, c.Store.DeleteCredential(t.Context(), kind, "deleted"))
	take("old", "changed", "deleted", "hidden")
	expect("changed:own hidden:old other:own ")
	take("new", "added", "changed", "deleted", "hidden")
	take("old", "changed", "deleted", "hidden")
	expect("added:new changed:own hidden:new other:own ")
}

func TestUserFileNeedsHashes(t *testing.T) {
	for _, text := range []string{"", "username,password\nu,secret\n", "username,password_hash\nu,$7$broken\n"} {
		if _, err := ParseUserFile("users.csv", []byte(text)); err == nil || !strings.HasPrefix(err.Error(), "users.csv:") {
			t.Errorf("%q: got %v, want an error with the line", text, err)
		}
	}
}

func TestTakeoverKeepsASmallQueueBesideNewMessages(t *testing.T) {
	const length = 100
	c := admintest.New(t, "a")
	zone := engine.DefaultZone()
	zone.MaxQueueLen = length
	testkit.Must(t, c.Engine.SetZone(engine.DefaultZoneName, zone))
	_, err := New(c.Cluster, nil, t.TempDir()).TakeDatabase(t.Context(), &StartupData{Own: batchWithQueue(length, 1000)}, false)
	testkit.Must(t, err)
	_, err = c.Engine.Publish(&engine.Message{Topic: "t", QoS: 1})
	testkit.Must(t, err)
	if _, got, err := c.Engine.Waiting("device", 0, 0); got != length+1 {
		t.Errorf("got %d queued messages, %v, want %d", got, err, length+1)
	}
}

func TestShouldPageQueues(t *testing.T) {
	large := batchWithQueue(100, 1<<20)
	for _, tt := range []struct {
		name                   string
		batches                []*api.ImportBatch
		queueLimit, storeLimit int64
		want                   bool
	}{
		{"small", batchWithQueue(10, 1<<20), 0, 0, false},
		{"many tiny messages", batchWithQueue(150_000, 1), 0, 0, true},
		{"large", large, engine.DefaultQueueBytes, 0, true},
		{"within the limits", large, 101 << 20, 1 << 30, true},
		{"its topics exceed the queue's limit", large, 100 << 20, 0, false},
		{"it reaches into the store's reserve", large, 0, 110 << 20, false},
	} {
		if got := shouldPageQueues(tt.batches, tt.queueLimit, tt.storeLimit); got != tt.want {
			t.Errorf("%s: got %v, want %v", tt.name, got, tt.want)
		}
	}
}

func batchWithQueue(length, payloadSize int) []*api.ImportBatch {
	queue := slices.Repeat([]api.ImportMessage{{Topic: "t", Qos: 1, Payload: make([]byte, payloadSize)}}, length)
	return []*api.ImportBatch{{Sessions: []api.ImportSession{
		{ClientId: "device", Subscriptions: []api.ImportSubscription{{Filter: "t", Qos: 1}}, Queue: queue},
	}}}
}
