package imports

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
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
		_, err := in.take(t.Context(), &api.ImportBatch{Bans: []api.ImportBan{{As: "client_id", Who: "pump"}}}, false)
		if _, banned := c.Store.View().Ban("client_id", "pump"); err != nil || banned != want {
			t.Errorf("got banned = %v, %v, want %v", banned, err, want)
		}
	}
	importBan(true)
	testkit.Must(t, c.Store.DeleteBan(t.Context(), "client_id", "pump"))
	importBan(false)
}

func TestListenerThatAdmitsMoreThanTheSource(t *testing.T) {
	source := admission{Listener: config.Listener{Address: "10.0.0.1:1883"}, zone: config.Zone{EnableACL: true, Mountpoint: "a/"}, trust: "ca"}
	for want, change := range map[string]func(*admission){
		"listens on":       func(a *admission) { a.Address = "1883" },
		"does not require": func(a *admission) { a.trust = "" },
		"another CA":       func(a *admission) { a.trust = "other" },
		"anonymous":        func(a *admission) { a.zone.AllowAnonymous = true },
		"access rules":     func(a *admission) { a.zone.EnableACL = false },
		"mountpoint":       func(a *admission) { a.Mountpoint = "b/" },
		"":                 func(a *admission) { a.Address, a.zone.EnableBan = "127.0.0.1:1883", true },
	} {
		a := source
		change(&a)
		if got := a.exceeds(source, true); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("got %q, want a reason with %q", got, want)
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
		}, false)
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
