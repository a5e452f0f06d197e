package accesslist

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/steady"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// clockCheckInterval bounds the wait for the next expiry, because a timer does not notice a step of the clock.
const clockCheckInterval = 5 * time.Second

// unknownTime is the time of a clock that is unset.
const unknownTime = math.MaxInt64

// A Clock returns the time by which memberships expire.
type Clock func() time.Time

// Unix returns the time in Unix seconds. A clock that is unset or nil cannot tell that a membership is still valid, so it returns a time
// at which all have expired.
func (c Clock) Unix() int64 {
	if c != nil {
		if now := c(); !steady.IsUnset(now) {
			return now.Unix()
		}
	}
	return unknownTime
}

// DescribeGroup names a group in a message.
func DescribeGroup(name string) string { return fmt.Sprintf("group %q", name) }

// compiledGroup returns the compiled rules of a stored group, which all members share. A group that this release cannot compile grants nothing.
func compiledGroup(g *raftstore.Group) *acl.Rules {
	if rules, ok := g.Compiled.Load().(*acl.Rules); ok {
		return rules
	}
	rules, err := Compile(g.Rules)
	if err != nil {
		rules = &acl.Rules{}
	}
	rules.TieToUsername(nil)
	g.Compiled.Store(rules)
	return rules
}

// eachGroupOf calls visit for the groups of a user's memberships that have not expired, until visit returns false.
func (c Chain) eachGroupOf(username string, visit func(*raftstore.Group) bool) {
	c.eachGroupIn(c.View.MembershipsOf(username), visit)
}

// askGroups returns the first verdict that check gives for a group of a user, and that group. check must be about the given topic or filter.
func (c Chain) askGroups(username, name string, check func(*acl.Rules) engine.Verdict) (v engine.Verdict, from *raftstore.Group) {
	c.eachGroupIn(c.Index.narrow(c.View, username, name), func(g *raftstore.Group) bool {
		v, from = check(compiledGroup(g)), g
		return v == engine.Ignore
	})
	return v, from
}

func (c Chain) eachGroupIn(memberships []raftstore.Membership, visit func(*raftstore.Group) bool) {
	if c.skipsGroups || c.Disabled {
		return
	}
	var now int64
	for _, m := range memberships {
		if m.Until != 0 && now == 0 && !c.ignoresExpiry {
			now = c.Now.Unix()
		}
		if g := c.View.Group(m.Group); g != nil && !m.HasExpired(now) && !visit(g) {
			return
		}
	}
}

// IsMember implements engine.GroupAware. A membership that has expired counts until it is deleted.
func (c Chain) IsMember(username string) bool {
	return !c.Disabled && len(c.View.MembershipsOf(username)) > 0
}

// IsSuperuser implements engine.GroupAware.
func (c Chain) IsSuperuser(username string) bool {
	user, _ := c.View.Credential(raftstore.UsernameKind, username)
	return user.Superuser
}

// SplitGroups implements engine.GroupAware. The first result grants no access, and only says what an offline session may go on queuing. A clock
// that is unset cannot tell that a membership has expired either, so it costs no member its messages.
func (c Chain) SplitGroups() (groups, others engine.Authorizer) {
	without := c
	without.skipsGroups = true
	c.ignoresExpiry = c.Now.Unix() == unknownTime
	return groupRules{c}, without
}

// groupRules has only the groups of a chain.
type groupRules struct{ chain Chain }

// Authorize implements engine.Authorizer.
func (g groupRules) Authorize(client *engine.ClientInfo, action engine.Action, name string) engine.Verdict {
	v, _ := g.chain.askGroups(client.Username, name, func(r *acl.Rules) engine.Verdict {
		return g.chain.Style.forTopic(r, name).Authorize(client, action, name)
	})
	return v
}

// AppendRules implements engine.RuleLister. Each group is one rule, so that a member of large groups has a short list.
func (g groupRules) AppendRules(rules []engine.TopicRule, client *engine.ClientInfo) []engine.TopicRule {
	g.chain.eachGroupOf(client.Username, func(group *raftstore.Group) bool {
		rules = append(rules, groupRule{g.chain.Style.forTopic(compiledGroup(group), "$")}) // the style changes nothing for other topics
		return true
	})
	return rules
}

// A groupRule allows what any rule of a group allows. Those have no condition on the QoS.
type groupRule struct{ rules *acl.Rules }

// Decide implements engine.TopicRule.
func (g groupRule) Decide(c *engine.ClientInfo, name string, _ packet.QoS) engine.Verdict {
	return g.rules.Authorize(c, engine.ActionSubscribe, name)
}

// MayDeny implements engine.TopicRule.
func (groupRule) MayDeny(*engine.ClientInfo, string, packet.QoS) bool { return false }

// Filters implements engine.FilterLister.
func (g groupRule) Filters(c *engine.ClientInfo) (filters []string) {
	for _, rule := range g.rules.AppendRules(nil, c) {
		filters = append(filters, rule.(engine.FilterLister).Filters(c)...)
	}
	return filters
}

// A GroupFollower applies changed groups and expired memberships to the clients of one node. Unlike a list, a group changes in one step, so
// nothing waits for it to settle. It is safe for concurrent use.
type GroupFollower struct {
	cache    Cache
	store    GroupStore
	now      Clock
	requests chan chan (<-chan struct{}) // from Await; the reply is closed when the changes so far apply

	// Used by Run only.
	seen   raftstore.View
	seenAt int64
}

// GroupStore is the replicated metadata. *raftstore.Store implements it.
type GroupStore interface {
	View() raftstore.View
	Watch(raftstore.Table) <-chan struct{}
}

// NewGroupFollower returns a GroupFollower for the changes from now on.
func NewGroupFollower(cache Cache, store GroupStore, now Clock) *GroupFollower {
	return &GroupFollower{cache: cache, store: store, now: now, requests: make(chan chan (<-chan struct{})), seen: store.View(), seenAt: now.Unix()}
}

// Run clears the cached decisions of the users whose groups change, and calls revise for them, until ctx is done. revise is as for
// [Follower.Run]. It may wait for a backend, which must not delay the next expiry, so its calls can overlap. No timer runs unless a
// membership has an expiry time.
func (f *GroupFollower) Run(ctx context.Context, revise func(among []string, changed func(username string) bool)) {
	var passes sync.WaitGroup
	defer passes.Wait()
	revised := make(chan struct{}) // closed when all passes so far have ended
	close(revised)
	var reply chan (<-chan struct{})
	for {
		changed := f.store.Watch(raftstore.Groups)
		if usernames := f.takeChanged(); len(usernames) > 0 {
			previous, done := revised, make(chan struct{})
			revised = done
			passes.Go(func() {
				defer close(done)
				revise(Concerned(usernames))
				<-previous
			})
		}
		if reply != nil {
			reply <- revised
			reply = nil
		}
		select {
		case <-changed:
		case <-f.nextExpiry():
		case reply = <-f.requests:
		case <-ctx.Done():
			return
		}
	}
}

// Await waits until Run has applied the changes that the store shows now. The error is that of ctx.
func (f *GroupFollower) Await(ctx context.Context) error {
	reply := make(chan (<-chan struct{}), 1)
	select {
	case f.requests <- reply:
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case <-<-reply:
	case <-ctx.Done():
	}
	return ctx.Err()
}

// takeChanged returns the users whose rules have changed since the last call, and clears their cached decisions.
func (f *GroupFollower) takeChanged() []string {
	view, now, users := f.store.View(), f.now.Unix(), map[string]bool{}
	view.ChangedMembers(f.seen, func(username string) { users[username] = true })
	// The clock can also step back. When it is set for the first time, every membership with an expiry turns out to be valid or not.
	after, through := min(f.seenAt, now), max(f.seenAt, now)
	if after != unknownTime && through == unknownTime {
		after = 0
	}
	view.EachExpiringMembership(after, through, func(m raftstore.Membership) { users[m.Username] = true })
	f.seen, f.seenAt = view, now
	for username := range users {
		f.cache.CleanACLOfUser(username)
	}
	return slices.Collect(maps.Keys(users))
}

// nextExpiry returns a channel that receives when the clock must be read again, or nil if no membership depends on it.
func (f *GroupFollower) nextExpiry() <-chan time.Time {
	if _, exists := f.seen.NextMembershipEnd(0); !exists {
		return nil
	}
	wait := clockCheckInterval
	if end, exists := f.seen.NextMembershipEnd(f.seenAt); exists {
		wait = min(wait, time.Unix(end, 0).Sub(f.now()))
	}
	return time.After(wait)
}
