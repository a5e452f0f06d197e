package emq

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
)

// To-do texts that ask for another source.
const (
	withEtc  = "add the configuration: --with /etc/emqx"
	withData = "add a copy of the data directory: --with /var/lib/emqx"
	withAPI  = "add the running broker: --with http://ADMIN:PASSWORD@HOST:18083"
)

// maxNames is the maximum number of names that one row lists.
const maxNames = 60

// outcome is what a row reports about its items.
type outcome struct {
	result    inventory.Result
	why, todo string

	elsewhere, missing, open bool // see inventory.Row
}

var whole = outcome{result: inventory.Whole}

func changed(why, todo string) outcome {
	return outcome{result: inventory.Changed, why: why, todo: todo}
}
func left(why, todo string) outcome { return outcome{result: inventory.Left, why: why, todo: todo} }

func elsewhere(why, todo string) outcome {
	return outcome{result: inventory.Left, why: why, todo: todo, elsewhere: true}
}

func missing(why, todo string) outcome { return left(why, todo).asMissing() }

func open(why, todo string) outcome {
	return outcome{result: inventory.Left, why: why, todo: todo, open: true}
}

// asMissing marks an outcome as one that makes a run fail.
func (f outcome) asMissing() outcome {
	f.missing = true
	return f
}

// copyOf is the outcome for a file that was written at the given time, and that does not follow the running broker.
func copyOf(when string) outcome {
	return changed("written at "+cmp.Or(when, "an unknown time")+"; later changes are not included", "copy or export it again before each run")
}

// tally accumulates the items of one row.
type tally struct {
	count int
	names []string
}

// count adds n items to the row with the given name and outcome.
func (r *reader) count(kind inventory.Kind, name string, n int, f outcome) *tally {
	row := inventory.Row{Kind: kind, Name: name, Result: f.result, Why: f.why, Todo: f.todo, Elsewhere: f.elsewhere, Missing: f.missing, Open: f.open}
	if r.rows[row] == nil {
		r.rows[row] = new(tally)
		r.order = append(r.order, row)
	}
	r.rows[row].count += n
	return r.rows[row]
}

// list adds one item to the row that lists all items with the given outcome by name.
func (r *reader) list(kind inventory.Kind, name string, f outcome) {
	t := r.count(kind, "", 1, f)
	t.names = append(t.names, name)
}

// markComplete records that a table or API call lists all items of a kind, even if there are none.
func (r *reader) markComplete(kind inventory.Kind, name string) { r.count(kind, name, 0, whole) }

// addMissingKinds adds a row for each kind that this source does not cover, and suggests a source that does.
func (r *reader) addMissingKinds() {
	seen := map[inventory.Kind]bool{inventory.Settings: r.etc != "", inventory.Certificates: r.etc != "", inventory.Plugins: r.listed}
	for _, row := range r.order {
		seen[row.Kind] = seen[row.Kind] || row.Elsewhere || row.Result == inventory.Whole && row.Kind != inventory.Settings
	}
	seen[inventory.Rules] = r.Rules != ""
	stored := withData
	if r.major == 4 {
		stored += ", or the file written by emqx_ctl data export"
	}
	for _, k := range []struct {
		kind       inventory.Kind
		since      int
		name, todo string
	}{
		{inventory.Settings, 2, "listeners, zones, anonymous logins", withEtc},
		{inventory.Plugins, 2, "loaded_plugins", withData},
		{inventory.Certificates, 2, "certificates and keys", withEtc},
		{inventory.Rules, 2, "acl.conf", withEtc},
		{inventory.Users, 2, "stored device passwords", stored},
		{inventory.Admins, 2, "dashboard users", stored},
		{inventory.Applications, 3, "API keys (applications)", stored},
		{inventory.Bans, 3, "bans", stored},
		{inventory.Retained, 2, "retained messages", withAPI},
		{inventory.Sessions, 2, "sessions with their subscriptions", withAPI},
		{inventory.Delayed, 3, "delayed messages", withData},
	} {
		given := k.todo == withEtc && r.etc == "" && r.anySource(hasConfiguration) || k.todo == withAPI && !r.fetched && r.anySource(isAPI)
		if !seen[k.kind] && !given && (k.kind != inventory.Delayed || r.hasDelayedMessages()) && (r.major == 0 || r.major >= k.since) {
			r.count(k.kind, k.name, 0, elsewhere("not in this source", k.todo))
		}
	}
}

// hasDelayedMessages reports whether the broker may have delayed messages.
func (r *reader) hasDelayedMessages() bool {
	return !r.anySource(hasPluginList) || r.isLoaded("delayed_publish") || r.isLoaded("mod_delayed")
}

func (r *reader) finishRows() {
	for _, dir := range r.dirs {
		r.listUnusedFiles(dir)
	}
	if r.Broker == "" {
		r.Broker = brand(r.major)
		if r.major > 0 {
			r.Broker += fmt.Sprintf(" %d.x", r.major)
		}
	}
	for _, key := range sorted(r.Settings) {
		if s := r.origins[key]; s.outcome == whole {
			r.list(inventory.Settings, s.source, whole)
		} else {
			r.list(inventory.Settings, s.name, s.outcome)
		}
	}
	migrated := map[inventory.Kind]bool{}
	for row, t := range r.rows {
		migrated[row.Kind] = migrated[row.Kind] || row.Result != inventory.Left && t.count > 0
	}
	for _, row := range r.order {
		t := r.rows[row]
		if row.Result == inventory.Whole && t.count == 0 && migrated[row.Kind] || row.Todo == withAPI && row.Elsewhere && r.anySource(isAPI) {
			continue
		}
		row.Name, row.Count = printable(cmp.Or(row.Name, enumerate(t.names))), t.count
		row.Why = printable(row.Why)
		r.Rows = append(r.Rows, row)
	}
	r.Broker = printable(r.Broker)
}

func enumerate(names []string) string {
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	if more := len(names) - maxNames; more > 0 {
		names = append(names[:maxNames], fmt.Sprintf("and %d more", more))
	}
	return strings.Join(names, ", ")
}

// printable replaces control characters, so that a source cannot send them to a terminal.
func printable(s string) string {
	return strings.Map(func(c rune) rune {
		if !strconv.IsPrint(c) {
			return '?'
		}
		return c
	}, s)
}
