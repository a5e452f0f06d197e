package ctl

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

func (s *session) sitesCommand() *cobra.Command {
	list := s.listSitesCommand()
	c := leaf("sites", "List the sites that report to this hub, or forget one", list.RunE)
	c.AddCommand(list,
		leaf("forget <name>", "Remove a site from the list until it reports again", func(cmd *cobra.Command, args []string) error {
			if err := apiclient.Do(s.Lacewing.ForgetSite(cmd.Context(), &lacewing.ForgetSiteParams{Name: args[0]})); err != nil {
				return err
			}
			return s.report(cmd, "forgot site %s; its session and its login remain", args[0])
		}))
	return c
}

func (s *session) listSitesCommand() *cobra.Command {
	var limit int
	c := limitFlag(leaf("list [text]", "List the sites with their backlogs and alerts", nil), &limit)
	state := c.Flags().String("state", "", "list only the sites in this `STATE`: ok, behind, silent or broken")
	c.RunE = func(cmd *cobra.Command, args []string) error {
		params := lacewing.ListSitesParams{State: optional[lacewing.SiteState](*state)}
		if len(args) > 0 {
			params.Q = &args[0]
		}
		p := s.table(cmd, "no sites", "NAME", "STATE", "CONNECTION", "REPORTED", "BACKLOG", "AGE", "COMMANDS", "DROPPED", "DEAD", "VERSION", "ALERT", "NOTE")
		return printCursorPages(p, limit, func(cursor *string, size int) ([]lacewing.Site, *string, error) {
			params.Cursor, params.Limit = cursor, &size
			a, err := apiclient.Fetch[lacewing.Sites](s.Lacewing.ListSites(cmd.Context(), &params))
			if err == nil && cursor == nil {
				noteUnlistedSites(cmd, a.Value)
			}
			return a.Value.Items, optional[string](a.Value.Next), err
		}, func(x lacewing.Site) error { return p.row(x, siteCells(x)...) })
	}
	return c
}

// noteUnlistedSites says why a site may be missing from the list.
func noteUnlistedSites(cmd *cobra.Command, page lacewing.Sites) {
	switch {
	case page.ReportTopic == "":
		note(cmd, "sites.report_topic is not set, so this node reads no reports")
	case !page.Retainer:
		note(cmd, "warning: the plugin retainer is not loaded, so new reports are not stored")
	case page.Totals.Ignored > 0:
		note(cmd, "warning: ignored %s with an empty or overlong name", count(page.Totals.Ignored, "report"))
	}
}

func siteCells(x lacewing.Site) []any {
	duration := func(n int64) string { return seconds(new(float64(min(n, 9e9)))) } // a site can claim more than a Duration holds
	connection := "unknown"
	switch {
	case orZero(x.Online):
		connection = "online"
	case x.Online != nil && x.LastSeen != nil:
		connection = "last seen " + x.LastSeen.Local().Format(time.DateTime)
	}
	cells := []any{x.Name, x.State, connection, duration(x.ReportAge) + " ago"}
	r := x.Report
	if r == nil {
		return append(cells, "-", "-", orDash(x.Commands), "-", "-", "-", "-", orDash(x.Error))
	}
	stated := func(value any) any {
		if x.State == lacewing.SiteSilent && value != "-" {
			return fmt.Sprint("was ", value)
		}
		return value
	}
	age, alert, remark := "-", "-", "-"
	if r.Queue > 0 {
		age = duration(r.QueueAge)
	}
	if r.Alert != nil {
		alert = fmt.Sprintf("%s (%s)", *r.Alert, orZero(r.AlertSeverity))
	}
	if r.WrongClock && r.ClockOffset > 0 {
		remark = "clock is " + duration(r.ClockOffset) + " ahead"
	} else if r.WrongClock {
		remark = "clock is " + duration(-r.ClockOffset) + " behind"
	}
	return append(cells, stated(r.Queue), stated(age), orDash(x.Commands), stated(r.Dropped), stated(r.DeadLetters), orDash(&r.Version), stated(alert), remark)
}
