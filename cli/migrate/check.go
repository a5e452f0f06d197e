package migrate

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
)

// check asks the nodes whether they can apply the import, without changing anything. It returns rows for the settings
// that would not take effect, including those that would leave a node more permissive than the source.
func (m *importer) check(ctx context.Context) ([]inventory.Row, error) {
	for _, n := range m.state.Nodes {
		if m.inv.FragileSessions && n.Adopts && !n.AdoptApi {
			return nil, fmt.Errorf("adopt.from on %s would destroy the sessions on the other nodes of this EMQ X 3.0 cluster: set adopt.api and adopt.node.N, or unset adopt.from", n.Node)
		}
	}
	notes, err := m.sendSetup(ctx, true)
	return rowsOfNotes(m.inv, notes), err
}

// refuseOpenings returns an error that lists the rows marked open, or nil if there are none.
func refuseOpenings(rows []inventory.Row) error {
	var reasons []string
	for _, r := range rows {
		if r.Open && r.Todo != "" {
			reasons = append(reasons, fmt.Sprintf("%s: %s (to do: %s)", r.Name, r.Why, r.Todo))
		} else if r.Open {
			reasons = append(reasons, r.Name+": "+r.Why)
		}
	}
	if len(reasons) == 0 {
		return nil
	}
	if more := len(reasons) - maxExamples; more > 0 {
		reasons = append(reasons[:maxExamples], fmt.Sprintf("and %d more, which migrate plan lists", more))
	}
	return errors.New("the node would allow what the source rejects. " + strings.Join(reasons, ". ") + ". To import anyway, add --allow-open")
}

// findRemovedUsers reports the users that an earlier run imported and that the source has since deleted or disabled.
func (m *importer) findRemovedUsers(ctx context.Context) error {
	if !m.inv.Complete || !isCompleteFor(m.inv, inventory.Users) {
		return nil
	}
	names := map[string][]string{"auth_username": {}, "auth_clientid": {}}
	for _, u := range m.inv.Users {
		names[u.Plugin] = append(names[u.Plugin], u.Name)
	}
	names[string(inventory.UserRules)] = []string{}
	for _, l := range m.inv.AccessLists {
		names[string(inventory.UserRules)] = append(names[string(inventory.UserRules)], l.Username)
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	tallies, err := apiclient.Fetch[api.ImportTallies](m.node.Control.ImportBatch(ctx, api.ImportBatch{SourceUsers: names}))
	if err != nil {
		return fmt.Errorf("compare the users: %w", err)
	}
	for _, row := range []inventory.Row{{
		Kind: inventory.Users,
		Why:  "an earlier run imported these users, and they can still log in here, but the source no longer accepts them",
		Todo: "delete them with lacewing ctl users delete or lacewing ctl clientid delete",
	}, {
		Kind: inventory.UserRules,
		Why:  "an earlier run imported the access rules of these users, and they still apply here, but the source no longer has them",
		Todo: "delete them with lacewing ctl acl user delete",
	}} {
		if t := tallies.Value["removed_"+string(row.Kind)]; t.Kept > 0 {
			m.report.Complete = m.report.Complete && m.allowOpen
			row.Name, row.Count, row.Result, row.Open = "for example "+strings.Join(t.KeptNames, ", "), t.Kept, inventory.Left, true
			m.report.Rows = append(m.report.Rows, row)
		}
	}
	return nil
}
