package migrate

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/emq"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// kinds lists the kinds in the order in which a plan shows them.
var kinds = []inventory.Kind{
	inventory.Settings, inventory.Plugins, inventory.Certificates, inventory.Rules, inventory.UserRules, inventory.Users, inventory.Admins,
	inventory.Applications, inventory.Bans, inventory.Retained, inventory.Sessions, inventory.Subscriptions,
	inventory.Queued, inventory.Delayed, inventory.Sinks, inventory.SQLRules, inventory.Other,
}

func (o *options) plan(cmd *cobra.Command, sources []string) error {
	inv, err := o.makePlan(cmd.Context(), sources)
	if err != nil {
		return err
	}
	rows, hasNode := inv.Rows, o.where.IsSet()
	if hasNode {
		node, state, err := o.connect(cmd.Context())
		if err != nil {
			return err
		}
		m := o.newImporter(node, state, inv, io.Discard)
		forecast, err := m.check(cmd.Context())
		if err != nil {
			return fmt.Errorf("the node would reject the import: %w", err)
		}
		rows = slices.Concat(inv.Rows, forecast, m.linkedRules())
		sortRows(rows)
	}
	if o.json {
		return printJSON(cmd.OutOrStdout(), rows)
	}
	var p page
	p.line("Migration plan for %s:", inv.Broker)
	p.rows(rows)
	p.line("RESULT: whole = migrated as is, changed = migrated with changes, left = not migrated.")
	if slices.ContainsFunc(rows, isMissing) {
		p.line("missing = needed, but cannot be migrated. migrate run imports everything else, and exits with code 1.")
	}
	if slices.ContainsFunc(rows, isOpen) {
		p.line("open = the node would allow what the source rejects. migrate run refuses to start, unless you add --allow-open.")
	}
	p.line("Nothing was changed.")
	if !hasNode {
		p.line("A node's own settings take precedence over imported ones. To include them in the plan, add --data-dir or --url.")
	}
	return p.print(cmd.OutOrStdout())
}

func isMissing(r inventory.Row) bool { return r.Missing }
func isOpen(r inventory.Row) bool    { return r.Open }

// makePlan reads the sources and merges them into the inventory that plan prints and run imports.
func (o *options) makePlan(ctx context.Context, names []string) (*inventory.Inventory, error) {
	s, err := readSources(ctx, names, emq.Options{Export: o.export})
	if err == nil {
		err = s.readRetained(ctx)
	}
	if err != nil {
		return nil, err
	}
	return planOf(s.read), nil
}

func planOf(read []*inventory.Inventory) *inventory.Inventory {
	for _, inv := range read {
		inv.Users = slices.DeleteFunc(inv.Users, func(u inventory.User) bool { return rejectHash(inv, inventory.Users, u.Name, u.Password) })
		inv.Admins = slices.DeleteFunc(inv.Admins, func(a inventory.Admin) bool { return rejectHash(inv, inventory.Admins, a.Name, a.Password) })
	}
	inv := merge(read)
	checkRetainedCount(inv, retainedCount(read).Count)
	inv.Rows = append(inv.Rows, inventory.Row{
		Kind: inventory.Other, Name: "devices that log in by certificate or SCRAM", Result: inventory.Left,
		Why:  "their queues cannot be adopted, because the node has no key or password with which to log in to the old broker",
		Todo: "let any such devices empty their queues before they move, or import the queues from a file with migrate run --queues",
	})
	for i := range inv.Rows {
		r := &inv.Rows[i]
		r.Name, r.Why, r.Todo = stripCredentials(r.Name), stripCredentials(r.Why), stripCredentials(r.Todo)
	}
	sortRows(inv.Rows)
	return inv
}

func sortRows(rows []inventory.Row) {
	rank := func(r inventory.Row) int {
		if r.Leads {
			return -1
		}
		return slices.Index(kinds, r.Kind)
	}
	slices.SortStableFunc(rows, func(a, b inventory.Row) int { return rank(a) - rank(b) })
}

// rejectHash reports whether a node would refuse a password hash. If so, it adds a row that lists the account as not
// migrated.
func rejectHash(inv *inventory.Inventory, kind inventory.Kind, name string, p inventory.Password) bool {
	_, err := raftstore.Foreign{Algo: p.Algo, Salt: p.Salt, Sum: p.Hash, Iterations: p.Iterations}.Hash()
	if err == nil {
		return false
	}
	discount(inv.Rows, kind, 1, "")
	inv.Rows = append(inv.Rows, inventory.Row{
		Kind: kind, Name: name, Count: 1, Result: inventory.Left, Missing: true,
		Why: fmt.Sprintf("the password hash (%s) is corrupt or too expensive to verify", p.Algo), Todo: "set a new password for this account",
	})
	return true
}
