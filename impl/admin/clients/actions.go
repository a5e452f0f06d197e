package clients

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/access"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/internal/caller"
)

// The queries of a bulk action: one selects the clients, and one applies the action to a batch of them.
const (
	askMatching admin.Query[matching, matched] = "matching"
	askAct      admin.Query[action, int]       = "act"
)

const (
	actBatchSize      = 250             // clients per call to a node
	banConcurrency    = 64              // concurrent ban writes, which the metadata store commits together
	actDeadlineMargin = 3 * time.Second // no batch is started this close to the request's deadline
)

// matching selects clients on one node: those listed in Clients, or else those that the search finds.
type matching struct {
	Clients []string
	Text    string
	State   api.ClientState
	Most    int // if more clients match, only their number is returned
}

// matched is the result of a matching query.
type matched struct {
	Clients []string
	Total   int
}

// action is an action to apply to a batch of clients on one node.
type action struct {
	Do      api.ClientActionAction
	Clients []string
	Kicks   bool // EndSession reports the disconnect as a kick
}

// UnexpectedError reports that a bulk action matched a different number of clients than the caller expected.
type UnexpectedError struct{ Expected, Found int }

func (e *UnexpectedError) Error() string {
	return fmt.Sprintf("found %d clients, but expected %d; nothing was changed", e.Found, e.Expected)
}

// Act applies an action to the selected clients in batches. Clients that connect after the selection are not affected,
// and batches that would miss the deadline are skipped and counted. by is recorded as the author of bans. Errors:
// Forbidden, *[UnexpectedError].
func (s *Service) Act(ctx context.Context, a api.ClientAction, by string) (api.ClientActionDone, error) {
	if a.Action == api.EndSession && caller.Of(ctx).Role == caller.Provisioner {
		return api.ClientActionDone{}, admin.Fail(admin.Forbidden, "the action end_session requires the role operator; nothing was changed")
	}
	q := matching{Text: conv.Deref(a.Q), State: api.ClientState(conv.Deref(a.State)), Most: a.Expected}
	if a.ClientIds != nil {
		q.Clients = slices.Compact(slices.Sorted(slices.Values(*a.ClientIds)))
		if len(q.Clients) == 0 {
			q.Clients = []string{""} // an empty list must match no client, not all
		}
	}
	if a.Action == api.EndSession && len(q.Clients) == 1 && q.Clients[0] != "" {
		// A session that moves could be found on two nodes, or on none. If it cannot be pinned, the counts still show that.
		pinning, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if _, release, err := s.cluster.Engine.PinSession(pinning, q.Clients[0]); err == nil {
			defer release()
		}
	}
	all, err := s.selectClients(ctx, conv.Deref(a.Node), q)
	if err != nil {
		return api.ClientActionDone{}, err
	}
	found, selected := 0, []string{string(a.Action) + ":"}
	for _, of := range all {
		found, selected = found+of.Value.Total, append(selected, of.Value.Clients...)
	}
	if found != a.Expected {
		return api.ClientActionDone{}, &UnexpectedError{a.Expected, found}
	}
	audit.Summarize(ctx, strings.Join(selected, " "))
	end, limited := ctx.Deadline()
	var done, left atomic.Int64
	var nodes sync.WaitGroup
	for _, of := range all {
		nodes.Go(func() {
			for batch := range slices.Chunk(of.Value.Clients, actBatchSize) {
				if limited && time.Until(end) < actDeadlineMargin {
					left.Add(int64(len(batch)))
					continue
				}
				if a.Action == api.Ban {
					batch = s.ban(ctx, batch, a, by)
				}
				reply, err := askAct.Ask(ctx, s.cluster, of.Node, action{Do: a.Action, Clients: batch})
				if err != nil {
					s.cluster.Log.Warn("bulk action failed on a node", "node", of.Node, "count", len(batch), "err", err)
					continue
				}
				done.Add(int64(reply[0].Value))
			}
		})
	}
	nodes.Wait()
	out := api.ClientActionDone{Done: int(done.Load()), Failed: found - int(done.Load()+left.Load())}
	if n := int(left.Load()); n > 0 {
		out.Left = &n
	}
	return out, nil
}

// selectClients runs askMatching on the named node, or on all nodes if node is "". A search needs every node that may have clients.
func (s *Service) selectClients(ctx context.Context, node string, q matching) ([]admin.Of[matched], error) {
	if node != "" {
		return askMatching.Ask(ctx, s.cluster, node, q)
	}
	return admin.Locate(ctx, s.cluster, admin.BroadcastTimeout, func(ctx context.Context, n admin.Node) (admin.Of[matched], error) {
		found, err := askMatching.With(q)(ctx, n)
		return admin.Of[matched]{Node: n.Name(), Value: found}, err
	}, func(all []admin.Of[matched]) bool {
		seen := map[string]bool{}
		for _, of := range all {
			for _, id := range of.Value.Clients {
				seen[id] = true
			}
		}
		return len(q.Clients) > 0 && len(seen) == len(q.Clients)
	})
}

// ban bans the clients and returns those that are banned now. It never shortens a ban.
func (s *Service) ban(ctx context.Context, clients []string, a api.ClientAction, by string) (banned []string) {
	seconds := int64(600)
	if a.Seconds != nil {
		seconds = *a.Seconds
	}
	until := s.cluster.Now().Add(time.Duration(seconds) * time.Second).Unix()
	errs := forEachClient(clients, banConcurrency, func(id string) error {
		if old, isBanned := s.bans.ActiveBan(access.BanClientID, id); isBanned && (old.Until == 0 || old.Until >= until) {
			return nil
		}
		return s.bans.Ban(ctx, access.Ban{As: access.BanClientID, Who: id, Reason: conv.Deref(a.Reason), By: by, Until: until})
	})
	for i, err := range errs {
		if err != nil {
			s.cluster.Log.Warn("failed to ban client", "clientid", clients[i], "err", err)
			continue
		}
		banned = append(banned, clients[i])
	}
	return banned
}

// forEachClient calls act for each client ID, with at most limit calls at a time, and returns their results in the order of ids.
func forEachClient(ids []string, limit int, act func(id string) error) []error {
	errs := make([]error, len(ids))
	var calls sync.WaitGroup
	places := make(chan struct{}, limit)
	for i, id := range ids {
		places <- struct{}{}
		calls.Go(func() {
			errs[i] = act(id)
			<-places
		})
	}
	calls.Wait()
	return errs
}

// matching handles askMatching on this node.
func (s *Service) matching(ctx context.Context, q matching) (found matched, err error) {
	if len(q.Clients) > 0 {
		for _, id := range q.Clients {
			if _, ok := s.cluster.Engine.Session(id); ok {
				found.Clients = append(found.Clients, id)
			}
		}
		found.Total = len(found.Clients)
		return found, nil
	}
	err = s.match(ctx, "", nil, newPattern(q.Text), q.State, func(c engine.ClientLabels) bool {
		if found.Total++; found.Total <= q.Most {
			found.Clients = append(found.Clients, c.ClientID)
		}
		return true
	})
	if found.Total > q.Most {
		found.Clients = nil
	}
	return found, err
}

// act applies an action to clients of this node and returns the number of successes.
func (s *Service) act(ctx context.Context, a action) (done int, err error) {
	e, persistent := s.cluster.Engine, false
	do := e.Kick
	if a.Kicks {
		do = e.KickAndDrop
	} else if a.Do == api.EndSession {
		do = e.DropSession
	}
	for _, id := range a.Clients {
		if ctx.Err() != nil {
			break
		}
		session, _ := e.Session(id)
		if err := do(id); err == nil || a.Do == api.Ban { // a ban also succeeds for an offline client
			done++
			persistent = persistent || session.Persistent
		}
	}
	if a.Do == api.EndSession && persistent {
		return done, admin.SyncDeletions(ctx, e)
	}
	return done, nil
}
