package ctl

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// auditFilter holds the filter flags of the audit commands.
type auditFilter struct {
	actor, action, target, result, node, since, until string
	after                                             int64
}

func (f *auditFilter) params(cmd *cobra.Command) (p lacewing.ExportAuditParams, err error) {
	p = lacewing.ExportAuditParams{
		Actor: optional[string](f.actor), Action: optional[string](f.action), Target: optional[string](f.target),
		Result: optional[lacewing.AuditResult](f.result), Node: optional[string](f.node),
	}
	if p.Result != nil && !p.Result.Valid() {
		return p, fmt.Errorf("--result %q must be ok, failed, denied or unknown", f.result)
	}
	if cmd.Flags().Changed("after") {
		p.After = &f.after
	}
	if p.Since, err = parsePast(f.since); err == nil {
		p.Until, err = parsePast(f.until)
	}
	return p, err
}

// parsePast is like [parseExpiry], but a duration counts backward from now. It returns nil for the empty string.
func parsePast(text string) (*time.Time, error) {
	if text == "" {
		return nil, nil
	}
	if strings.EqualFold(text, "now") {
		return new(time.Now().UTC()), nil
	}
	if t, err := time.Parse(time.RFC3339, text); err == nil { // keeps the fraction of a second
		return new(t.UTC()), nil
	}
	_, notNumber := strconv.ParseInt(text, 10, 64)
	if d, err := parseDuration(text); err == nil && notNumber != nil {
		return new(time.Now().Add(-d).UTC()), nil
	}
	seconds, err := parseExpiry(text)
	return new(time.Unix(seconds, 0).UTC()), err
}

func (s *session) auditCommand() *cobra.Command {
	var filter auditFilter
	limit := 50
	c := leaf("audit", "List the entries of the audit log, newest first", func(cmd *cobra.Command, _ []string) error {
		p, err := filter.params(cmd)
		if err != nil {
			return err
		}
		if limit < 1 || limit > 1000 {
			return errors.New("--limit must be from 1 to 1000; for more entries, run: lacewing ctl audit export")
		}
		a, err := apiclient.Fetch[lacewing.AuditEntries](s.Lacewing.ListAudit(cmd.Context(), &lacewing.ListAuditParams{
			Actor: p.Actor, Action: p.Action, Target: p.Target, Result: p.Result, Node: p.Node, Since: p.Since, Until: p.Until, After: p.After, Limit: &limit,
		}))
		if err != nil {
			return err
		}
		return s.printAudit(cmd, a.Value)
	})
	c.Args, c.SuggestionsMinimumDistance = rejectUnknownCommand, 2
	c.Flags().IntVarP(&limit, "limit", "n", limit, "maximum `NUMBER` of rows, up to 1000")
	f := c.PersistentFlags()
	f.StringVar(&filter.actor, "actor", "", "show only the entries of this user or API key (`NAME`)")
	f.StringVar(&filter.action, "action", "", "show only this `ACTION`, such as update_config or login")
	f.StringVar(&filter.target, "target", "", "show only entries whose target contains this `TEXT`")
	f.StringVar(&filter.result, "result", "", "show only this `RESULT`: ok, failed, denied or unknown")
	f.StringVar(&filter.node, "node", "", "show only the requests that this `NODE` received")
	f.StringVar(&filter.since, "since", "", "show only entries from this `TIME` on, such as 24h or 2027-01-31")
	f.StringVar(&filter.until, "until", "", "show only entries before this `TIME`")
	f.Int64Var(&filter.after, "after", 0, "show only replicated entries with a sequence `NUMBER` above this one")
	c.AddCommand(leaf("export", "Print the audit log as JSON Lines, oldest first", func(cmd *cobra.Command, _ []string) error {
		p, err := filter.params(cmd)
		if err != nil {
			return err
		}
		lines, err := apiclient.Stream(s.Lacewing.ExportAudit(cmd.Context(), &p))
		if err != nil {
			return err
		}
		defer lines.Close() // opened for reading only
		if _, err := io.Copy(cmd.OutOrStdout(), lines); err != nil {
			return fmt.Errorf("the export is incomplete: %w", err)
		}
		return nil
	}))
	return c
}

func (s *session) printAudit(cmd *cobra.Command, page lacewing.AuditEntries) error {
	p := s.table(cmd, "no audit entries", "TIME", "ACTOR", "VIA", "ADDRESS", "ACTION", "TARGET", "RESULT", "DETAILS", "NODE")
	for _, e := range page.Items {
		result := string(e.Result)
		if e.Count > 0 {
			result += fmt.Sprintf(" (%d more)", e.Count)
		}
		if e.Pending {
			result += " (pending)"
		}
		if err := p.row(e, e.Time.Local().Format(time.DateTime), orDash(&e.Actor), e.ActorType, orDash(&e.Address), e.Action, orDash(&e.Target), result, auditDetails(e), e.Node); err != nil {
			return err
		}
	}
	if err := p.end(); err != nil || page.Next == "" {
		return err
	}
	_, err := fmt.Fprintln(cmd.ErrOrStderr(), "there are older entries; use --limit, --until or lacewing ctl audit export")
	return err
}

// auditDetails returns an entry's error, or else its change. Of two objects, it shows the fields that differ.
func auditDetails(e lacewing.AuditEntry) string {
	var before, after map[string]json.RawMessage
	switch {
	case e.Error != "":
		return e.Error
	case e.Before == nil && e.After == nil:
		return "-"
	case e.Before == nil:
		return string(e.After)
	case e.After == nil:
		return "was " + string(e.Before)
	case json.Unmarshal(e.Before, &before) != nil || json.Unmarshal(e.After, &after) != nil || before == nil || after == nil:
		return fmt.Sprintf("%s -> %s", e.Before, e.After)
	}
	both := maps.Clone(before)
	maps.Copy(both, after)
	var changes []string
	for _, name := range slices.Sorted(maps.Keys(both)) {
		// Masked values look alike although they differ.
		if was, is := string(before[name]), string(after[name]); was != is || strings.Contains(is, "******") {
			changes = append(changes, fmt.Sprintf("%s: %s -> %s", name, orDash(&was), orDash(&is)))
		}
	}
	return orDash(new(strings.Join(changes, ", ")))
}
