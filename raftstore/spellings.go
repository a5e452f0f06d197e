package raftstore

import (
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/certname"
	"github.com/lacewing-mqtt/lacewing/internal/fold"
	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// Indexes that find bans and credentials under another spelling of their name. They are derived from the tables, so
// snapshots do not contain them.

// spellingKey orders the names of one kind by their normal form.
func spellingKey(kind, normal, name string) string { return pairKey(pairKey(kind, normal), name) }

func (b Ban) spellingKey() string { return spellingKey(b.As, fold.Name(b.Who), b.Who) }

// nameBans calls f for the bans on a client ID or username, including one on the earlier spelling of a certificate's subject. With isFolded,
// it also finds the spellings of package fold. An empty name is not looked up.
func (s *state) nameBans(as, name string, isFolded bool, f func(Ban)) {
	if name == "" || tree.Len(s.bans) == 0 {
		return
	}
	try := func(_, key string) {
		if b, ok := tree.Get(s.bans, key); ok {
			f(b)
		}
	}
	if isFolded {
		tree.WalkPrefix(s.banSpellings, spellingKey(as, fold.Name(name), ""), try)
	} else {
		try("", pairKey(as, name))
	}
	if earlier := certname.ToEarlier(name); earlier != name {
		try("", pairKey(as, earlier))
	}
}

// findBan returns the first active ban that matches a client, and for which accepts is true.
func (v View) findBan(c Subject, now time.Time, accepts func(Ban) bool) (ban Ban, found bool) {
	check := func(b Ban) {
		if !found && accepts(b) && !b.Ended(now) {
			ban, found = b, true
		}
	}
	v.s.nameBans(BanClientID, c.ClientID, c.FoldClientID, check)
	v.s.nameBans(BanUsername, c.Username, c.FoldUsername, check)
	v.s.addressBans(c.Addr, check)
	return ban, found
}

func anyBan(Ban) bool { return true }

// BannedFolded returns a ban of any spelling of a client ID or username (see package fold). An empty name is not looked
// up.
func (v View) BannedFolded(clientID, username string, now time.Time) (ban Ban, found bool) {
	return v.findBan(Subject{ClientID: clientID, Username: username, FoldClientID: true, FoldUsername: true}, now, anyBan)
}

func (s *state) deleteCredential(kind, id string) (outcome, changes) {
	s.credSpellings = tree.Delete(s.credSpellings, spellingKey(kind, Prepared(id), id))
	old, _ := s.credential(kind, id)
	out, ch := dropFrom(&s.creds, pairKey(kind, id), Credentials)
	if out == done {
		ch |= changed(Revocations) | s.lists.noteSuperuser(old.Superuser, false)
	}
	if out == done && kind == UsernameKind { // a new user with that name must inherit nothing
		ch |= s.endMembershipsOf(id)
	}
	return out, ch
}

// Unprepared returns the identifiers of credentials that differ from prepared, but that [Prepared] turns into it, such as
// a name that was stored in decomposed Unicode form.
func (v View) Unprepared(kind, prepared string) (ids []string) {
	tree.WalkPrefix(v.s.credSpellings, spellingKey(kind, prepared, ""), func(_, id string) { ids = append(ids, id) })
	return ids
}
