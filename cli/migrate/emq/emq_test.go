package emq

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

var table = node.Table()

type tree = map[string]string

func equal(t *testing.T, what string, got any, want string) {
	t.Helper()
	if fmt.Sprint(got) != want {
		t.Errorf("%s: got %v, want %s", what, got, want)
	}
}

func write(t *testing.T, files tree) string {
	dir := t.TempDir()
	for name, text := range files {
		testkit.Must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		testkit.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	return dir
}

func readOne(ctx context.Context, s Source) (*inventory.Inventory, string, error) {
	all, mqtt, err := ReadAll(ctx, []Source{s}, table, Options{})
	if err != nil {
		return nil, "", err
	}
	return all[0], mqtt, nil
}

func finish(r *reader) *inventory.Inventory {
	finishAll([]*reader{r})
	return &r.Inventory
}

func read(t *testing.T, path ...string) *inventory.Inventory {
	t.Helper()
	inv, _, err := readOne(t.Context(), Source{Path: filepath.Join(path...)})
	testkit.Must(t, err)
	sound(t, inv)
	discreet(t, inv.Rows)
	return inv
}

// discreet looks for the secrets of these tests.
func discreet(t *testing.T, v any) {
	t.Helper()
	if strings.Contains(fmt.Sprint(v), "hush") {
		t.Errorf("a secret in %v", v)
	}
}

// sound holds an inventory against what its type promises.
func sound(t *testing.T, inv *inventory.Inventory) {
	t.Helper()
	has := map[inventory.Kind]int{
		inventory.Settings: len(inv.Settings), inventory.Certificates: len(inv.Files),
		inventory.Users: len(inv.Users), inventory.Admins: len(inv.Admins), inventory.Applications: len(inv.Applications),
		inventory.Bans: len(inv.Bans), inventory.Retained: len(inv.Retained), inventory.Sessions: len(inv.Sessions),
		inventory.Delayed: len(inv.Delayed), inventory.Sinks: len(inv.Sinks), inventory.SQLRules: len(inv.SQLRules), inventory.Subscriptions: 0, inventory.Queued: 0,
	}
	for _, s := range inv.Sessions {
		has[inventory.Subscriptions] += len(s.Subscriptions)
		has[inventory.Queued] += len(s.Queue)
	}
	promised := map[inventory.Kind]int{}
	for _, row := range inv.Rows {
		if row.Result != inventory.Left {
			promised[row.Kind] += row.Count
		}
	}
	for kind, n := range has {
		equal(t, "rows of "+string(kind), promised[kind], strconv.Itoa(n))
	}
	var set []string
	for key, value := range inv.Settings {
		_, canonical, _ := table.Lookup(key)
		equal(t, "key", key, canonical)
		set = append(set, key+"="+value)
	}
	_, err := config.Load(table, config.LoadOptions{Set: set})
	testkit.Must(t, err)
	_, err = acl.Parse("rules", strings.NewReader(inv.FirstRules+inv.Rules))
	testkit.Must(t, err)
}

// hasRows looks for each text in the rows, which read "kind result count name: why", followed by MISSING or OPEN.
func hasRows(t *testing.T, inv *inventory.Inventory, want ...string) {
	t.Helper()
	var all strings.Builder
	for _, r := range inv.Rows {
		fmt.Fprintf(&all, "%s %s %d %s: %s", r.Kind, r.Result, r.Count, r.Name, r.Why)
		all.WriteString(map[bool]string{true: " MISSING"}[r.Missing] + map[bool]string{true: " OPEN"}[r.Open] + "\n")
	}
	for _, w := range want {
		if !strings.Contains(all.String(), w) {
			t.Errorf("no %q in\n%s", w, &all)
		}
	}
}

// hasSettings takes key=value; nothing behind the = is a key that is not set.
func hasSettings(t *testing.T, inv *inventory.Inventory, want ...string) {
	t.Helper()
	for _, w := range want {
		key, value, _ := strings.Cut(w, "=")
		equal(t, key, inv.Settings[key], value)
	}
}

// logins returns the users and admins, marked where hush-NAME is not the password.
func logins(inv *inventory.Inventory) (all []string) {
	add := func(category, name string, p inventory.Password) {
		if h, err := (raftstore.Foreign{Algo: p.Algo, Salt: p.Salt, Sum: p.Hash, Iterations: p.Iterations}).Hash(); err != nil || !(raftstore.User{Hash: h}).Check("hush-"+name) {
			name += "(wrong password)"
		}
		all = append(all, strings.TrimPrefix(category, "auth_")+":"+name)
	}
	for _, u := range inv.Users {
		add(u.Plugin, u.Name, u.Password)
	}
	for _, a := range inv.Admins {
		add("admin", a.Name, a.Password)
	}
	slices.Sort(all)
	return all
}

// apiKeys returns the enabled API keys as ID:SECRET.
func apiKeys(inv *inventory.Inventory) (all []string) {
	for _, a := range inv.Applications {
		if a.Status {
			all = append(all, a.ID+":"+a.Secret)
		}
	}
	return all
}

func TestNothingToRead(t *testing.T) {
	dir := write(t, tree{
		"five/etc/emqx.conf": "node {\n  cookie = \"hush\n}", "notes/a.txt": "hush", "cut.json": `{"version": "4.4", "apps": [hush`,
		"other.json": `{"version": "1"}`, "db/schema.DAT": "hush",
	})
	for path, want := range (tree{
		"five": "emqx.conf: line 2", "notes": "no configuration", "notes/a.txt": "no configuration", "other.json": "no configuration",
		"cut.json": "at byte 29", "db": "no EMQ table", "db/schema.DAT": "specify its directory", "none": "no such file",
	}) {
		_, _, err := readOne(t.Context(), Source{Path: filepath.Join(dir, path)})
		discreet(t, err)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", path, err, want)
		}
	}
}

// fuzz gives a parser of text its sample, and wants a sound inventory of whatever comes of it.
func fuzz(f *testing.F, sample string, parse func(*reader, string)) {
	b, err := os.ReadFile(filepath.Join("testdata", sample))
	testkit.Must(f, err)
	f.Add(b)
	f.Fuzz(func(t *testing.T, b []byte) {
		if text, err := config.Text(b); err == nil {
			r := newReader(table)
			parse(r, text)
			sound(t, finish(r))
		}
	})
}

func FuzzSettings(f *testing.F) {
	fuzz(f, "emqx4/etc/emqx.conf", func(r *reader, text string) { r.setAll(parseLines("emqx.conf", text)) })
}

func FuzzRules(f *testing.F) {
	fuzz(f, "emqx4/etc/acl.conf", func(r *reader, text string) { r.addACLFile("acl.conf", text) })
}

func FuzzExport(f *testing.F) {
	fuzz(f, "emqx4-export.json", func(r *reader, text string) { _ = r.readExport(text) }) // a refusal is an answer
}

func superusers(inv *inventory.Inventory) (names []string) {
	for _, u := range inv.Users {
		if u.Superuser {
			names = append(names, u.Name)
		}
	}
	return names
}
