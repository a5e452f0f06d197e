package migrate

import (
	"cmp"
	"io"
	"maps"
	"slices"
	"strings"

	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/migrate/inventory"
)

// maxExamples is the number of example items that a row lists.
const maxExamples = 5

// report is the result of a run.
type report struct {
	Complete bool            `json:"complete"`
	Counts   []*count        `json:"counts"`
	Rows     []inventory.Row `json:"rows"` // notes and to-dos for the operator
}

// count compares the source with the node for one kind. Here, Kept, Adopt and Missing add up to Source.
type count struct {
	Kind    inventory.Kind `json:"kind"`
	Source  int            `json:"source"`
	Here    int            `json:"here"`
	Kept    int            `json:"kept"`  // the node kept a newer value, or one of its own
	Adopt   int            `json:"adopt"` // left for the adopt plugin
	Missing int            `json:"missing"`

	reported api.ImportTally // the kept items and the errors that the node reported for the batches
}

func newReport(inv *inventory.Inventory) *report {
	has := map[inventory.Kind]int{
		inventory.Settings: len(inv.Settings), inventory.Plugins: len(inv.Plugins), inventory.Certificates: len(inv.Files),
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
		if row.Todo != "" || row.Result == inventory.Left {
			r.Rows = append(r.Rows, row)
		}
		if row.Kind == inventory.Rules && row.Result != inventory.Left {
			has[row.Kind] += row.Count
		}
	}
	if has[inventory.Rules] = max(has[inventory.Rules], 1); inv.Rules == "" && inv.FirstRules == "" {
		has[inventory.Rules] = 0
	}
	for _, kind := range kinds[:slices.Index(kinds, inventory.Other)] {
		r.Counts = append(r.Counts, &count{Kind: kind, Source: has[kind]})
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

// addNotes counts each key or plugin by the worst state that any node reports for it, and merges equal notes into one
// row.
func (r *report) addNotes(inv *inventory.Inventory, notes api.ImportNotes) {
	order := []api.ImportState{api.ImportHolds, api.ImportWaits, api.ImportKept, api.ImportFailed}
	worst, names := map[string]int{}, map[inventory.Row][]string{}
	for _, n := range notes {
		worst[n.Name] = max(worst[n.Name], slices.Index(order, n.State))
		r.Complete = r.Complete && n.State != api.ImportFailed
		row := inventory.Row{Kind: kindOf(inv, n.Name), Name: "on " + n.Node, Result: inventory.Changed, Why: n.Why, Todo: n.Todo}
		if n.State == api.ImportKept || n.State == api.ImportFailed {
			row.Result = inventory.Left
		}
		if n.Why != "" {
			names[row] = append(names[row], cmp.Or(n.Name, "all"))
		}
	}
	for _, row := range slices.SortedFunc(maps.Keys(names), func(a, b inventory.Row) int { return cmp.Compare(a.Why+a.Name, b.Why+b.Name) }) {
		row.Count, row.Why = len(names[row]), strings.Join(names[row], ", ")+": "+row.Why
		r.Rows = append(r.Rows, row)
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
	return inventory.Plugins
}

// finish computes the missing counts, and adds rows for the items that the node kept or rejected.
func (r *report) finish(finished bool) {
	examples := func(all []string, between string) string {
		return strings.Join(all[:min(len(all), maxExamples)], between)
	}
	for _, c := range r.Counts {
		c.Missing = c.Source - c.Here - c.Kept - c.Adopt
		r.Complete = r.Complete && finished && c.Missing == 0
		if t := c.reported; t.Kept > 0 {
			why := "not imported: the node has its own version, or they were changed or deleted here, or they have expired"
			if c.Kind == inventory.Sessions || c.Kind == inventory.Subscriptions || c.Kind == inventory.Queued {
				why = "not imported: the client has already connected here, or another node has its session, or the session has expired"
			}
			r.addSkipped(c.Kind, "for example "+examples(t.KeptNames, ", "), t.Kept, why, "")
		}
		if len(c.reported.Faults) > 0 {
			r.addSkipped(c.Kind, "rejected by the node", c.Missing, examples(c.reported.Faults, "; "), "fix the cause and run this command again")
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
	if r.Complete {
		p.line("")
		p.line("Nothing is missing.")
		p.line("KEPT: the node kept a newer value or its own. ADOPT: moved when the device connects.")
	}
	return p.print(w)
}
