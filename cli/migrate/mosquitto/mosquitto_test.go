package mosquitto

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

var table = node.Table()

func equal[T any](t testing.TB, what string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %+v, want %+v", what, got, want)
	}
}

type files map[string]string

func tree(t testing.TB, f files) string {
	dir := t.TempDir()
	for name, text := range f {
		path := filepath.Join(dir, name)
		testkit.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		testkit.Must(t, os.WriteFile(path, []byte(text), 0o600))
	}
	return dir
}

func sample(t testing.TB, name string) string {
	data, err := os.ReadFile(filepath.Join("testdata", name))
	testkit.Must(t, err)
	return string(data)
}

func read(t testing.TB, path ...string) *inventory.Inventory {
	t.Helper()
	inv, err := Read(filepath.Join(path...), table)
	testkit.Must(t, err)
	check(t, inv)
	if text := fmt.Sprint(inv.Rows); strings.Contains(text, "hush") || strings.Contains(text, "$7$") {
		t.Errorf("a secret in the rows: %s", text)
	}
	return inv
}

// check is what holds for every inventory.
func check(t testing.TB, inv *inventory.Inventory) {
	t.Helper()
	has := map[inventory.Kind]int{inventory.Users: len(inv.Users), inventory.Retained: len(inv.Retained), inventory.Sessions: len(inv.Sessions)}
	for _, s := range inv.Sessions {
		has[inventory.Subscriptions] += len(s.Subscriptions)
		has[inventory.Queued] += len(s.Queue)
	}
	for kind, n := range has {
		equal(t, string(kind)+" in rows", counted(inv, kind, inventory.Whole, "")+counted(inv, kind, inventory.Changed, ""), n)
	}
	var set []string
	for key, value := range inv.Settings {
		_, canonical, _ := table.Lookup(key)
		equal(t, "key", key, canonical)
		set = append(set, key+"="+value)
	}
	for key := range inv.Files {
		set = append(set, key+"=file")
	}
	_, err := config.Load(table, config.LoadOptions{Set: set})
	testkit.Must(t, err)
	rulesOf(t, inv)
	equal(t, "refused rules", counted(inv, inventory.Rules, inventory.Left, "a node would refuse"), 0)
}

func rulesOf(t testing.TB, inv *inventory.Inventory) *acl.Rules {
	rules, err := acl.Parse("acl.conf", strings.NewReader(inv.Rules))
	testkit.Must(t, err)
	return rules
}

// counted sums up the rows that have a text in their name or reason.
func counted(inv *inventory.Inventory, kind inventory.Kind, result inventory.Result, text string) (n int) {
	for _, row := range inv.Rows {
		if row.Kind == kind && row.Result == result && strings.Contains(row.Name+" "+row.Why, text) {
			n += row.Count
		}
	}
	return n
}

func TestIs(t *testing.T) {
	for _, name := range []string{"mosquitto.conf", "passwd", "acl", "dynamic-security.json", "1.4.db"} {
		equal(t, name, Is(filepath.Join(tree(t, files{"x": sample(t, name)}), "x")), true)
	}
	equal(t, "folder", Is(tree(t, files{"mosquitto.db": sample(t, "1.4.db")})), true)
	equal(t, "empty folder", Is(t.TempDir()), false)
	for _, text := range []string{
		"node.name = emqx@127.0.0.1\nallow_anonymous = true\nacl_file = etc/acl.conf\n",
		"listener.tcp.external=0.0.0.0:1883\n", acl.DefaultText, "emqx_management.\n", "\x00\x01\x00\x00",
		`{"version":"4.3","users":[{"username":"a","password":"b"}]}`, "root:x:0:0:root:/root:/bin/sh\n",
	} {
		dir := tree(t, files{"mosquitto.conf": text})
		if _, err := Read(dir, table); err == nil || Is(dir) {
			t.Errorf("taken for mosquitto's: %q", text)
		}
	}
}

func TestFilesOfWindows(t *testing.T) {
	for _, name := range []string{"mosquitto.conf", "passwd", "acl", "dynamic-security.json"} {
		dir := tree(t, files{name: sample(t, name)})
		want := read(t, dir, name)
		wide, err := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune("\ufeff"+strings.ReplaceAll(sample(t, name), "\n", "\r\n"))))
		testkit.Must(t, err)
		testkit.Must(t, os.WriteFile(filepath.Join(dir, name), wide, 0o600))
		equal(t, name, read(t, dir, name), want)
	}
}
