package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

const (
	// MaxGroupsOfUser is the number of groups that one user can be a member of.
	MaxGroupsOfUser = 1000
	// fewGroups is the number of memberships up to which a check of all their rules costs about as little as a cached decision.
	fewGroups    = 4
	maxGroupName = 256 // bytes
)

// These records are written only by clusters that have groups.
const (
	recGroup      record = 80
	recMembership record = 81
)

// UsernameKind is the kind of the credentials whose ID is a username.
const UsernameKind = "auth_username"

// A Group is a named set of allow rules. A stored group is never modified.
type Group struct {
	Name  string       `json:"name"`
	Rules []AccessRule `json:"rules"`
	// Compiled lets a reader cache what it derives from Rules. It is not stored.
	Compiled atomic.Value `json:"-"`
}

// A Membership gives a username the rules of a group.
type Membership struct {
	Group    string `json:"group,omitempty"`
	Username string `json:"username"`
	Until    int64  `json:"until,omitempty"` // expiry time in Unix seconds; 0 means never
}

// HasExpired reports whether the membership has expired at a Unix time in seconds.
func (m Membership) HasExpired(now int64) bool { return m.Until != 0 && m.Until <= now }

func (m Membership) key() string { return pairKey(m.Group, m.Username) }

// A GroupChange changes one group. Its parts apply in the order of the fields.
type GroupChange struct {
	Name          string       `json:"name"`
	Delete        bool         `json:"delete,omitempty"` // excludes the other parts
	Rules         []AccessRule `json:"rules"`            // unless nil, creates the group or replaces its rules
	RemoveRules   []AccessRule `json:"remove_rules,omitempty"`
	AddRules      []AccessRule `json:"add_rules,omitempty"`
	RemoveMembers []string     `json:"remove_members,omitempty"`
	AddMembers    []Membership `json:"add_members,omitempty"` // Group is ignored; an existing member gets the new Until
}

// changeGroups is the body of cmdChangeGroups.
type changeGroups struct {
	Changes   []GroupChange `json:"changes,omitempty"`
	Time      int64         `json:"time"`              // Unix nanoseconds
	IsSweep   bool          `json:"is_sweep,omitzero"` // deletes the memberships that have expired by Time
	Max       int           `json:"max"`               // of the groups, of the memberships and of the lists
	MaxRules  int           `json:"max_rules"`
	MaxOfUser int           `json:"max_of_user"`
}

// A GroupError says why a change of groups was refused.
type GroupError struct {
	Reason  string
	outcome outcome
}

func (e *GroupError) Error() string { return e.Reason }

// Unwrap returns [ErrNotFound] or [ErrLimit].
func (e *GroupError) Unwrap() error { return e.outcome.err() }

func refuseGroups(out outcome, format string, args ...any) *GroupError {
	return &GroupError{fmt.Sprintf(format, args...), out}
}

// groupTable holds the groups and their memberships. Every membership has its group.
type groupTable struct {
	byName  tree.Map[*Group]
	members tree.Map[Membership]   // by group, 0, username
	ofUser  tree.Map[[]Membership] // by username; sorted by group, and never empty
	ends    tree.Map[Membership]   // by expiry time and the key in members, for the memberships that expire
	crowded int                    // the number of users with more than fewGroups memberships
}

// CheckGroupChange returns an error that wraps [ErrInvalid] if the store accepts c in no state.
func CheckGroupChange(c GroupChange) error {
	if err := checkName("the name", c.Name, maxGroupName); err != nil {
		return err
	}
	hasOtherParts := c.Rules != nil || len(c.RemoveRules)+len(c.AddRules)+len(c.RemoveMembers)+len(c.AddMembers) > 0
	switch {
	case c.Name != strings.TrimSpace(c.Name) || strings.ContainsFunc(c.Name, unicode.IsControl):
		return invalid("the name must not have control characters, or spaces at its ends")
	case c.Delete && hasOtherParts:
		return invalid("a deletion cannot also change rules or members")
	case max(len(c.Rules), len(c.RemoveRules), len(c.AddRules)) > MaxListRules:
		return invalid("a group may have at most %d rules; divide them among several groups", MaxListRules)
	}
	for _, r := range slices.Concat(c.Rules, c.RemoveRules, c.AddRules) {
		if r.Permission != "allow" {
			return invalid("a group can have only allow rules; put deny rules into the list of a user")
		}
		if err := checkName("the topic of a rule", r.Topic, maxText); err != nil {
			return err
		}
	}
	usernames := slices.Clone(c.RemoveMembers)
	for _, m := range c.AddMembers {
		if m.Until < 0 {
			return invalid("the membership of %.100q expires before 1970", m.Username)
		}
		usernames = append(usernames, m.Username)
	}
	slices.Sort(usernames)
	for i, name := range usernames {
		if err := checkName("the username of a member", name, maxWho); err != nil {
			return err
		}
		if i > 0 && name == usernames[i-1] {
			return invalid("the member %.100q appears twice", name)
		}
	}
	return nil
}

// ChangeGroups applies all of the changes or none. A user that joins or leaves a group is left with a list that confines it.
// Errors: *[GroupError], [ErrInvalid].
func (s *Store) ChangeGroups(ctx context.Context, changes ...GroupChange) error {
	for _, c := range changes {
		if err := CheckGroupChange(c); err != nil {
			return err
		}
	}
	// Every node would pay for a refused command, and again at each start. The view may be behind, so it is brought up to date first.
	if s.mayExceedLimit(changes) && s.Sync(ctx) {
		if _, err := s.ViewWithGroups(changes...); errors.Is(err, ErrLimit) {
			return err
		}
	}
	err := s.do(ctx, cmdChangeGroups, s.groupCommand(changes))
	if errors.Is(err, ErrNotFound) || errors.Is(err, ErrLimit) { // an outcome has no details
		_, detailed := s.ViewWithGroups(changes...)
		return cmp.Or[error](detailed, refuseGroups(notFound, "another request has changed the groups meanwhile; try again"))
	}
	return err
}

// mayExceedLimit counts only what changes add, which is much cheaper than applying them.
func (s *Store) mayExceedLimit(changes []GroupChange) bool {
	view, joined, members := s.View(), map[string]int{}, 0
	for _, c := range changes {
		rules := c.Rules
		if g := view.Group(c.Name); g != nil && rules == nil {
			rules = g.Rules
		}
		if len(rules)+len(c.AddRules) > MaxListRules {
			return true
		}
		for _, m := range c.AddMembers {
			if joined[m.Username]++; joined[m.Username]+len(view.MembershipsOf(m.Username)) > MaxGroupsOfUser {
				return true
			}
		}
		members += len(c.AddMembers)
	}
	t := &view.s.groups
	return max(tree.Len(t.byName)+len(changes), tree.Len(t.members)+members, tree.Len(view.s.lists.byName)+len(joined)) > s.limits.Credentials
}

// ViewWithGroups returns the view that valid changes would lead to, and stores nothing. Error: *[GroupError].
func (s *Store) ViewWithGroups(changes ...GroupChange) (View, error) {
	view := s.View()
	next := *view.s
	if err := next.applyGroupChanges(new(s.groupCommand(changes))); err != nil {
		return view, err
	}
	view.s = &next
	return view, nil
}

func (s *Store) groupCommand(changes []GroupChange) changeGroups {
	return changeGroups{Changes: changes, Time: time.Now().UnixNano(), Max: s.limits.Credentials, MaxRules: MaxListRules, MaxOfUser: MaxGroupsOfUser}
}

// SweepMemberships deletes the memberships that have expired by now. It writes nothing if there are none.
func (s *Store) SweepMemberships(ctx context.Context, now time.Time) error {
	if end, exists := s.View().NextMembershipEnd(0); !exists || end > now.Unix() {
		return nil
	}
	return s.do(ctx, cmdChangeGroups, changeGroups{IsSweep: true, Time: now.UnixNano()})
}

func (s *state) changeGroups(c *changeGroups) (outcome, changes) {
	next := *s
	if err := next.applyGroupChanges(c); err != nil {
		return err.outcome, 0
	}
	*s = next
	return done, changed(Groups) | changed(AccessLists)
}

// applyGroupChanges leaves s half changed if it fails.
func (s *state) applyGroupChanges(c *changeGroups) *GroupError {
	before := *s
	s.lists.used, s.lists.Changed = true, max(s.lists.Changed, c.Time)
	if c.IsSweep {
		View{s: &before}.EachExpiringMembership(0, time.Unix(0, c.Time).Unix(), s.endMembership)
		return nil
	}
	refuseUser := func(username string) *GroupError {
		return refuseGroups(tooMany, "user %.100q would be a member of more than %d groups", username, c.MaxOfUser)
	}
	if username, exists := findUserBeyond(c.Changes, c.MaxOfUser); exists {
		return refuseUser(username)
	}
	for _, change := range c.Changes {
		if err := s.changeGroup(change, c.MaxRules); err != nil {
			return err
		}
	}
	// The limits apply to the result, so that a request can remove in one group what it adds in another.
	for _, change := range c.Changes {
		for _, m := range change.AddMembers {
			if all, _ := tree.Get(s.groups.ofUser, m.Username); len(all) > c.MaxOfUser {
				return refuseUser(m.Username)
			}
		}
	}
	exceeds := func(was, is int) bool { return is > was && is > c.Max }
	addsMembers := slices.ContainsFunc(c.Changes, func(change GroupChange) bool { return len(change.AddMembers) > 0 })
	switch {
	case exceeds(tree.Len(before.groups.byName), tree.Len(s.groups.byName)):
		return refuseGroups(tooMany, "%v", LimitError{"groups", c.Max})
	case exceeds(tree.Len(before.groups.members), tree.Len(s.groups.members)):
		return refuseGroups(tooMany, "%v", LimitError{"memberships", c.Max})
	case addsMembers && exceeds(tree.Len(before.lists.byName), tree.Len(s.lists.byName)):
		return refuseGroups(tooMany, "%v", LimitError{"access lists, of which each member needs one", c.Max})
	}
	return nil
}

// findUserBeyond returns a user to whom changes alone give more than limit groups. Each new membership copies the user's others, so
// applying such changes would take quadratic time.
func findUserBeyond(changes []GroupChange, limit int) (username string, exists bool) {
	counts, isSeen := map[string]int{}, map[string]bool{}
	for _, c := range slices.Backward(changes) {
		if isSeen[c.Name] { // a later change of the group may undo this one
			continue
		}
		isSeen[c.Name] = true
		for _, m := range c.AddMembers {
			if counts[m.Username]++; counts[m.Username] > limit {
				return m.Username, true
			}
		}
	}
	return "", false
}

func (s *state) changeGroup(c GroupChange, maxRules int) *GroupError {
	old, exists := tree.Get(s.groups.byName, c.Name)
	switch {
	case !exists && c.Rules == nil:
		return refuseGroups(notFound, "group %q does not exist", c.Name)
	case c.Delete:
		s.deleteGroup(c.Name)
		return nil
	case c.Rules == nil:
		c.Rules = old.Rules
	}
	rules := []AccessRule{}
	for _, r := range c.RemoveRules {
		if !slices.Contains(c.Rules, r) { // a sale from the wrong seller would give the device two owners
			return refuseGroups(notFound, "group %q does not have the rule %.200q", c.Name, r)
		}
	}
	for i, r := range slices.Concat(c.Rules, c.AddRules) {
		isRemoved := i < len(c.Rules) && slices.Contains(c.RemoveRules, r)
		if !isRemoved && !slices.Contains(rules, r) {
			rules = append(rules, r)
		}
	}
	if len(rules) > maxRules {
		return refuseGroups(tooMany, "group %q would have more than %d rules; divide them among several groups", c.Name, maxRules)
	}
	if !exists || !slices.Equal(rules, old.Rules) { // otherwise the compiled rules stay
		s.putGroup(&Group{Name: c.Name, Rules: rules})
	}
	for _, username := range c.RemoveMembers {
		if m, isMember := tree.Get(s.groups.members, pairKey(c.Name, username)); isMember {
			s.endMembership(m)
		}
	}
	for _, m := range c.AddMembers {
		m.Group = c.Name
		s.groups.putMembership(m)
		s.lists.confine(m.Username)
	}
	return nil
}

func (s *state) putGroup(g *Group) {
	s.groups.byName = tree.Put(s.groups.byName, g.Name, g)
	s.lists.noteConditions(g.Rules)
}

func (s *state) deleteGroup(name string) {
	tree.WalkPrefix(s.groups.members, pairKey(name, ""), func(_ string, m Membership) { s.endMembership(m) })
	s.groups.byName = tree.Delete(s.groups.byName, name)
}

// endMembership deletes a membership. It confines the user again, whose list may have been deleted since it joined.
func (s *state) endMembership(m Membership) {
	s.groups.dropMembership(m)
	s.lists.confine(m.Username)
}

// endMembershipsOf deletes all memberships of a user.
func (s *state) endMembershipsOf(username string) (ch changes) {
	all, _ := tree.Get(s.groups.ofUser, username)
	for _, m := range all {
		s.endMembership(m)
		ch = changed(Groups) | changed(AccessLists)
	}
	return ch
}

func (t *groupTable) putMembership(m Membership) {
	key := m.key()
	all, _ := tree.Get(t.ofUser, m.Username)
	if i, exists := findMembership(all, m.Group); exists {
		t.ends = tree.Delete(t.ends, endKey(all[i].Until, key))
		t.setOfUser(m.Username, all, slices.Concat(all[:i], []Membership{m}, all[i+1:]))
	} else {
		t.setOfUser(m.Username, all, slices.Concat(all[:i], []Membership{m}, all[i:]))
	}
	t.members = tree.Put(t.members, key, m)
	if m.Until != 0 {
		t.ends = tree.Put(t.ends, endKey(m.Until, key), m)
	}
}

// dropMembership deletes a stored membership.
func (t *groupTable) dropMembership(m Membership) {
	all, _ := tree.Get(t.ofUser, m.Username)
	if i, exists := findMembership(all, m.Group); exists {
		t.setOfUser(m.Username, all, slices.Concat(all[:i], all[i+1:]))
	}
	t.members = tree.Delete(t.members, m.key())
	if m.Until != 0 {
		t.ends = tree.Delete(t.ends, endKey(m.Until, m.key()))
	}
}

func findMembership(all []Membership, group string) (index int, exists bool) {
	return slices.BinarySearchFunc(all, group, func(m Membership, group string) int { return strings.Compare(m.Group, group) })
}

func (t *groupTable) setOfUser(username string, old, next []Membership) {
	if len(old) > fewGroups {
		t.crowded--
	}
	if len(next) > fewGroups {
		t.crowded++
	}
	if len(next) == 0 {
		t.ofUser = tree.Delete(t.ofUser, username)
	} else {
		t.ofUser = tree.Put(t.ofUser, username, next)
	}
}

func (t *groupTable) write(w *streamWriter) {
	tree.Walk(t.byName, 0, func(_ string, g *Group) bool { return w.record(recGroup, g) })
	tree.Walk(t.members, 0, func(_ string, m Membership) bool { return w.record(recMembership, m) })
}
