package access

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/accesslist"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/caller"
	"github.com/lacewing-mqtt/lacewing/internal/tenantname"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// A sale moves rules from one group to another. This file deletes what the seller has left on their topics.

// askCleanUp ends sessions on a node, or only counts them, and then deletes retained messages.
const askCleanUp admin.Query[cleanupStep, engine.SessionCount] = "access.clean_up_sale"

type cleanupStep struct {
	Usernames, Filters []string
	Before             time.Time
	IsDryRun           bool
}

// maxRetainedLeft bounds the count of the retained messages below moved rules, one of which may match all topics.
const maxRetainedLeft = 10_000

// A sale is a checked request to change groups.
type sale struct {
	Groups
	moved   engine.Parts // the full filters of the moved rules
	cleanup *api.SaleCleanup
}

// prepareSale checks the cleanup of valid changes, which may be nil. Errors: BadParam, Forbidden.
func (s Groups) prepareSale(ctx context.Context, changes []raftstore.GroupChange, cleanup *api.SaleCleanup) (sale, error) {
	view := s.cluster.Store.View()
	var moved, owned []string
	for group, rules := range movedRules(changes) {
		moved = appendFullFilters(moved, view, group, rules)
	}
	x := sale{s, engine.NewParts(moved), cleanup}
	if cleanup == nil {
		return x, nil
	}
	if i := slices.IndexFunc(cleanup.DeviceUsers, accesslist.HasStrayCharacters); i >= 0 {
		return x, admin.Fail(admin.BadParam, fmt.Sprintf("the username %.100q has control characters, or spaces at its ends", cleanup.DeviceUsers[i]))
	}
	for _, c := range changes {
		if g := view.Group(c.Name); g != nil && cleanup.Before != nil {
			owned = appendFullFilters(owned, view, c.Name, g.Rules)
		}
	}
	allowed := engine.NewParts(append(owned, moved...))
	for _, filter := range cleanup.Retained {
		if !topic.ValidFilter(filter) || accesslist.HasStrayCharacters(filter) {
			return x, admin.Fail(admin.BadParam, fmt.Sprintf("%.100q is not a valid topic filter", filter))
		}
		if caller.Of(ctx).Role == caller.Provisioner && !allowed.Includes(filter) {
			return x, admin.Fail(admin.Forbidden, fmt.Sprintf("the role provisioner can delete retained messages only within a rule of the sale, "+
				"and none covers %.100q; name the topics of those rules", filter))
		}
	}
	return x, nil
}

// appendFullFilters appends the filters that rules stand for in a group: once for each tenant that it has members of.
func appendFullFilters(filters []string, view raftstore.View, group string, rules []raftstore.AccessRule) []string {
	prefixOf := func(name string) string {
		if _, isTenant := view.Tenant(tenantname.Prefix(name)); isTenant {
			return topic.TenantPrefix + tenantname.Prefix(name) + "/"
		}
		return ""
	}
	prefixes := map[string]bool{}
	view.EachMembership(group, raftstore.Membership{}, func(m raftstore.Membership) bool {
		prefixes[prefixOf(m.Username)] = true
		return true
	})
	if len(prefixes) == 0 {
		prefixes[prefixOf(group)] = true
	}
	for _, r := range rules {
		filter, isLiteral := strings.CutPrefix(r.Topic, "eq ")
		for prefix := range prefixes {
			if topic.ValidFilter(filter) && !(isLiteral && topic.HasWildcard(filter)) {
				filters = append(filters, prefix+filter)
			}
		}
	}
	return filters
}

// changedAt returns the time that divides the seller's data from the buyer's. A message that is already here counts as the seller's,
// even if the node that received it has a clock that is ahead.
func (x sale) changedAt() time.Time {
	if x.cleanup != nil && x.cleanup.Before != nil {
		return *x.cleanup.Before
	}
	at := time.Now().UTC()
	x.eachRetained(x.filtersToDelete(), func(_ string, m *engine.Message) bool {
		if m.At.After(at) {
			at = m.At.UTC()
		}
		return true
	})
	return at
}

func (x sale) filtersToDelete() []string {
	if x.cleanup == nil {
		return nil
	}
	return x.cleanup.Retained
}

// eachRetained calls visit once for each retained message that one of the filters matches, until it returns false.
func (x sale) eachRetained(filters []string, visit func(filter string, m *engine.Message) bool) {
	isSeen := map[*engine.Message]bool{}
	for _, filter := range filters {
		for m := range x.cluster.Engine.RetainedMatching(filter, "") {
			if !isSeen[m] && !visit(filter, m) {
				return
			}
			isSeen[m] = true
		}
	}
}

// findLeft returns the number of retained messages from before at that are below the moved rules, and that the cleanup does not name. It
// also returns the filters of those rules.
func (x sale) findLeft(at time.Time) (n int, filters []string) {
	deleted := engine.NewParts(slices.Clone(x.filtersToDelete()))
	x.eachRetained(x.moved.List(), func(filter string, m *engine.Message) bool {
		if !m.At.After(at) && !deleted.Includes(m.Topic) {
			n, filters = n+1, append(filters, filter)
		}
		return n < maxRetainedLeft
	})
	return n, slices.Compact(filters)
}

// describeUnknownDevices returns a warning about the users of the cleanup that cannot log in, or nil.
func (x sale) describeUnknownDevices() []string {
	if x.cleanup == nil || !x.hasOnlyBuiltInLogins() {
		return nil
	}
	view, file := x.cluster.Store.View(), x.enforcer.PasswordFile()
	unknown := slices.DeleteFunc(slices.Clone(x.cleanup.DeviceUsers), func(name string) bool {
		_, isUser := view.Credential(string(ByUsername), name)
		return isUser || file.has(name)
	})
	if len(unknown) == 0 {
		return nil
	}
	return []string{"the cleanup names " + describeUsers(unknown) + ", for which there is no device user; check the spelling, or the device keeps its session"}
}

// finish follows the confirmed change of the groups, and adds its results to out.
func (x sale) finish(ctx context.Context, out *api.GroupsApplied) {
	at := x.changedAt()
	out.Warnings = append(out.Warnings, x.describeUnknownDevices()...)
	if out.RetainedLeft, out.RetainedFilters = x.findLeft(at); out.RetainedLeft > 0 || x.cleanup != nil {
		out.ChangedAt = &at
	}
	if x.cleanup == nil {
		return
	}
	out.Cleanup = x.endSessions(ctx, false)
	if len(x.cleanup.Retained) == 0 {
		return
	}
	for _, filter := range x.cleanup.Retained {
		out.Cleanup.Retained += x.cluster.Engine.CleanRetainedBefore(filter, at)
	}
	// Another node may have a message that has not arrived here yet.
	_, pending := x.askNodes(ctx, cleanupStep{Filters: x.cleanup.Retained, Before: at})
	out.Cleanup.UnfinishedNodes = slices.Compact(slices.Sorted(slices.Values(append(pending, out.Cleanup.UnfinishedNodes...))))
}

// preview is finish for a dry run.
func (x sale) preview(ctx context.Context, out *api.AccessDryRun) {
	at := x.changedAt()
	out.Warnings = append(out.Warnings, x.describeUnknownDevices()...)
	if out.RetainedLeft, _ = x.findLeft(at); x.cleanup == nil {
		return
	}
	out.Cleanup = x.endSessions(ctx, true)
	x.eachRetained(x.cleanup.Retained, func(_ string, m *engine.Message) bool {
		if !m.At.After(at) {
			out.Cleanup.Retained++
		}
		return true
	})
}

func (x sale) endSessions(ctx context.Context, isDryRun bool) *api.SaleCleanupResult {
	out := &api.SaleCleanupResult{}
	if len(x.cleanup.DeviceUsers) == 0 {
		return out
	}
	step := cleanupStep{Usernames: x.cleanup.DeviceUsers, IsDryRun: isDryRun}
	if x.cleanup.Before != nil { // the first attempt depends on no clock
		step.Before = *x.cleanup.Before
	}
	counts, pending := x.askNodes(ctx, step)
	for _, n := range counts {
		out.Sessions, out.Messages = out.Sessions+n.Sessions, out.Messages+n.Messages
	}
	out.UnfinishedNodes = pending
	return out
}

// askNodes runs a step on all nodes. It has a time limit of its own, because a silent node may have used up that of the request.
func (x sale) askNodes(ctx context.Context, step cleanupStep) (counts []engine.SessionCount, pending []string) {
	limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), admin.ConfirmTimeout)
	defer cancel()
	return admin.Confirm(limited, x.cluster.Nodes(), askCleanUp.With(step))
}

// cleanUp answers askCleanUp.
func (s *Service) cleanUp(ctx context.Context, step cleanupStep) (ended engine.SessionCount, err error) {
	e, sessions := s.cluster.Engine, engine.SessionSelection{Names: step.Usernames, Before: step.Before}
	if step.IsDryRun {
		return e.CountSessionsOf(ctx, sessions)
	}
	if ended, err = e.EndSessionsOf(ctx, sessions); err != nil {
		return ended, admin.NodeDownError(s.cluster.NodeName(), err)
	}
	for _, filter := range step.Filters {
		e.CleanRetainedBefore(filter, step.Before)
	}
	return ended, errors.Join(admin.SyncDeletions(ctx, e), ctx.Err())
}
