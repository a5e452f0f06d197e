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
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// Sends implements [backend.Query].
func (p *Plugin) Sends(name string) bool { return p.acl.Uses(name) }

// FetchRules implements [backend.RuleFetcher].
func (p *Plugin) FetchRules(ctx context.Context, c *engine.ClientInfo) (engine.Authorizer, error) {
	values := placeholder.OfClient(c)
	r, err := p.run(ctx, p.acl, values, backend.MaxRules+1)
	switch {
	case err == nil:
		p.tableless.Store(nil)
	case p.Database.BadValue(err): // the query may have rules that deny for this client, so it gets no access
		return nil, backend.ClientFault{Err: err}
	case p.tableless.Load() == nil || !p.Database.NoTable(err): // a table that disappears later is a failure
		return nil, err
	case !p.statesRules: // the default query has found no table, so the operator keeps no rules here
		return p.policy.NewRules(c).Finish(p.nomatch.PerClient(), false)
	}
	unsafe := unsafeInTopics(p.acl.ResultNames(), values)
	list := p.policy.NewRules(c)
	if p.emqx5 {
		for i := range r.rows {
			list.AddEMQX5(r.record(i), func(rule acl.Rule) error { return checkBuiltTopic(rule, unsafe) })
		}
		return list.Finish(p.nomatch, len(r.rows) > 0)
	}
	for _, row := range slices.Backward(r.rows) { // the last row that matches decides, as in EMQ
		rule, err := parseRule(row)
		if err == nil {
			err = checkBuiltTopic(rule, unsafe)
		}
		switch {
		case err == nil:
			for _, rule := range withTrimmedTopic(rule) {
				list.Add(rule)
			}
		case rule.Deny:
			list.Unreadable(fmt.Errorf("%s: %w", p.acl.key, err))
		default:
			list.SkipAllow(fmt.Errorf("%s: %w", p.acl.key, err))
		}
	}
	return list.Finish(p.nomatch, len(r.rows) > 0)
}

// parseRule reads the columns allow, ipaddr, username, clientid, access and topic, whatever their names are. With an
// error, Deny is still set unless the row clearly allows.
func parseRule(row []any) (rule acl.Rule, err error) {
	rule.Deny = true
	if len(row) != 6 {
		return rule, fmt.Errorf("a row has %d columns instead of allow, ipaddr, username, clientid, access and topic", len(row))
	}
	var cells [6]string
	for i := range row {
		cells[i], _ = text(row[i])
	}
	allow, network, user, id, access, filter := strings.TrimSpace(cells[0]), strings.TrimSpace(cells[1]), cells[2], cells[3], strings.TrimSpace(cells[4]), cells[5]
	switch allow {
	case "0", "false":
		user, id = strings.TrimSpace(user), strings.TrimSpace(id)
	case "1", "true":
		rule.Deny = false
	default:
		return rule, fmt.Errorf("allow is %.20q instead of 0 or 1", allow)
	}
	if access != "1" && access != "2" && access != "3" {
		return rule, fmt.Errorf("access is %.20q instead of 1, 2 or 3", access)
	}
	rule.Subscribe, rule.Publish = access != "2", access != "1"
	if rule.Topic, rule.Equal = strings.CutPrefix(filter, "eq "); strings.TrimSpace(rule.Topic) == "" {
		return rule, errors.New("a row has no topic")
	}
	// The database may have selected the row by a looser comparison than the one that authenticated the client.
	rule.Fold = rule.Deny
	switch {
	case user == "$all": // whatever else the row says
		return rule, nil
	case network == "" && user == "" && id == "":
		return rule, errors.New("a row applies to no client: ipaddr, username and clientid are empty")
	}
	rule.Username, rule.ClientID = user, id
	if network != "" {
		rule.Network, err = parseNetwork(network)
	}
	return rule, err
}

func parseNetwork(text string) (netip.Prefix, error) {
	if network, err := netip.ParsePrefix(text); err == nil {
		return network, nil
	}
	a, err := netip.ParseAddr(text)
	if err != nil {
		return netip.Prefix{}, fmt.Errorf("ipaddr is %.50q instead of an IP address or a network such as 10.0.0.0/8", text)
	}
	return netip.PrefixFrom(a.Unmap(), a.Unmap().BitLen()), nil
}

// withTrimmedTopic returns the rules that a row stands for. White space around a topic is legal but mostly a slip, so
// a deny applies to the topic both with and without it.
func withTrimmedTopic(rule acl.Rule) []acl.Rule {
	trimmed := rule
	if trimmed.Topic = strings.TrimSpace(rule.Topic); !rule.Deny || trimmed.Topic == rule.Topic {
		return []acl.Rule{rule}
	}
	if !rule.Equal {
		trimmed.Topic, trimmed.Equal = strings.CutPrefix(trimmed.Topic, "eq ")
	}
	if !rule.Equal && !topic.ValidFilter(rule.Topic) {
		return []acl.Rule{trimmed}
	}
	return []acl.Rule{trimmed, rule}
}

// unsafeInTopics returns, in lower case, those of the named values that would change the meaning of a topic filter
// that the query builds from them, as in CONCAT('dev/', '%c', '/#').
func unsafeInTopics(names []string, values placeholder.Values) (unsafe []string) {
	for _, name := range names {
		switch value, ok := values(name); {
		case !ok:
			unsafe = append(unsafe, placeholder.Undefined)
		case value == "" || strings.ContainsAny(value, "+#/%$"):
			unsafe = append(unsafe, strings.ToLower(value))
		}
	}
	return unsafe
}

// checkBuiltTopic rejects a rule whose topic may have been built from an unsafe value. A wildcard only widens a deny,
// but a value that reads as a placeholder would redirect it.
func checkBuiltTopic(rule acl.Rule, unsafe []string) error {
	text := strings.ToLower(rule.Topic)
	unescaped := strings.ReplaceAll(text, "${%}", "%")
	for _, value := range unsafe {
		if (strings.Contains(text, value) || strings.Contains(unescaped, value)) && (!rule.Deny || strings.Contains(value, "%") || strings.Contains(value, "${")) {
			return fmt.Errorf("the topic %.100q may be built from a value that is missing or contains one of + # / %% $", rule.Topic)
		}
	}
	return nil
}
