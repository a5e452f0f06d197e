package engine

import (
	"cmp"
	"iter"
	"net/netip"
	"runtime"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/internal/ordered"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// searchStep is the number of clients or subscriptions that a scan reads per acquisition of a lock.
const searchStep = 1000

// ClientLabels holds the fields by which a client can be searched.
type ClientLabels struct {
	ClientID  string
	Username  string // "" if the client sent none
	Peer      netip.AddrPort
	Connected bool
}

// Labels iterates over the connected and offline clients in client ID order, starting at from. Clients may come and go
// during the iteration. Every client that exists throughout is included.
func (e *Engine) Labels(from string) iter.Seq[ClientLabels] { return e.LabelsIn(AllClients, from) }

// LabelsIn is like [Engine.Labels] for the clients in a set. The others cost no time.
func (e *Engine) LabelsIn(set ClientSet, from string) iter.Seq[ClientLabels] {
	return func(yield func(ClientLabels) bool) {
		rows := make([]ClientLabels, 0, searchStep)
		for {
			rows = rows[:0]
			e.sessions.mu.RLock()
			for _, s := range e.sessions.tree.Ascend(int(set), from) {
				if rows = append(rows, s.labels()); len(rows) == searchStep {
					break
				}
			}
			e.sessions.mu.RUnlock()
			for _, row := range rows {
				if !yield(row) {
					return
				}
			}
			if len(rows) < searchStep {
				return
			}
			from = rows[len(rows)-1].ClientID + "\x00"
			runtime.Gosched() // let message traffic run
		}
	}
}

// labels describes s. sessions.mu is held.
func (s *Session) labels() ClientLabels {
	row := ClientLabels{ClientID: s.clientID, Username: s.username}
	if c := s.conn.Load(); c != nil {
		row.Peer, row.Connected = c.info.Peer, true
	}
	return row
}

// LabelsOfUsers iterates over the connected and offline clients that have exactly one of the given usernames, in client
// ID order. It uses an index, unless more than 1,000 clients share one of the names.
func (e *Engine) LabelsOfUsers(usernames ...string) iter.Seq[ClientLabels] {
	return func(yield func(ClientLabels) bool) {
		candidates := e.Labels("")
		if some, isIndexed := e.sessionsOfUsers(usernames); isIndexed {
			rows := make([]ClientLabels, len(some))
			for i, s := range some {
				e.sessions.mu.RLock()
				rows[i] = s.labels()
				e.sessions.mu.RUnlock()
			}
			slices.SortFunc(rows, func(a, b ClientLabels) int { return strings.Compare(a.ClientID, b.ClientID) })
			// A client that changes its username during the lookup can be found twice.
			candidates = slices.Values(slices.CompactFunc(rows, func(a, b ClientLabels) bool { return a.ClientID == b.ClientID }))
		}
		sorted := slices.Sorted(slices.Values(usernames))
		for row := range candidates {
			if _, isWanted := slices.BinarySearch(sorted, row.Username); isWanted && !yield(row) {
				return
			}
		}
	}
}

// SubscriptionsTo iterates over the subscriptions whose filter or [Subscription.Name] equals name, in order of client ID
// and name. Its time depends only on their number, except for a replay subscription.
func (e *Engine) SubscriptionsTo(name string) iter.Seq[SubscriptionInfo] {
	return func(yield func(SubscriptionInfo) bool) {
		candidates := e.SubscriptionsFrom("")
		if rows, isIndexed := e.subscribersNear(name); isIndexed {
			slices.SortFunc(rows, func(a, b SubscriptionInfo) int {
				if a.ClientID != b.ClientID {
					return strings.Compare(a.ClientID, b.ClientID)
				}
				return cmp.Compare(a.Name(), b.Name())
			})
			candidates = slices.Values(rows)
		}
		for u := range candidates {
			isWanted := u.Filter == name || u.Share != "" && u.Name() == name
			if isWanted && !yield(u) {
				return
			}
		}
	}
}

// subscribersNear returns the clients' subscriptions at the router's nodes for name, with and without its share prefix. It
// returns false if the router does not have them, or if they are so many that a scan costs less than sorting them.
func (e *Engine) subscribersNear(name string) (rows []SubscriptionInfo, ok bool) {
	_, total := e.Subscriptions(0, 0)
	filters := []string{name}
	if _, filter, isShared, _ := topic.ParseShare(name); isShared {
		filters = append(filters, filter)
	}
	for _, filter := range filters {
		if _, _, isReplay := topic.CutReplay(filter); isReplay {
			return nil, false
		}
		filter, _ = topic.CutLocal(filter)
		node := e.router.trie.Get(filter)
		if node == nil {
			continue
		}
		node.mu.Lock()
		if int(node.local+node.global) > max(searchStep, total/4) {
			node.mu.Unlock()
			return nil, false
		}
		all := node.appendMembers(nil)
		if node.wide != nil {
			all = append(all, node.wide.all...)
		}
		node.mu.Unlock()
		for _, m := range all {
			// The router also has the subscriptions of sessions that have ended or moved.
			if m.s.kind.has(isClient) && e.sessionOf(m.s.clientID) == m.s {
				rows = append(rows, m.u.info())
			}
		}
	}
	return rows, true
}

// appendMembers appends the subscribers of n, without n.wide and the members of share groups that have moved. n.mu is held.
func (n *filterNode) appendMembers(to members) members {
	to = append(to, n.subs()...)
	for _, g := range n.groups.all() {
		for _, m := range g.members {
			if !m.u.moved {
				to = append(to, m)
			}
		}
	}
	return to
}

// SubscriptionsFrom iterates over all subscriptions in order of client ID and name, starting at the given client ID.
func (e *Engine) SubscriptionsFrom(clientID string) iter.Seq[SubscriptionInfo] {
	return func(yield func(SubscriptionInfo) bool) {
		var some []*Session
		var subs []*sub
		for from := clientID; ; {
			some = some[:0]
			n := 0
			e.sessions.mu.RLock()
			for _, s := range e.sessions.tree.Ascend(dimSubs, from) {
				some = append(some, s)
				if n += int(s.subs.len.Load()); n >= searchStep {
					break
				}
			}
			e.sessions.mu.RUnlock()
			for _, s := range some {
				for after := ""; ; after = subs[searchStep-1].name {
					s.subMu.Lock()
					subs = s.subs.after(after, searchStep, subs[:0])
					s.subMu.Unlock()
					for _, u := range subs {
						if !yield(u.info()) {
							return
						}
					}
					if len(subs) < searchStep {
						break
					}
					runtime.Gosched()
				}
			}
			if n < searchStep {
				return
			}
			from = some[len(some)-1].clientID + "\x00"
			runtime.Gosched()
		}
	}
}

// after appends up to limit subscriptions whose names are greater than name.
func (t *subTable) after(name string, limit int, to []*sub) []*sub {
	if t.tree != nil {
		for _, u := range t.tree.Ascend(ordered.Any, name+"\x00") {
			if to = append(to, u); len(to) == limit {
				break
			}
		}
		return to
	}
	i, exists := t.find(name)
	if exists {
		i++
	}
	return append(to, t.list[i:min(len(t.list), i+limit)]...)
}

// Receivers returns the active subscriptions of this node's clients that match a topic, in no particular order. It includes
// every member of a shared subscription, although only one would receive a message.
func (e *Engine) Receivers(name string) []SubscriptionInfo {
	return slices.Collect(e.EachReceiver(name))
}

// EachReceiver iterates over the result of [Engine.Receivers].
func (e *Engine) EachReceiver(name string) iter.Seq[SubscriptionInfo] {
	return func(yield func(SubscriptionInfo) bool) {
		if !topic.ValidName(name) {
			return
		}
		var all members
		for _, node := range e.router.trie.Match([]byte(name), nil) {
			node.mu.Lock() // held no longer than in router.match
			all = node.wide.appendMatches(node.appendMembers(all[:0]), []byte(name))
			node.mu.Unlock()
			for i := range all {
				if all[i].s.kind.has(isClient) && !all[i].suspended && !yield(all[i].u.info()) {
					return
				}
			}
		}
	}
}
