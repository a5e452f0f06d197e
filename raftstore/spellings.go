package raftstore

import (
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/fold"
	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// Indexes that find bans and credentials under another spelling of their name. They are derived from the tables, so
// snapshots do not contain them.

// spellingKey orders the names of one kind by their normal form.
func spellingKey(kind, normal, name string) string { return pairKey(pairKey(kind, normal), name) }

func (b Ban) spellingKey() string { return spellingKey(b.As, fold.Name(b.Who), b.Who) }

// BannedFolded returns a ban of any spelling of a client ID or username (see package fold). An empty name is not looked
// up.
func (v View) BannedFolded(clientID, username string, now time.Time) (ban Ban, found bool) {
	for _, k := range [...]struct{ as, who string }{{BanClientID, clientID}, {BanUsername, username}} {
		if k.who == "" {
			continue
		}
		tree.WalkPrefix(v.s.banSpellings, spellingKey(k.as, fold.Name(k.who), ""), func(_, key string) {
			if b, _ := tree.Get(v.s.bans, key); !found && !b.Ended(now) {
				ban, found = b, true
			}
		})
	}
	return ban, found
}

func (s *state) deleteCredential(kind, id string) (outcome, changes) {
	s.credSpellings = tree.Delete(s.credSpellings, spellingKey(kind, Prepared(id), id))
	old, _ := s.credential(kind, id)
	out, ch := dropFrom(&s.creds, pairKey(kind, id), Credentials)
	if out == done {
		ch |= changed(Revocations) | s.lists.noteSuperuser(old.Superuser, false)
	}
	return out, ch
}

// Unprepared returns the identifiers of credentials that differ from prepared, but that [Prepared] turns into it, such as
// a name that was stored in decomposed Unicode form.
func (v View) Unprepared(kind, prepared string) (ids []string) {
	tree.WalkPrefix(v.s.credSpellings, spellingKey(kind, prepared, ""), func(_, id string) { ids = append(ids, id) })
	return ids
}
