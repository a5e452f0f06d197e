package diagnosis

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

// The questions of an action: whom it is about, and to do it to some of them.
const (
	askMatching = "matching"
	askAct      = "act"
)

const (
	actStep  = 250             // clients that a node does something to in one call
	banAhead = 64              // bans that are on their way to the metadata, which store what comes together at once
	actSpare = 3 * time.Second // before the end of the request nothing more is begun
)

// matching is what a node is asked for: the clients of Clients that it has, or those that a search finds.
type matching struct {
	Clients []string
	Text    string
	State   api.ClientState
	Most    int // where there are more, only their number is wanted
}

// matched is the answer.
type matched struct {
	Clients []string
	Total   int
}

// action is what a node is to do.
type action struct {
	Do      api.ClientActionAction
	Clients []string
}

// UnexpectedError is the failure of an action that would be about another number of clients than its caller expects.
type UnexpectedError struct{ Expected, Found int }

func (e *UnexpectedError) Error() string {
	return fmt.Sprintf("%d clients are found, not %d; nothing was done", e.Found, e.Expected)
}

// Act does something to clients, some at a time: to those that were counted, whoever comes meanwhile. by is who wants it. What
// there is no time for is left. *[UnexpectedError].
func (m *Monitor) Act(ctx context.Context, a api.ClientAction, by string) (api.ClientActionDone, error) {
	q := matching{Text: text(a.Q), State: api.ClientState(text(a.State)), Most: a.Expected}
	if a.ClientIds != nil {
		q.Clients = slices.Compact(slices.Sorted(slices.Values(*a.ClientIds)))
		if len(q.Clients) == 0 {
			q.Clients = []string{""} // nobody, and not everybody
		}
	}
	all, err := admin.Ask[matched](ctx, m.admin, text(a.Node), askMatching, q)
	if err != nil {
		return api.ClientActionDone{}, err
	}
	found := 0
	for _, of := range all {
		found += of.Value.Total
	}
	if found != a.Expected {
		return api.ClientActionDone{}, &UnexpectedError{a.Expected, found}
	}
	end, limited := ctx.Deadline()
	var done, left atomic.Int64
	var nodes sync.WaitGroup
	for _, of := range all {
		nodes.Go(func() {
			for some := range slices.Chunk(of.Value.Clients, actStep) {
				if limited && time.Until(end) < actSpare {
					left.Add(int64(len(some)))
					continue
				}
				if a.Action == api.Ban {
					some = m.ban(ctx, some, a, by)
				}
				said, err := admin.Ask[int](ctx, m.admin, of.Node, askAct, action{a.Action, some})
				if err != nil {
					m.o.Logger.Warn("clients were not reached", "node", of.Node, "count", len(some), "err", err)
					continue
				}
				done.Add(int64(said[0].Value))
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

// ban keeps clients from connecting, and gives those for whom that is stored.
func (m *Monitor) ban(ctx context.Context, clients []string, a api.ClientAction, by string) (banned []string) {
	seconds := int64(600)
	if a.Seconds != nil {
		seconds = *a.Seconds
	}
	until := m.o.Now().Add(time.Duration(seconds) * time.Second).Unix()
	errs := make([]error, len(clients))
	var writing sync.WaitGroup
	places := make(chan struct{}, banAhead)
	for i, id := range clients {
		places <- struct{}{}
		writing.Go(func() {
			errs[i] = m.admin.Ban(ctx, admin.Ban{As: "client_id", Who: id, Reason: text(a.Reason), By: by, Until: until})
			<-places
		})
	}
	writing.Wait()
	for i, err := range errs {
		if err != nil {
			m.o.Logger.Warn("a client was not banned", "clientid", clients[i], "err", err)
			continue
		}
		banned = append(banned, clients[i])
	}
	return banned
}

// matching answers for this node.
func (m *Monitor) matching(ctx context.Context, q matching) (found matched, err error) {
	if len(q.Clients) > 0 {
		for _, id := range q.Clients {
			if _, ok := m.o.Engine.Session(id); ok {
				found.Clients = append(found.Clients, id)
			}
		}
		found.Total = len(found.Clients)
		return found, nil
	}
	err = m.match(ctx, "", newPattern(q.Text), q.State, func(c engine.ClientLabels) bool {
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

// act does something to clients of this node, and says to how many.
func (m *Monitor) act(ctx context.Context, a action) (done int, err error) {
	for _, id := range a.Clients {
		if ctx.Err() != nil {
			return done, nil
		}
		do := m.o.Engine.Kick
		if a.Do == api.EndSession {
			do = m.o.Engine.DropSession
		}
		if err := do(id); err == nil || a.Do == api.Ban { // who is away is banned, too
			done++
		}
	}
	return done, nil
}
