package migrate

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// kinds lists the kinds in the order in which a plan shows them.
var kinds = []inventory.Kind{
	inventory.Settings, inventory.Plugins, inventory.Certificates, inventory.Rules, inventory.Users, inventory.Admins,
	inventory.Applications, inventory.Bans, inventory.Retained, inventory.Sessions, inventory.Subscriptions,
	inventory.Queued, inventory.Delayed, inventory.Other,
}

func (o *options) plan(cmd *cobra.Command, sources []string) error {
	inv, err := makePlan(cmd.Context(), sources)
	if err != nil {
		return err
	}
	if o.json {
		return printJSON(cmd.OutOrStdout(), inv.Rows)
	}
	var p page
	p.line("Migration plan for %s:", inv.Broker)
	p.rows(inv.Rows)
	p.line("RESULT: whole = migrated as is, changed = migrated with changes, left = not migrated.")
	p.line("Nothing was changed. The node keeps its own listeners and settings; migrate run lists the affected keys.")
	return p.print(cmd.OutOrStdout())
}

// makePlan reads the sources and merges them into the inventory that plan prints and run imports.
func makePlan(ctx context.Context, names []string) (*inventory.Inventory, error) {
	s, err := readSources(ctx, names)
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
	slices.SortStableFunc(rows, func(a, b inventory.Row) int { return slices.Index(kinds, a.Kind) - slices.Index(kinds, b.Kind) })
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
		Kind: kind, Name: name, Count: 1, Result: inventory.Left,
		Why: fmt.Sprintf("the password hash (%s) is corrupt or too expensive to verify", p.Algo), Todo: "set a new password for this account",
	})
	return true
}
