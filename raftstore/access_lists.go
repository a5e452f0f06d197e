package raftstore

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/fold"
	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// MaxListRules is the number of rules in an [AccessList].
const MaxListRules = 100

// AllClients is the username of the list that applies to every client.
const AllClients = ""

// AccessRule is one rule of an [AccessList]. The store does not interpret it.
type AccessRule struct {
	Permission string `json:"permission"`
	Action     string `json:"action"`
	Topic      string `json:"topic"`
	// NoRetain keeps an allow rule from matching a message with the retain flag.
	NoRetain bool `json:"no_retain,omitempty"`
}

// String returns the rule as lacewing ctl reads it, such as "allow publish no-retain dev/1/cmd".
func (r AccessRule) String() string {
	if r.NoRetain {
		return r.Permission + " " + r.Action + " no-retain " + r.Topic
	}
	return r.Permission + " " + r.Action + " " + r.Topic
}

func hasCondition(r AccessRule) bool { return r.NoRetain }

// AccessList holds the access rules of one username. A stored list is never modified.
type AccessList struct {
	Username string       `json:"username"`
	Rules    []AccessRule `json:"rules"`
	// Confined means that the list has no allow rule, but confines its user as if it had one; see [WithConfinement].
	Confined bool `json:"confined,omitempty"`
	// Orphaned means that the list's user has been deleted; see [Store.DeleteOrphanedLists].
	Orphaned bool `json:"orphaned,omitempty"`
	// Compiled lets a reader cache what it derives from Rules. It is not stored.
	Compiled atomic.Value `json:"-"`
}

// Confines reports whether l, which may be nil, has an allow rule or is Confined.
func (l *AccessList) Confines() bool { return l != nil && (l.Confined || l.HasAllowRule()) }

// HasAllowRule reports whether l has an allow rule.
func (l *AccessList) HasAllowRule() bool {
	return slices.ContainsFunc(l.Rules, func(r AccessRule) bool { return r.Permission == "allow" })
}

// IsDeleted reports whether l is nil, or is only the confinement that a deleted list has left.
func (l *AccessList) IsDeleted() bool { return l == nil || l.Confined && len(l.Rules) == 0 }

func (l *AccessList) isOrphaned() bool { return l != nil && l.Orphaned }

type confinementKey struct{}

// WithConfinement returns a context whose edits cannot end a user's confinement: a list that loses its last allow rule becomes Confined,
// and a deletion leaves it empty. Once a list has confined a user, a credential that is added without a list also gets such an empty one.
func WithConfinement(ctx context.Context) context.Context {
	return context.WithValue(ctx, confinementKey{}, true)
}

// ConfinesNewUsers reports whether a credential that is added with ctx starts confined, unless it has a list.
func (s *Store) ConfinesNewUsers(ctx context.Context) bool {
	return ctx.Value(confinementKey{}) != nil && s.fsm.view().lists.HasConfined
}

// confinementTime returns the field ConfineAt of a command that writes credentials. The writer decides, because a node that has applied
// the log with an earlier release may lack the mark HasConfined.
func (s *Store) confinementTime(ctx context.Context) int64 {
	if s.ConfinesNewUsers(ctx) {
		return time.Now().UnixNano()
	}
	return 0
}

// confineNewUser gives a user that is about to be added the empty, confining list, unless at is 0 or the user has a list. It reports
// false if there are already limit lists.
func (t *listTable) confineNewUser(username string, at int64, limit int) (ch changes, ok bool) {
	if at == 0 {
		return 0, true
	}
	switch old, there := tree.Get(t.byName, username); {
	case there && !old.Orphaned:
		return 0, true
	case !there && tree.Len(t.byName) >= limit:
		return 0, false
	}
	t.put(&AccessList{Username: username, Rules: []AccessRule{}, Confined: true})
	t.Changed = max(t.Changed, at)
	return changed(AccessLists), true
}

// confine makes the list of a user confine it, and creates an empty list if there is none.
func (t *listTable) confine(username string) {
	switch old, there := tree.Get(t.byName, username); {
	case !there, old.Orphaned: // an orphaned list is about to be deleted
		t.put(&AccessList{Username: username, Rules: []AccessRule{}, Confined: true})
	case !old.Confines():
		t.put(&AccessList{Username: username, Rules: old.Rules, Confined: true})
	}
}

// ListEdit says how [Store.EditAccessLists] applies the given lists. The edits that read the stored list are commands
// of their own, so that concurrent requests for one user do not overwrite each other.
type ListEdit uint8

// The values of ListEdit.
const (
	ReplaceLists   ListEdit = 0 // creates or replaces the lists
	CreateLists    ListEdit = 1 // ErrExists if any list exists
	DeleteLists    ListEdit = 2 // ErrNotFound if any list does not exist
	DeleteAllLists ListEdit = 3
	PrependRules   ListEdit = 4 // puts the rules first, and removes older ones with the same topic and action
	RemoveTopics   ListEdit = 5 // removes the rules that have the topic of a given rule, and a list that becomes empty
)

// listTable holds the access lists, and what the nodes must know about superusers.
type listTable struct {
	listMarks
	used      bool                  // the log may contain lists or superusers
	byName    tree.Map[*AccessList] // by username
	deleted   int                   // the number of lists for which IsDeleted is true
	spellings tree.Map[string]      // by folded name and name, where the two differ: the name
}

type listMarks struct {
	Changed   int64  `json:"changed"`   // Unix time in nanoseconds of the last edit
	Demotions uint64 `json:"demotions"` // how many times a superuser has lost the flag or was deleted
	// HasConfined means that the list of some user has ever confined it.
	HasConfined bool `json:"has_confined,omitempty"`
	// HasConditions means that a list or a group has ever had a rule with NoRetain.
	HasConditions bool `json:"has_conditions,omitempty"`
}

// editLists is the body of cmdEditLists.
type editLists struct {
	Edit     ListEdit      `json:"edit"`
	Lists    []*AccessList `json:"lists"`
	Time     int64         `json:"time"`
	Max      int           `json:"max"`
	MaxRules int           `json:"max_rules"`
	Confines bool          `json:"confines,omitempty"` // see WithConfinement
	// ConfinesAll extends Confines to the list of AllClients. The two differ only in the stored logs of earlier releases.
	ConfinesAll bool `json:"confines_all,omitempty"`
}

// CheckAccessList returns an error that wraps [ErrInvalid] if the store does not accept l.
func CheckAccessList(l *AccessList) error {
	if len(l.Rules) > MaxListRules {
		return invalid("a list may have at most %d rules", MaxListRules)
	}
	for _, r := range l.Rules {
		if err := checkName("the topic of a rule", r.Topic, maxText); err != nil {
			return err
		}
	}
	return checkText("the username", l.Username, maxWho)
}

// EditAccessLists applies an edit to all of the lists or to none. Errors: [ErrExists], [ErrNotFound], [ErrLimit], [ErrInvalid].
func (s *Store) EditAccessLists(ctx context.Context, edit ListEdit, lists ...*AccessList) error {
	for _, l := range lists {
		if err := CheckAccessList(l); err != nil {
			return err
		}
	}
	confines := ctx.Value(confinementKey{}) != nil
	return s.do(ctx, cmdEditLists, editLists{edit, lists, time.Now().UnixNano(), s.limits.Credentials, MaxListRules, confines, confines})
}

func (t *listTable) edit(c *editLists) (outcome, changes) {
	t.used = true
	next := *t
	if c.Edit == DeleteAllLists {
		next.byName, next.spellings, next.deleted = tree.Map[*AccessList]{}, tree.Map[string]{}, 0
	}
	for _, l := range c.Lists {
		old, there := tree.Get(next.byName, l.Username)
		switch {
		case !old.IsDeleted() && c.Edit == CreateLists:
			return exists, 0
		case c.Edit == DeleteLists && (!there || c.Confines && old.IsDeleted()):
			return notFound, 0
		case there && c.Edit == PrependRules:
			l.Rules = append(l.Rules, old.without(l.Rules, func(a, b AccessRule) bool { return a.Topic == b.Topic && a.Action == b.Action })...)
		case there && c.Edit == RemoveTopics:
			l.Rules = old.without(l.Rules, func(a, b AccessRule) bool { return a.Topic == b.Topic })
		}
		staysConfined := c.Confines && (l.Username != AllClients || c.ConfinesAll) && old.Confines()
		isDeletion := c.Edit == DeleteLists || c.Edit == RemoveTopics && (!there || len(l.Rules) == 0)
		l.Confined = (l.Confined || staysConfined) && !l.HasAllowRule()
		switch {
		case isDeletion && staysConfined:
			next.put(&AccessList{Username: l.Username, Rules: []AccessRule{}, Confined: true})
		case isDeletion:
			next.drop(l.Username)
		case len(l.Rules) > c.MaxRules, !there && tree.Len(next.byName) >= c.Max:
			return tooMany, 0
		default:
			next.put(l)
		}
	}
	next.Changed = max(next.Changed, c.Time)
	*t = next
	return done, changed(AccessLists)
}

// without returns the rules of l that match none of others.
func (l *AccessList) without(others []AccessRule, match func(a, b AccessRule) bool) []AccessRule {
	return slices.DeleteFunc(slices.Clone(l.Rules), func(a AccessRule) bool {
		return slices.ContainsFunc(others, func(b AccessRule) bool { return match(a, b) })
	})
}

func (t *listTable) put(l *AccessList) {
	t.uncount(l.Username)
	if l.IsDeleted() {
		t.deleted++
	}
	t.HasConfined = t.HasConfined || l.Username != AllClients && l.Confines()
	t.noteConditions(l.Rules)
	t.byName = tree.Put(t.byName, l.Username, l)
	if folded := fold.Name(l.Username); folded != l.Username {
		t.spellings = tree.Put(t.spellings, pairKey(folded, l.Username), l.Username)
	}
}

func (t *listTable) noteConditions(rules []AccessRule) {
	t.HasConditions = t.HasConditions || slices.ContainsFunc(rules, hasCondition)
}

// uncount takes a list that is about to be replaced or dropped out of t.deleted.
func (t *listTable) uncount(username string) {
	if t.deleted == 0 {
		return
	}
	if old, there := tree.Get(t.byName, username); there && old.IsDeleted() {
		t.deleted--
	}
}

func (t *listTable) drop(username string) {
	t.uncount(username)
	t.byName = tree.Delete(t.byName, username)
	t.spellings = tree.Delete(t.spellings, pairKey(fold.Name(username), username))
}

// noteSuperuser records that a credential's flag changes from was to is.
func (t *listTable) noteSuperuser(was, is bool) changes {
	t.used = t.used || is
	if !was || is {
		return 0
	}
	t.Demotions++
	return changed(AccessLists)
}

func (t *listTable) write(w *streamWriter) {
	if t.used {
		w.record(recListMarks, t.listMarks)
	}
	tree.Walk(t.byName, 0, func(_ string, l *AccessList) bool { return w.record(recAccessList, l) })
}

func (t *listTable) read(r record, j []byte) error {
	t.used = true
	if r == recListMarks {
		return readInto(j, func(m listMarks) { t.listMarks = m })
	}
	return readInto(j, t.put)
}

// AccessList returns the list of a username or of [AllClients], or nil.
func (v View) AccessList(username string) *AccessList {
	l, _ := tree.Get(v.s.lists.byName, username)
	return l
}

// AccessListsFolded returns the lists of the other spellings of a username (see package fold).
func (v View) AccessListsFolded(username string) (lists []*AccessList) {
	folded := fold.Name(username)
	add := func(_, name string) {
		if l := v.AccessList(name); l != nil && name != username && name != AllClients {
			lists = append(lists, l)
		}
	}
	add("", folded)
	tree.WalkPrefix(v.s.lists.spellings, pairKey(folded, ""), add)
	return lists
}

// HasAccessLists reports whether any list exists.
func (v View) HasAccessLists() bool { return tree.Len(v.s.lists.byName) > 0 }

// HasRuleConditions is true if a rule of a list or a group has NoRetain, and stays true afterward.
func (v View) HasRuleConditions() bool { return v.s.lists.HasConditions }

// HasDeletedLists reports whether [AccessList.IsDeleted] is true for any stored list.
func (v View) HasDeletedLists() bool { return v.s.lists.deleted > 0 }

// CountAccessLists returns the number of users' lists whose username sorts before or equals the given one, and the number
// of all users' lists.
func (v View) CountAccessLists(through string) (n, total int) {
	t := v.s.lists.byName
	first := tree.Rank(t, "\x00")
	return tree.Rank(t, through+"\x00") - first, tree.Len(t) - first
}

// EachAccessList calls visit for the users' lists in the order of their usernames, skipping the first skip of them, until
// visit returns false.
func (v View) EachAccessList(skip int, visit func(*AccessList) bool) {
	t := v.s.lists.byName
	tree.Walk(t, tree.Rank(t, "\x00")+skip, func(_ string, l *AccessList) bool { return visit(l) })
}

// CountAccessListsBefore returns the number of the users' lists whose usernames sort before the given one.
func (v View) CountAccessListsBefore(username string) int {
	t := v.s.lists.byName
	return max(0, tree.Rank(t, username)-tree.Rank(t, "\x00"))
}

// ChangedAccessLists calls visit for each username whose list differs from the one in an earlier view. It takes time in
// proportion to the number of edits, unless a snapshot has replaced the tables.
func (v View) ChangedAccessLists(earlier View, visit func(username string)) {
	isSame := func(a, b *AccessList) bool { return a.Confined == b.Confined && slices.Equal(a.Rules, b.Rules) }
	tree.Diff(v.s.lists.byName, earlier.s.lists.byName, isSame, visit)
}

// AccessListsChanged returns the time of the last edit of any list or group in Unix nanoseconds, or 0.
func (v View) AccessListsChanged() int64 { return v.s.lists.Changed }

// Demotions returns how many times a superuser has lost its flag or was deleted.
func (v View) Demotions() uint64 { return v.s.lists.Demotions }

// PutDeviceUser is like [Store.PutCredential], but also replaces the superuser flag of an existing credential. If was is
// not empty, it must be the current hash.
func (s *Store) PutDeviceUser(ctx context.Context, c Credential, when When, was Hash) error {
	if err := checkCredential(c); err != nil {
		return err
	}
	return s.do(ctx, cmdPutCredential, putCredential{
		Cred: c, When: when, Max: s.limits.Credentials, Was: was, SetSuperuser: true, NoSuperusers: ExcludesSuperusers(ctx), Revocation: revocationOf(ctx),
		ConfineAt: s.confinementTime(ctx),
	})
}

// checkCredential returns an error if c cannot be stored.
func checkCredential(c Credential) error {
	return firstOf(checkName("kind", c.Kind, maxName), CheckCredentialID(c.ID), checkName("hash", string(c.Hash), maxName))
}
