package sqlauth

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// maxRules is the most rows that one client may have.
const maxRules = 10_000

// Concerns implements [engine.Selective]: names of the system are left to others.
func (p *Plugin) Concerns(c *engine.ClientInfo) bool { return !strings.HasPrefix(c.Username, "$") }

// OnFailure implements [engine.RuleSource].
func (p *Plugin) OnFailure() engine.Verdict { return engine.Ignore }

// FetchRules implements [engine.RuleSource].
func (p *Plugin) FetchRules(ctx context.Context, c *engine.ClientInfo) (engine.Authorizer, error) {
	rows, err := p.ask(ctx, p.acl.Text, p.acl.Args(placeholder.OfClient(c)), maxRules+1)
	switch {
	case err == nil:
		p.tableless.Store(nil)
	case p.tableless.Load() == nil || !p.Database.NoTable(err): // a table that goes later is a fault, and rules in hand hold
		return nil, err
	}
	if len(rows) > maxRules {
		return nil, fmt.Errorf("acl_query gives more than %d rows for one client", maxRules)
	}
	var rules acl.Rules
	for _, row := range slices.Backward(rows) { // the last one that fits decides, as in EMQ
		u, err := rule(row, p.Database.Folds)
		if err == nil {
			err = rules.Add(u)
		}
		if err != nil {
			p.seldom.Error("an access rule of the database is left out", err, "clientid", c.ClientID)
		}
	}
	return p.nomatch.Close(&rules, len(rows) > 0), nil
}

// rule makes a rule of allow, ipaddr, username, clientid, access, topic. The names of the columns do not matter.
func rule(row []any, folds bool) (u acl.Rule, err error) {
	if len(row) != 6 {
		return u, fmt.Errorf("a rule has %d columns, want allow, ipaddr, username, clientid, access, topic", len(row))
	}
	var cells [6]string
	for i := range row {
		cells[i], _ = text(row[i])
	}
	allow, network, user, id, access, name := cells[0], cells[1], cells[2], cells[3], cells[4], cells[5]
	switch allow {
	case "0", "false":
		u.Deny = true
	case "1", "true":
	default:
		return u, fmt.Errorf("allow is %.20q, want 0 or 1", allow)
	}
	switch access {
	case "1":
		u.Subscribe = true
	case "2":
		u.Publish = true
	case "3":
		u.Subscribe, u.Publish = true, true
	default:
		return u, fmt.Errorf("access is %.20q, want 1, 2 or 3", access)
	}
	if name == "" {
		return u, errors.New("it has no topic")
	}
	u.Topic, u.Equal = strings.CutPrefix(name, "eq ")
	switch {
	case user == "$all": // whatever else the row says
		return u, nil
	case network == "" && user == "" && id == "":
		return u, errors.New("it says of nobody whom it is about: ipaddr, username and clientid are empty")
	}
	u.Username, u.ClientID, u.Fold = user, id, folds && u.Deny
	if network != "" {
		if u.Network, err = netip.ParsePrefix(network); err != nil {
			a, err := netip.ParseAddr(network)
			if err != nil {
				return u, fmt.Errorf("ipaddr is %.50q, which is no address and no network", network)
			}
			u.Network = netip.PrefixFrom(a.Unmap(), a.Unmap().BitLen())
		}
	}
	return u, nil
}
