package migrate

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// promised adds up what a plan says will come.
func promised(t *testing.T, args ...string) map[inventory.Kind]int {
	t.Helper()
	out, err := command(append([]string{"plan", "--json"}, args...)...)
	testkit.Must(t, err)
	var rows []inventory.Row
	testkit.Must(t, json.Unmarshal([]byte(out), &rows))
	sums := map[inventory.Kind]int{}
	for _, r := range rows {
		if r.Result != inventory.Left {
			sums[r.Kind] += r.Count
		}
	}
	return sums
}

func TestRunBringsWhatThePlanSays(t *testing.T) {
	t.Parallel()
	passwords, err := filepath.Abs("mosquitto/testdata/passwd")
	testkit.Must(t, err)
	conf := filepath.Join(t.TempDir(), "mosquitto.conf")
	testkit.Must(t, os.WriteFile(conf, []byte("listener 1883\nmax_queued_messages 50\npassword_file "+passwords+"\n"), 0o600))
	args := []string{conf, "--with", "mosquitto/testdata/2.1.db"}
	plan := promised(t, args...)
	if twice := promised(t, append(args, "--with", args[0], "--with", args[2])...); fmt.Sprint(twice) != fmt.Sprint(plan) {
		t.Errorf("each source twice: got %v, want %v", twice, plan)
	}
	out, err := command(append([]string{"run", "--json", "-d", dirOf(start(t, nil))}, args...)...)
	var r report
	if err != nil || json.Unmarshal([]byte(out), &r) != nil || !r.Complete {
		t.Fatal(err, out)
	}
	for _, kind := range []inventory.Kind{inventory.Users, inventory.Retained, inventory.Sessions, inventory.Subscriptions, inventory.Queued} {
		if got := r.of(kind).Here; got != plan[kind] || got == 0 {
			t.Errorf("%s: got %d, want %d", kind, got, plan[kind])
		}
	}
}

func TestRunningSource(t *testing.T) {
	t.Parallel()
	old := start(t, nil)
	inv := &inventory.Inventory{Sessions: []inventory.Session{session("d")}, Users: []inventory.User{user("u", plain("hush"))}}
	for i := range 30 {
		inv.Retained = append(inv.Retained, message(fmt.Sprint(i), "v"))
	}
	inv.Retained[0].QoS = 2
	mustImport(t, at(old), inv)
	source, dir := "http://admin:public@"+old.Addr("http dashboard"), dirOf(start(t, nil))
	out, err := command("run", source, "-d", dir)
	says(t, fmt.Sprint(err, out), "import is incomplete", "retained 30 30 0 0 0", "sessions 1 1 0 0 0", "queued 2 0 0 0 2", "set adopt.from", "SCRAM")
	out, err = command("status", source, "-d", dir)
	says(t, fmt.Sprint(err, out), "sessions at the old broker: 1")

	testkit.Must(t, old.Plugins().Load(t.Context(), "auth_username"))
	out, err = command("plan", source)
	says(t, fmt.Sprint(err, out), "--with mqtt://USER:PASSWORD@"+old.Addr(external))
	if got := promised(t, "mqtt://u:hush@"+old.Addr(external))[inventory.Retained]; got != 30 {
		t.Errorf("with a login: got %d retained messages, want 30", got)
	}
	for _, bad := range []string{"mqtt://u:hush2@", "mqtt://u:hush%@", "http://u:hush@", "ftp://u:hush@", "u:hush@", "http://u:1/hush@"} {
		if out, err := command("plan", bad+old.Addr(external)); err == nil || strings.Contains(fmt.Sprint(out, err), "hush") {
			t.Errorf("%s: %s %v", bad, out, err)
		}
	}
}

func TestTextStaysText(t *testing.T) {
	inv := planOf([]*inventory.Inventory{{Rows: []inventory.Row{{Kind: inventory.Other, Name: "a\x1b[2J\u009b\u202e", Why: "at http://u:hush@host"}}}})
	var p page
	p.rows(inv.Rows)
	testkit.Must(t, printJSON(&p, inv.Rows))
	if text := p.String(); strings.ContainsAny(text, "\x1b\u009b\u202e") || strings.Contains(text, "hush") {
		t.Errorf("%q", text)
	}
}

func TestDatabaseHasThePresentPassword(t *testing.T) {
	file := &inventory.Inventory{Users: []inventory.User{user("u", plain("first"))}}
	data := &inventory.Inventory{Users: []inventory.User{user("u", inventory.Password{Algo: "md5"})}}
	for _, sources := range [][]*inventory.Inventory{{file, data}, {data, file}} {
		if got := merge(sources).Users; len(got) != 1 || got[0].Password.Algo != "md5" {
			t.Errorf("got %+v", got)
		}
	}
}

func TestPlanBeginsWithTheWideFiltersOfDynamicSecurity(t *testing.T) {
	out, err := command("plan", filepath.Join("mosquitto", "testdata", "dynamic-security.json"))
	testkit.Must(t, err)
	_, rows, _ := strings.Cut(out, "NAME\n")
	if !strings.HasPrefix(rows, string(inventory.Rules)) || !strings.Contains(rows[:200], "a filter wider than") {
		t.Errorf("got %s", out)
	}
}
