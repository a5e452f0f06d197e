package mosquitto

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

var someProperties = packet.Properties(nil).AddContentType("text/plain").AddUser("k", "v")

func TestAdviceFitsWhyTheDatabaseIsUnreadable(t *testing.T) {
	for cause, want := range map[error]string{fs.ErrPermission: "as root", fs.ErrNotExist: "SIGUSR1"} {
		if got := adviseOnDatabase(&fs.PathError{Op: "open", Path: "mosquitto.db", Err: cause}); !strings.Contains(got, want) {
			t.Errorf("%v: got %q, want %q in it", cause, got, want)
		}
	}
}

func session(t *testing.T, inv *inventory.Inventory, id string) inventory.Session {
	t.Helper()
	i := slices.IndexFunc(inv.Sessions, func(s inventory.Session) bool { return s.ClientID == id })
	if i < 0 {
		t.Fatalf("no session %s: %+v", id, inv.Rows)
	}
	slices.SortFunc(inv.Sessions[i].Subscriptions, func(a, b engine.Subscription) int { return strings.Compare(a.Filter, b.Filter) })
	return inv.Sessions[i]
}

func brief(messages []*engine.Message) string {
	var all []string
	for _, m := range messages {
		all = append(all, fmt.Sprintf("%s:%s:%d", m.Topic, m.Payload, m.QoS))
	}
	return strings.Join(all, " ")
}

func TestDatabase(t *testing.T) {
	for _, release := range []string{"1.4", "1.5", "1.6", "2.1"} {
		t.Run(release, func(t *testing.T) { checkDatabase(t, filepath.Join("testdata", release+".db"), release >= "1.6") })
	}
}

// checkDatabase checks a database that mosquitto wrote after fill. mqtt5 says that its release stores MQTT 5 fields.
func checkDatabase(t *testing.T, path string, mqtt5 bool) {
	inv := read(t, path)
	away, slow := session(t, inv, "away"), session(t, inv, "slow")
	equal(t, "queued", brief(away.Queue), "a/1:one:1 a/2:two:1 a/2:three:1 a/3:unreleased:1")
	equal(t, "in flight", brief(slow.Queue), "a/1:one:1 a/2:three:2 a/3:unreleased:2")
	equal(t, "retained", brief(inv.Retained), "r:kept:1 a/3:unreleased:2")
	equal(t, "received", counted(inv, inventory.Queued, inventory.Left, "PUBREC"), 1)
	equal(t, "may repeat", counted(inv, inventory.Queued, inventory.Changed, "not acknowledged"), 2)
	equal(t, "$SYS", counted(inv, inventory.Subscriptions, inventory.Left, "$SYS"), 1)
	equal(t, "damage", counted(inv, inventory.Other, inventory.Left, ""), 0)
	equal(t, "shared payload", &away.Queue[2].Payload[0] == &slow.Queue[1].Payload[0], true)
	equal(t, "end", away.Ends, time.Time{})
	want := engine.Subscription{Filter: "a/#", QoS: 1}
	if mqtt5 {
		want.ID, want.NoLocal, want.RetainAsPublished = 7, true, true
		equal(t, "properties", away.Queue[0].Properties, someProperties)
		equal(t, "users", []string{away.Username, slow.Username, session(t, inv, "pub").Username}, []string{"ann", "", ""})
	}
	equal(t, "subscriptions", away.Subscriptions, []engine.Subscription{{Filter: "/b/+"}, want})
}

func TestRulesHoldForWhatIsStored(t *testing.T) {
	inv := read(t, tree(t, files{"mosquitto.db": sample(t, "2.1.db"), "acl": "user ann\ntopic read +/2\n",
		"mosquitto.conf": "persistence true\nacl_file acl\nconnection b\naddress h\nlocal_clientid slow"}))
	away := session(t, inv, "away")
	equal(t, "subscriptions", away.Subscriptions, []engine.Subscription{{Filter: "a/2", QoS: 1, ID: 7, NoLocal: true, RetainAsPublished: true}})
	equal(t, "queue", brief(away.Queue), "a/2:two:1 a/2:three:1")
	equal(t, "retained", counted(inv, inventory.Retained, inventory.Left, "withheld"), 2)
	equal(t, "bridge", counted(inv, inventory.Queued, inventory.Left, "bridge"), 3)
}

// restored gives nil for a file without a header.
func restored(t testing.TB, data []byte) *inventory.Inventory {
	d, err := parseDB(data)
	if err != nil {
		return nil
	}
	r := newReader("", table)
	r.restore("db", r.now, d)
	check(t, r.inv)
	return r.inv
}

func TestCutDatabase(t *testing.T) {
	data := []byte(sample(t, "2.1.db"))
	for n := 23; n < len(data); n++ {
		want := 1
		if n == 23+8+16 { // the first chunk alone is an empty database
			want = 0
		}
		equal(t, fmt.Sprint("rows at ", n), counted(restored(t, data[:n]), inventory.Other, inventory.Left, "truncated"), want)
	}
	equal(t, "sessions", len(restored(t, data[:len(data)-1]).Sessions), 3)
}

// withSessions adds sessions that are subscribed to a filter to a file of 1.4.
func withSessions(t testing.TB, n int, filter string) []byte {
	data := []byte(sample(t, "1.4.db"))
	chunk := func(kind byte, body string) {
		data = append(append(data, 0, kind, 0, 0, 0, byte(len(body))), body...)
	}
	for i := range n {
		id := fmt.Sprintf("\x00\x06%06d", i)
		chunk(chunkClient, id)
		chunk(chunkSubscription, fmt.Sprintf("%s\x00%c%s\x01", id, len(filter), filter))
	}
	return data
}

func TestSharedSubscription(t *testing.T) {
	inv := restored(t, withSessions(t, 1, "$share/g/x/#"))
	equal(t, "subscriptions", session(t, inv, "000000").Subscriptions, []engine.Subscription{{Filter: "x/#", Share: "g", QoS: 1}})
}

func BenchmarkSessions(b *testing.B) {
	for _, n := range []int{10_000, 100_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			data := withSessions(b, n, "a/#")
			for b.Loop() {
				equal(b, "sessions", len(restored(b, data).Sessions), n+3)
			}
		})
	}
}
