//go:build integration

package emq

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/emq/internal/term"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// erlangWrites returns a directory with the databases of testdata/write.escript.
func erlangWrites(t *testing.T) string {
	script, err := filepath.Abs("testdata/write.escript")
	testkit.Must(t, err)
	cmd := exec.CommandContext(t.Context(), testkit.Program(t, "escript"), script)
	cmd.Dir, cmd.Env = t.TempDir(), append(os.Environ(), "ERL_FLAGS=+S 1 +sbwt none +sbwtdcpu none +sbwtdio none")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return cmd.Dir
}

func TestDatabases(t *testing.T) {
	dir := erlangWrites(t)
	retained := func(inv *inventory.Inventory) (all []any) {
		for _, m := range inv.Retained {
			all = append(all, m.Topic, string(m.Payload), int(m.QoS), m.At.Unix(), string(packet.Properties(m.Properties).ContentType()))
		}
		return all
	}
	t.Run("2", func(t *testing.T) {
		inv := read(t, dir, "2")
		equal(t, "broker", inv.Broker, "EMQ 2.x")
		equal(t, "logins", logins(inv), "[clientid:valve username:pump]")
		equal(t, "retained", retained(inv), "[a on 1 1700000000 ]")
	})
	t.Run("3", func(t *testing.T) {
		inv := read(t, dir, "3")
		equal(t, "logins", logins(inv), "[admin:op clientid:valve username:pump]")
		equal(t, "retained", retained(inv), "[a on 1 1700000000 text]")
		equal(t, "bans", inv.Bans, "[{ip_address 2001:db8::1 lost op  0 false 0 0 false}]")
		equal(t, "applications", []any{apiKeys(inv), inv.Applications[0].Name, inv.Applications[0].Expired}, "[[fleet:hush-fleet] Fleet 4102444800]")
		hasRows(t, inv, "other left 1 strange: a table", "expired", "$SYS", "unknown format", "bans changed 1", "delayed whole 1")
		for _, d := range inv.Delayed {
			equal(t, "delayed", []any{d.Due.Unix(), len(d.Message.Payload)}, "[4102444800 100000]")
		}
	})
	t.Run("4", func(t *testing.T) {
		inv := read(t, dir, "4")
		equal(t, "logins", logins(inv), "[clientid:valve username:pump]")
		equal(t, "retained", retained(inv), "[a on 1 1700000000 text]")
		equal(t, "bans", inv.Bans, "[{ip_address 192.0.2.7 lost op  4102444800 false 0 0 false}]")
		var lists []any
		for _, l := range inv.AccessLists {
			lists = append(lists, l.Username, l.Rules)
		}
		equal(t, "access lists", lists, "[pump [allow publish a] "+raftstore.AllClients+" [deny subscribe a deny publish a]]")
		equal(t, "rules in text form", inv.FirstRules, "")
		hasRows(t, inv, "in memory only")
	})
	t.Run("layouts", func(t *testing.T) {
		root := write(t, tree{
			"etc/emqx.conf": "node.name = a@b\nauth.user.1.username = pump\nauth.user.1.password = stale", "data/loaded_plugins": "emqx_auth_username.",
		})
		testkit.Must(t, os.CopyFS(filepath.Join(root, "data/mnesia/a@b"), os.DirFS(filepath.Join(dir, "3"))))
		for _, path := range []string{".", "data", "data/mnesia", "data/mnesia/a@b"} {
			inv := read(t, root, path)
			equal(t, path, append(logins(inv), inv.Plugins...), "[admin:op clientid:valve username:pump auth_username]")
		}
		testkit.Must(t, os.CopyFS(filepath.Join(root, "data/mnesia/c@d"), os.DirFS(filepath.Join(dir, "2"))))
		testkit.Must(t, os.Truncate(filepath.Join(root, "data/mnesia/a@b/emqx_retainer.DAT"), 2000))
		hasRows(t, read(t, root), "c@d: the database of a node other than", "emqx_retainer.DAT: records may be missing", "admins whole 1")
	})
}

func FuzzRecords(f *testing.F) {
	f.Add([]byte("\x83h\x04w\x01rjh\x09w\x07messageja\x01jjt\x00\x00\x00\x01w\x0cContent-Typem\x00\x00\x00\x01tw\x01ak\x00\x01xa\x01a\x00"))
	f.Add([]byte("\x83h\x06w\x01rh\x02w\x08peerhosth\x04a\x01a\x02a\x03a\x04jjjj"))
	f.Add([]byte("\x83h\x05w\x01rh\x02w\x03allw\x01aw\x03pubw\x04denya\x01"))
	f.Fuzz(func(t *testing.T, b []byte) {
		v, _ := term.Decode(b) // nil fits no table
		record, _ := v.(term.Tuple)
		r := newReader(table)
		for name, shape := range tables {
			if len(record) == shape.size {
				shape.take(r, name, record)
			}
		}
		sound(t, finish(r))
	})
}
