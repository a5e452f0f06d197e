package migrate

import (
	"cmp"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
)

// maxExamples is the number of example items that a row lists.
const maxExamples = 5

// report is the result of a run.
type report struct {
	Complete bool            `json:"complete"`
	Counts   []*count        `json:"counts"`
	Rows     []inventory.Row `json:"rows"` // notes and to-dos for the operator
	Links    []*link         `json:"links"`

	closed int // number of listeners that wait for their address to be free
}

// count compares the source with the node for one kind. Here, Kept, Adopt and Missing add up to Source.
type count struct {
	Kind    inventory.Kind `json:"kind"`
	Source  int            `json:"source"`
	Here    int            `json:"here"`
	Kept    int            `json:"kept"`  // the node kept a newer value, or one of its own
	Adopt   int            `json:"adopt"` // left for the adopt plugin
	Missing int            `json:"missing"`

	lost     int             // items of the source that the plan marks as missing
	reported api.ImportTally // the kept items and the errors that the node reported for the batches
}

func newReport(inv *inventory.Inventory) *report {
	has := map[inventory.Kind]int{
		inventory.Settings: len(inv.Settings), inventory.Plugins: len(inv.Plugins), inventory.Certificates: len(inv.Files),
		inventory.Sinks: len(inv.Sinks), inventory.SQLRules: len(inv.SQLRules),
	}
	for _, p := range slices.Concat(loginParts(inv), dataParts(inv)) {
		has[p.kind] = p.count
	}
	for _, s := range inv.Sessions {
		has[inventory.Subscriptions] += len(s.Subscriptions)
		has[inventory.Queued] += len(s.Queue)
	}
	r := &report{Complete: true, Rows: []inventory.Row{}}
	for _, row := range inv.Rows {
		if row.Todo != "" || row.Result == inventory.Left || row.Missing || row.Open {
			r.Rows = append(r.Rows, row)
		}
		if row.Kind == inventory.Rules && row.Result != inventory.Left {
			has[row.Kind] += row.Count
		}
	}
	has[inventory.Rules] = max(has[inventory.Rules], 1)
	if inv.Rules == "" && inv.FirstRules == "" {
		has[inventory.Rules] = 0
	}
	for _, kind := range kinds[:slices.Index(kinds, inventory.Other)] {
		r.Counts = append(r.Counts, &count{Kind: kind, Source: has[kind]})
	}
	for _, row := range inv.Rows {
		if row.Missing && row.Kind != inventory.Other && row.Result == inventory.Left {
			r.of(row.Kind).lost += row.Count
		}
	}
	return r
}

func (r *report) of(kind inventory.Kind) *count { return r.Counts[slices.Index(kinds, kind)] }

func (r *report) addSkipped(kind inventory.Kind, name string, n int, why, todo string) {
	r.Rows = append(r.Rows, inventory.Row{Kind: kind, Name: name, Count: n, Result: inventory.Left, Why: why, Todo: todo})
}

func (r *report) addTallies(tallies api.ImportTallies) {
	for _, c := range r.Counts {
		t := tallies[string(c.Kind)]
		c.Here, c.Kept, c.reported.Kept = c.Here+t.Here, c.Kept+t.Kept, c.reported.Kept+t.Kept
		c.reported.KeptNames, c.reported.Faults = append(c.reported.KeptNames, t.KeptNames...), append(c.reported.Faults, t.Faults...)
	}
}

// rowsOfNotes merges the equal notes of each node into one row.
func rowsOfNotes(inv *inventory.Inventory, notes api.ImportNotes) (rows []inventory.Row) {
	names := map[inventory.Row][]string{}
	for _, n := range notes {
		row := inventory.Row{
			Kind: kindOf(inv, n.Name), Name: "on " + n.Node, Result: inventory.Left, Why: n.Why, Todo: n.Todo,
			Missing: n.State == api.ImportFailed, Open: n.State == api.ImportOpen,
		}
		if n.State == api.ImportHolds || n.State == api.ImportWaits {
			row.Result = inventory.Changed
		}
		if n.Why != "" {
			names[row] = append(names[row], cmp.Or(n.Name, "all"))
		}
	}
	for _, row := range slices.SortedFunc(maps.Keys(names), func(a, b inventory.Row) int { return cmp.Compare(a.Why+a.Name, b.Why+b.Name) }) {
		row.Count, row.Why = len(names[row]), strings.Join(slices.Sorted(slices.Values(names[row])), ", ")+": "+row.Why
		rows = append(rows, row)
	}
	return rows
}

// addNotes counts each key or plugin by the worst state that any node reports for it.
func (r *report) addNotes(inv *inventory.Inventory, notes api.ImportNotes) {
	r.Rows = append(r.Rows, rowsOfNotes(inv, notes)...)
	order := []api.ImportState{api.ImportHolds, api.ImportWaits, api.ImportKept, api.ImportFailed}
	worst := map[string]int{}
	for _, n := range notes {
		if n.State == api.ImportWaits && strings.HasPrefix(n.Name, "listener.") {
			r.closed++
		}
		if kindOf(inv, n.Name) != inventory.Other {
			worst[n.Name] = max(worst[n.Name], slices.Index(order, n.State))
		}
	}
	for name, i := range worst {
		c, n := r.of(kindOf(inv, name)), 1
		if c.Kind == inventory.Rules {
			n = c.Source
		}
		switch order[i] {
		case api.ImportHolds, api.ImportWaits:
			c.Here += n
		case api.ImportKept:
			c.Kept += n
		}
	}
}

// kindOf returns the kind of item that a note's name refers to.
func kindOf(inv *inventory.Inventory, name string) inventory.Kind {
	if _, is := inv.Settings[name]; is {
		return inventory.Settings
	}
	if _, is := inv.Files[name]; is {
		return inventory.Certificates
	}
	if name == "mqtt.acl_file" {
		return inventory.Rules
	}
	if slices.Contains(inv.Plugins, name) {
		return inventory.Plugins
	}
	return inventory.Other
}

// finish computes the missing counts, and adds rows for the items that the node kept or rejected.
func (r *report) finish(finished bool) {
	examples := func(all []string, between string) string {
		return strings.Join(all[:min(len(all), maxExamples)], between)
	}
	r.Complete = r.Complete && !slices.ContainsFunc(r.Rows, isMissing)
	for _, c := range r.Counts {
		rejected := c.Source - c.Here - c.Kept - c.Adopt
		c.Source, c.Missing = c.Source+c.lost, rejected+c.lost
		r.Complete = r.Complete && finished && c.Missing == 0
		if t := c.reported; t.Kept > 0 {
			why := "not imported: the node has its own version, or they were changed or deleted here, or they have expired"
			if c.Kind == inventory.Sessions || c.Kind == inventory.Subscriptions || c.Kind == inventory.Queued {
				why = "not imported: the client has already connected here, or another node has its session, or the session has expired"
			}
			r.addSkipped(c.Kind, "for example "+examples(t.KeptNames, ", "), t.Kept, why, "")
		}
		if len(c.reported.Faults) > 0 {
			r.addSkipped(c.Kind, "rejected by the node", rejected, examples(c.reported.Faults, "; "), "fix the cause and run this command again")
			r.Rows[len(r.Rows)-1].Missing = true
		}
	}
	sortRows(r.Rows)
}

func (r *report) print(w io.Writer) error {
	const form = "%-13v %8v %8v %8v %8v %8v"
	var p page
	p.line("Notes and to-dos:")
	p.rows(r.Rows)
	p.line(form, "KIND", "SOURCE", "HERE", "KEPT", "ADOPT", "MISSING")
	for _, c := range r.Counts {
		p.line(form, c.Kind, c.Source, c.Here, c.Kept, c.Adopt, c.Missing)
	}
	p.line("KEPT: the node kept a newer value or its own. ADOPT: moved when the device connects.")
	p.line("")
	p.links(r.Links)
	if slices.ContainsFunc(r.Rows, isOpen) {
		p.line("The node allows something that the source rejects: see the rows marked open.")
	}
	if r.closed > 0 {
		p.line("Listeners that are not open yet, because their address is in use: %d.", r.closed)
	}
	switch uncovered := r.uncovered(); {
	case !r.Complete:
	case uncovered != "":
		p.line("Everything in these sources was imported, except the rows marked left. The sources do not have all of the broker's %s.", uncovered)
	case slices.ContainsFunc(r.Links, (*link).losesMessages):
		p.line("The import is complete, but the bridge has lost messages.")
	default:
		p.line("Nothing is missing.")
	}
	return p.print(w)
}

// uncovered lists the kinds that no source lists completely.
func (r *report) uncovered() string {
	var all []string
	for _, row := range r.Rows {
		if row.Elsewhere && (row.Kind != inventory.Queued || row.Todo != "" && row.Count > 0) {
			all = append(all, string(row.Kind))
		}
	}
	return strings.Join(slices.Compact(all), ", ")
}
