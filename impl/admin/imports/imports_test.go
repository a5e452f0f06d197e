package imports

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/admin/admintest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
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
