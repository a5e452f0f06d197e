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
			rows = e.sessions.appendLabels(rows[:0], set, from)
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

// appendLabels fills rows, up to searchStep, with the clients in a set from a client ID on.
func (r *sessionTable) appendLabels(rows []ClientLabels, set ClientSet, from string) []ClientLabels {
	r.mu.RLock()
	defer r.mu.RUnlock()
	for _, s := range r.tree.Ascend(int(set), from) {
		if rows = append(rows, s.labels()); len(rows) == searchStep {
			break
		}
	}
	return rows
}

func (r *sessionTable) labelsOf(s *Session) ClientLabels {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return s.labels()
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
				rows[i] = e.sessions.labelsOf(s)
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
		all, isFew := node.listMembers(max(searchStep, total/4))
		if !isFew {
			return nil, false
		}
		for _, m := range all {
			// The router also has the subscriptions of sessions that have ended or moved.
			if m.s.kind.has(isClient) && e.sessionOf(m.s.clientID) == m.s {
				rows = append(rows, m.u.info())
			}
		}
	}
	return rows, true
}

// listMembers returns all subscribers, unless more than limit of them are clients.
func (n *filterNode) listMembers(limit int) (all members, isFew bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if int(n.local+n.global) > limit {
		return nil, false
	}
	all = n.appendMembers(nil)
	if n.wide != nil {
		all = append(all, n.wide.all...)
	}
	return all, true
}

// appendReceivers appends the subscribers that get a topic which the filter matches. It locks the node no longer than router.match does.
func (n *filterNode) appendReceivers(all members, name []byte) members {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.wide.appendMatches(n.appendMembers(all), name)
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
			var n int
			some, n = e.sessions.appendSubscribers(some[:0], from)
			for _, s := range some {
				for after := ""; ; after = subs[searchStep-1].name {
					subs = s.appendSubsAfter(subs[:0], after, searchStep)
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

// appendSubscribers appends the sessions from a client ID on, until they have searchStep subscriptions. It also returns how many they have.
func (r *sessionTable) appendSubscribers(some []*Session, from string) (_ []*Session, n int) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	for _, s := range r.tree.Ascend(dimSubs, from) {
		some = append(some, s)
		if n += s.subCount(); n >= searchStep {
			break
		}
	}
	return some, n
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
			all = node.appendReceivers(all[:0], []byte(name))
			for i := range all {
				if all[i].s.kind.has(isClient) && !all[i].suspended && !yield(all[i].u.info()) {
					return
				}
			}
		}
	}
}

// TopicLevel is a child of a node in the topic tree.
type TopicLevel struct {
	Level         string // the last level of Topic
	Topic         string // the full topic
	Deeper        bool   // the topic has children
	Retained      bool   // the topic has a retained message
	RetainedBelow int    // retained messages on the topic and its descendants
	Subscribers   int    // client subscriptions to exactly this filter
}

// levelIndex is a sorted set of topic names or filters.
type levelIndex interface {
	first(from string) (name string, ok bool) // the lowest name that is >= from
	has(name string) bool
}

// maxSearchCost limits the work of one TopicLevels call. A level costs about ten lookups, or hundreds for adversarial
// names.
const maxSearchCost = 25000

// search looks up names in several indexes. Its cost grows by one per lookup, and by one per 256 bytes compared.
type search struct {
	all  []levelIndex
	cost int
}

// first returns the lowest name that is >= from and starts with prefix.
func (s *search) first(from, prefix string) (name string, found bool) {
	for _, ix := range s.all {
		s.cost += 1 + len(from)>>8
		if n, ok := ix.first(from); ok && strings.HasPrefix(n, prefix) && (!found || n < name) {
			name, found = n, true
		}
	}
	return name, found
}

func (s *search) any(below string) bool {
	_, found := s.first(below, below)
	return found
}

// TopicLevels returns up to limit children of prefix in the topic tree, sorted by name. prefix is empty or ends with a
// slash. The tree consists of the retained topics, the subscribed filters, and the sorted names in others. If after is
// not nil, the result starts after that level.
//
// more reports that further levels may follow. If the search is expensive, the result has fewer than limit levels, but
// at least one. The cost of a level does not depend on the number of its descendants.
func (e *Engine) TopicLevels(prefix string, after *string, limit int, others []string) (levels []TopicLevel, more bool) {
	s := search{all: []levelIndex{retainedNames{&e.retainer}, filterNames{&e.router}, sortedNames(others)}}
	for len(levels) < limit && s.cost < maxSearchCost {
		level, ok := s.next(prefix, after)
		if !ok {
			return levels, false
		}
		name := prefix + level
		x := TopicLevel{Level: level, Topic: name, Retained: s.all[0].has(name), Subscribers: e.router.subscribers(name)}
		below := name + "/"
		_, x.RetainedBelow = e.retainer.table.Range(below, name+"0", 0, 0, nil) // '0' is the byte after '/'
		if x.Retained {
			x.RetainedBelow++
		}
		x.Deeper = s.any(below)
		levels = append(levels, x)
		after = &level
	}
	return levels, true
}

// maxPrefixProbes limits how many prefixes of a level are checked for being levels themselves. A level that exists only
// through its descendants may be missed if it is a prefix of a sibling with more bytes below '/' than this.
const maxPrefixProbes = 64

// next returns the lowest child level of prefix that is greater than after.
func (s *search) next(prefix string, after *string) (level string, ok bool) {
	from := prefix
	if after != nil {
		from += *after + "\x00"
	}
	for {
		name, found := s.first(from, prefix)
		if !found {
			return "", false
		}
		level, _, _ = strings.Cut(name[len(prefix):], "/")
		if after == nil || level > *after {
			break
		}
		from = prefix + level + "0" // skip the descendants of a level that was already returned
	}
	// The name "a/b" sorts after "a-c", but its level "a" sorts before "a-c". So check the prefixes of level too.
	begin := 0
	if after != nil {
		for begin < len(level) && begin < len(*after) && level[begin] == (*after)[begin] {
			begin++
		}
		begin++ // the common prefix is not greater than after
	}
	for i, looked := begin, 0; i < len(level) && looked < maxPrefixProbes; i++ {
		if level[i] < '/' {
			looked++
			if s.any(prefix + level[:i] + "/") {
				return level[:i], true
			}
		}
	}
	return level, true
}

type retainedNames struct{ r *retainer }

func (x retainedNames) has(name string) bool { return x.r.table.Get(name) != nil }

func (x retainedNames) first(from string) (string, bool) {
	found, _ := x.r.table.Range(from, "", 0, 1, nil)
	if len(found) == 0 || found[0] == nil {
		return "", false
	}
	return found[0].Key(), true
}

type filterNames struct{ r *router }

func (x filterNames) has(name string) bool {
	x.r.rowsMu.RLock()
	defer x.r.rowsMu.RUnlock()
	_, ok := x.r.rows.Get(name)
	return ok
}

func (x filterNames) first(from string) (string, bool) {
	x.r.rowsMu.RLock()
	defer x.r.rowsMu.RUnlock()
	for name := range x.r.rows.Ascend(anyWeight, from) {
		return name, true
	}
	return "", false
}

type sortedNames []string

func (x sortedNames) has(name string) bool {
	_, ok := slices.BinarySearch(x, name)
	return ok
}

func (x sortedNames) first(from string) (string, bool) {
	i, _ := slices.BinarySearch(x, from)
	if i == len(x) {
		return "", false
	}
	return x[i], true
}

// subscribers returns the number of client subscriptions to exactly this filter.
func (r *router) subscribers(filter string) int {
	bare, _ := topic.CutLocal(filter)
	node := r.trie.Get(bare)
	if node == nil {
		return 0
	}
	node.mu.Lock()
	defer node.mu.Unlock()
	n := len(node.subs()) - int(node.far+node.hidden)
	if node.wide != nil {
		n += len(node.wide.all)
	}
	for _, g := range node.groups.all() {
		n += len(g.members)
	}
	return max(n, 0)
}
