package raftstore

import (
	"context"
	"slices"
	"sync"
)

// AccessChange summarizes writes that decide who may connect or call the APIs, and what they may do: bans, device users, access
// rules, API keys and admin users. It travels between nodes as JSON.
type AccessChange struct {
	Index uint64 // of the last write in the log; 0 if there was none
	Rules bool   // the access rules of connected clients may have changed
	Scan  bool   // only a scan of all connections finds the clients to disconnect
	// Groups means that the subscriptions of the members of changed groups must be checked.
	Groups bool `json:",omitempty"`
	// Revoked has the device users whose logins may have ended, by kind.
	Revoked map[string][]string `json:",omitempty"`
	// Lists has the usernames of the lists that subscriptions must follow without the usual delay. The store never sets it.
	Lists []string `json:",omitempty"`
	List  string   `json:",omitempty"` // only read: release 0.13.0 sends a single username here instead
}

// receipt collects the changes of access that are made with one context. It is safe for concurrent use.
type receipt struct {
	mu     sync.Mutex
	change AccessChange // guarded by mu
}

type receiptKey struct{}

// WithReceipt returns a context whose changes of access [TakeChange] reports.
func WithReceipt(ctx context.Context) context.Context {
	return context.WithValue(ctx, receiptKey{}, new(receipt))
}

// TakeChange returns the changes of access that were made with a context from [WithReceipt] since the last call.
func TakeChange(ctx context.Context) (change AccessChange) {
	if r, ok := ctx.Value(receiptKey{}).(*receipt); ok {
		r.mu.Lock()
		defer r.mu.Unlock()
		change, r.change = r.change, AccessChange{}
	}
	return change
}

// HasChange reports whether [TakeChange] would return a change.
func HasChange(ctx context.Context) bool {
	r, ok := ctx.Value(receiptKey{}).(*receipt)
	if !ok {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.change.Index > 0
}

// noteChange adds a command that was applied at index to the receipt of ctx, if the command changes access.
func noteChange(ctx context.Context, body any, index uint64) {
	r, ok := ctx.Value(receiptKey{}).(*receipt)
	if !ok {
		return
	}
	var rules, scan, groups bool
	var kind string
	var revoked []string
	switch b := body.(type) {
	case createUser, userTags, userPassword, byName, createApplication, updateApplication, createRestricted, setRole, deleteBan:
	case putBan:
		scan = b.Ban.Disconnect && b.Ban.As != BanClientID
	case putCredential:
		if rules = isDeviceKind(b.Cred.Kind); !rules {
			return
		}
		if b.Revocation != KeepLogins && b.When != IfAbsent {
			kind, revoked = b.Cred.Kind, []string{b.Cred.ID}
		}
	case deleteCredential:
		if rules = isDeviceKind(b.Kind); !rules {
			return
		}
	case putCredentials:
		if rules = len(b.Creds) > 0 && isDeviceKind(b.Creds[0].Kind); !rules {
			return
		}
		scan = b.Revocation != KeepLogins
	case putAccessRules, editLists:
		rules = true
	case changeGroups:
		rules, groups = true, true
	case deleteDeviceUsers:
		if b.OnlyOrphans { // nobody is connected with these lists
			return
		}
		rules, scan = true, true
		if len(b.IDs) == 1 { // a script that deletes users one by one must not wait for scans
			scan, kind, revoked = false, b.Kind, b.IDs
		}
	default:
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	c := &r.change
	c.Index, c.Rules, c.Scan = max(c.Index, index), c.Rules || rules, c.Scan || scan
	c.Groups = c.Groups || groups
	if revoked != nil {
		if c.Revoked == nil {
			c.Revoked = map[string][]string{}
		}
		c.Revoked[kind] = append(c.Revoked[kind], revoked...)
	}
}

// isDeviceKind reports whether the credentials of a kind are device users, and not internal records.
func isDeviceKind(kind string) bool {
	return !slices.ContainsFunc(recordKinds, func(k recordKind) bool { return k.table == Credentials && k.scope == kind })
}

// AwaitIndex waits until [Store.View] includes the log up to an index. It does not call the leader. It fails at once if this node
// lacks the entry and cannot write to its disk.
func (s *Store) AwaitIndex(ctx context.Context, index uint64) error {
	if err := s.WriteErr(); err != nil && !s.hasApplied(index) {
		return err
	}
	return s.awaitIndex(ctx, index)
}

// ViewIndex returns the log index of the last command that [Store.View] includes.
func (s *Store) ViewIndex() uint64 { return s.fsm.shown.Load().index }
