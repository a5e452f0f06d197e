package ctl

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/shell"
)

func (s *session) aclGroupMove() *cobra.Command {
	var cleanup lacewing.SaleCleanup
	return addCleanupFlags(&cleanup, s.groupChange("move <from> <to> <filter>", "Move the rules within a topic filter to another group, in one step",
		func(cmd *cobra.Command, args []string) (groupPlan, error) {
			p, err := s.planMove(cmd, args)
			if len(cleanup.DeviceUsers)+len(cleanup.Retained) > 0 {
				p.cleanup = &cleanup
			}
			return p, err
		}))
}

func (s *session) aclGroupCleanup() *cobra.Command {
	var cleanup lacewing.SaleCleanup
	return addCleanupFlags(&cleanup, s.groupChange("cleanup <group> <time>", "Delete the sessions and retained messages from before a sale to a group",
		func(_ *cobra.Command, args []string) (groupPlan, error) {
			before, err := time.Parse(time.RFC3339, args[1])
			switch {
			case err != nil:
				return groupPlan{}, fmt.Errorf("%q is not a time such as 2030-01-31T12:00:00Z; give the time of the sale", args[1])
			case len(cleanup.DeviceUsers)+len(cleanup.Retained) == 0:
				return groupPlan{}, errors.New("name what to delete with --end-sessions or --delete-retained")
			}
			cleanup.Before = &before
			return groupPlan{changes: []lacewing.GroupChange{{Name: args[0]}}, cleanup: &cleanup}, nil
		}))
}

func addCleanupFlags(cleanup *lacewing.SaleCleanup, c *cobra.Command) *cobra.Command {
	c.Flags().StringArrayVar(&cleanup.DeviceUsers, "end-sessions", nil, "end the sessions of this `USERNAME`; can be repeated")
	c.Flags().StringArrayVar(&cleanup.Retained, "delete-retained", nil, "delete the retained messages of this `FILTER`; can be repeated")
	return c
}

// planMove plans acl group move. The node refuses the request if another one has removed any of the rules meanwhile.
func (s *session) planMove(cmd *cobra.Command, args []string) (groupPlan, error) {
	from, to, filter := args[0], args[1], args[2]
	if !topic.ValidFilter(filter) {
		return groupPlan{}, fmt.Errorf("%q is not a valid topic filter", filter)
	}
	g, err := s.fetchGroup(cmd, from)
	if err != nil {
		return groupPlan{}, err
	}
	var moved lacewing.ListRules
	for _, r := range g.Rules {
		switch granted := strings.TrimPrefix(r.Topic, "eq "); {
		case topic.Covers(filter, granted):
			moved = append(moved, r)
		case topic.Overlap(filter, granted):
			return groupPlan{}, fmt.Errorf("group %q would keep access to %s through its wider rule for %s; replace that rule first", from, filter, r.Topic)
		}
	}
	if len(moved) == 0 {
		return groupPlan{}, fmt.Errorf("group %q has no rule within %s", from, filter)
	}
	changes := []lacewing.GroupChange{{Name: from, RemoveRules: moved}, {Name: to, AddRules: moved}}
	return groupPlan{changes: changes, done: fmt.Sprintf("moved %s from group %s to group %s", count(len(moved), "rule"), from, to)}, nil
}

// reportGroups reports a change of groups. It fails if the cleanup is incomplete.
func (s *session) reportGroups(cmd *cobra.Command, p groupPlan, a lacewing.GroupsApplied) error {
	done := p.done
	if a.Cleanup != nil {
		done = strings.TrimPrefix(done+"; deleted "+describeCleanup(*a.Cleanup), "; ")
	}
	buyer := p.changes[len(p.changes)-1]
	if a.RetainedLeft > 0 {
		left := lacewing.SaleCleanup{Retained: a.RetainedFilters}
		note(cmd, "warning: the moved topics still have %s, which the new owner can get; to delete them, run: %s",
			count(a.RetainedLeft, "retained message"), formatCleanup(buyer.Name, *a.ChangedAt, left))
	}
	if a.Cleanup == nil || len(a.Cleanup.UnfinishedNodes) == 0 {
		return s.reportLists(cmd, lacewing.UserAccessApplied{PendingNodes: a.PendingNodes, Warnings: a.Warnings}, nil, done)
	}
	noteWarnings(cmd, a.Warnings)
	return fmt.Errorf("%s, but %s may have more; to finish, run: %s", done, strings.Join(a.Cleanup.UnfinishedNodes, ", "), formatCleanup(buyer.Name, *a.ChangedAt, *p.cleanup))
}

func describeCleanup(c lacewing.SaleCleanupResult) string {
	return fmt.Sprintf("%s with %s, and %s", count(c.Sessions, "session"), count(c.Messages, "queued message"), count(c.Retained, "retained message"))
}

// formatCleanup returns the command that runs a cleanup alone.
func formatCleanup(group string, before time.Time, c lacewing.SaleCleanup) string {
	words := []string{"lacewing ctl acl group cleanup", shell.Quote(group), before.Format(time.RFC3339Nano)}
	for _, username := range c.DeviceUsers {
		words = append(words, "--end-sessions", shell.Quote(username))
	}
	for _, filter := range c.Retained {
		words = append(words, "--delete-retained", shell.Quote(filter))
	}
	return strings.Join(words, " ")
}

// noteCleanup adds what a dry run has found about a sale.
func noteCleanup(cmd *cobra.Command, v lacewing.AccessDryRun) {
	if v.Cleanup != nil {
		note(cmd, "the cleanup would delete %s", describeCleanup(*v.Cleanup))
	}
	if v.RetainedLeft > 0 {
		note(cmd, "warning: the moved topics would still have %s, which the new owner can get; use --delete-retained", count(v.RetainedLeft, "retained message"))
	}
}
