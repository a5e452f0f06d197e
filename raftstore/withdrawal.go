package raftstore

import (
	"context"
	"time"

	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// This file has what the nodes need to end the logins and wills of a device user.

// Revocation says whether a write of a credential ends the logins that were made with it. The writer decides that, because a new hash
// may have the same password.
type Revocation uint8

// The values of Revocation.
const (
	KeepLogins      Revocation = 0
	RevokeIfDemoted Revocation = 1 // only if the user loses its superuser flag
	RevokeLogins    Revocation = 2
)

type revocationKey struct{}

// WithRevocation returns a context whose writes of credentials treat the existing logins as r says. The default is KeepLogins.
func WithRevocation(ctx context.Context, r Revocation) context.Context {
	return context.WithValue(ctx, revocationKey{}, r)
}

func revocationOf(ctx context.Context) Revocation {
	r, _ := ctx.Value(revocationKey{}).(Revocation)
	return r
}

// replaceCredential stores c in place of old, which is zero for a new credential.
func (s *state) replaceCredential(batch *tree.Batch, old, c Credential, r Revocation) changes {
	ch := changed(Credentials) | s.lists.noteSuperuser(old.Superuser, c.Superuser)
	isDemoted := old.Superuser && !c.Superuser
	c.Version, c.HasOlderLogins = old.Version, old.ID != "" && (old.HasOlderLogins || c.HasOlderLogins)
	if r == RevokeLogins || r == RevokeIfDemoted && isDemoted {
		c.HasOlderLogins = false
		// Unlike a counter in the row, the clock also differs from the version of a deleted user with the same name.
		if c.Version = uint32(s.clock); c.Version == old.Version {
			c.Version++
		}
		if old.ID != "" { // the deletion of a predecessor has already caused a scan
			ch |= changed(Revocations)
		}
	}
	s.storeCredentialIn(batch, c)
	return ch
}

const (
	// maxRetired is the number of retired users that the store remembers.
	maxRetired = 100_000
	// retiredLifetime is how long a retirement drops wills. It covers the will delays of ordinary devices, and a node that is down.
	retiredLifetime = 7 * 24 * time.Hour
	// retiredSlack covers the logins that a node has accepted before it received the deletion.
	retiredSlack = time.Minute
)

// recRetired is written only by clusters that have retired a user.
const recRetired record = 49

// retiredUser is a deleted user whose wills must not be published.
type retiredUser struct {
	Kind string `json:"kind"`
	ID   string `json:"id"`
	Time int64  `json:"time"` // Unix nanoseconds
}

// retiredTable has the latest retirement of each user.
type retiredTable struct {
	byName tree.Map[retiredUser] // by kind, 0, ID
	byTime tree.Map[string]      // by time and that key: the key
}

// put adds a user, and forgets the oldest one beyond maxRetired.
func (t *retiredTable) put(u retiredUser) {
	key := pairKey(u.Kind, u.ID)
	t.drop(key)
	t.byName, t.byTime = tree.Put(t.byName, key, u), tree.Put(t.byTime, endKey(u.Time, key), key)
	if tree.Len(t.byName) > maxRetired {
		tree.Walk(t.byTime, 0, func(_, oldest string) bool {
			t.drop(oldest)
			return false
		})
	}
}

func (t *retiredTable) drop(key string) {
	if u, exists := tree.Get(t.byName, key); exists {
		t.byName, t.byTime = tree.Delete(t.byName, key), tree.Delete(t.byTime, endKey(u.Time, key))
	}
}

func (t *retiredTable) write(w *streamWriter) {
	tree.Walk(t.byName, 0, func(_ string, u retiredUser) bool { return w.record(recRetired, u) })
}

// IsRetired reports whether the will of a client must be dropped because of the way in which its user was deleted. A client that has
// connected well after the deletion has another kind of login, and is not affected.
func (v View) IsRetired(kind, id string, connectedAt, now time.Time) bool {
	if tree.Len(v.s.retired.byName) == 0 {
		return false
	}
	u, isListed := tree.Get(v.s.retired.byName, pairKey(kind, id))
	if _, hasSuccessor := v.s.credential(kind, id); !isListed || hasSuccessor {
		return false
	}
	deletedAt := time.Unix(0, u.Time)
	return connectedAt.Before(deletedAt.Add(retiredSlack)) && now.Before(deletedAt.Add(retiredLifetime))
}
