package raftstore

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// AuditEntry is one entry of the audit log. Its time and ID identify it, so appending it again has no effect.
type AuditEntry struct {
	ID   string `json:"id"`
	Time int64  `json:"time"`          // Unix microseconds
	Seq  int64  `json:"seq,omitempty"` // position in the order of replication, from 1; set by the store
	Node string `json:"node"`

	Actor        string `json:"actor"`
	ActorKind    string `json:"actor_kind"`
	Role         string `json:"role,omitempty"`
	Address      string `json:"address,omitempty"`
	ForwardedFor string `json:"forwarded_for,omitempty"`

	API        string            `json:"api,omitempty"`
	Action     string            `json:"action"`
	Target     string            `json:"target,omitempty"`
	Parameters map[string]string `json:"parameters,omitempty"`
	Before     json.RawMessage   `json:"before,omitempty"`
	After      json.RawMessage   `json:"after,omitempty"`

	// Result is empty for an action that has only begun. Such an entry is the only kind that can be replaced.
	Result string `json:"result,omitempty"`
	Error  string `json:"error,omitempty"`
	Count  int    `json:"count,omitempty"`

	// Minor marks entries that callers without rights can cause. They get only a part of the log, so that they cannot
	// push out the record of changes.
	Minor    bool `json:"minor,omitempty"`
	Restored bool `json:"restored,omitempty"` // the entry came from a backup
}

// Key orders the entries by time.
func (e AuditEntry) Key() string { return AuditKey(e.Time) + e.ID }

// AuditKey returns a key that sorts before all entries of a time, given in Unix microseconds.
func AuditKey(micros int64) string { return fmt.Sprintf("%020d", max(micros, 0)) }

// Size estimates the entry's memory use in bytes. The formula decides which entries are deleted, so all releases must
// use the same one.
func (e AuditEntry) Size() int64 {
	n := 400 + len(e.Node) + len(e.Actor) + len(e.Address) + len(e.ForwardedFor) + len(e.Action) + len(e.Target) + len(e.Before) + len(e.After) + len(e.Error)
	if len(e.Parameters) > 0 {
		n += 300
	}
	for name, value := range e.Parameters {
		n += len(name) + len(value)
	}
	return int64(n)
}

// minorShare is the inverse of the share of the log that minor entries may use.
const minorShare = 5

// auditTable is the audit log.
type auditTable struct {
	entries         tree.Map[*AuditEntry] // by Key
	minor           tree.Map[struct{}]    // keys of the minor entries
	size, minorSize int64
	seq             int64 // of the last entry that was appended
	maxSize         int64 // the limit in the last command
}

type (
	appendAudit struct {
		Entries []AuditEntry `json:"entries"`
		MaxSize int64        `json:"max_size"`
	}
	expireAudit struct {
		Before int64 `json:"before"` // Unix microseconds
	}
	// rolesRecord is in the snapshots of clusters that use roles or the audit log.
	rolesRecord struct {
		Roles        bool  `json:"roles"`
		AuditSeq     int64 `json:"audit_seq"`
		AuditMaxSize int64 `json:"audit_max_size"`
	}
)

// AppendAudit adds entries to the audit log, and deletes the oldest ones while it is larger than maxSize bytes.
func (s *Store) AppendAudit(ctx context.Context, entries []AuditEntry, maxSize int64) error {
	if !s.IsMember() { // the caller should not wait for a leader
		return errUnsent
	}
	return s.do(ctx, cmdAppendAudit, appendAudit{entries, maxSize})
}

// ExpireAudit deletes the entries that are older than a time. It writes nothing if there are none.
func (s *Store) ExpireAudit(ctx context.Context, before time.Time) error {
	if tree.Rank(s.fsm.view().audit.entries, AuditKey(before.UnixMicro())) == 0 {
		return nil
	}
	return s.do(ctx, cmdExpireAudit, expireAudit{before.UnixMicro()})
}

// AuditSize returns the number of entries in the audit log and their size in bytes.
func (v View) AuditSize() (entries int, bytes int64) {
	return tree.Len(v.s.audit.entries), v.s.audit.size
}

// AuditEntry returns the entry with a key.
func (v View) AuditEntry(key string) (AuditEntry, bool) {
	if e, found := tree.Get(v.s.audit.entries, key); found {
		return *e, true
	}
	return AuditEntry{}, false
}

// WalkAudit calls f for the entries whose keys are at least from and less than to, until f returns false.
func (v View) WalkAudit(from, to string, newestFirst bool, f func(AuditEntry) bool) {
	t := v.s.audit.entries
	first, end := tree.Rank(t, from), tree.Rank(t, to)
	for i, more := 0, true; more && i < end-first; i++ {
		at := first + i
		if newestFirst {
			at = end - 1 - i
		}
		tree.Walk(t, at, func(_ string, e *AuditEntry) bool { more = f(*e); return false })
	}
}

func (t *auditTable) append(c *appendAudit) (outcome, changes) {
	for _, e := range c.Entries {
		if old, found := tree.Get(t.entries, e.Key()); found && (old.Result != "" || e.Result == "") {
			continue
		}
		t.seq++
		e.Seq = t.seq
		t.put(e)
	}
	t.maxSize = c.MaxSize
	for t.minorSize > c.MaxSize/minorShare && tree.Len(t.minor) > 0 {
		t.drop(firstKey(t.minor))
	}
	for t.size > c.MaxSize && tree.Len(t.entries) > 0 {
		t.drop(firstKey(t.entries))
	}
	return done, 0
}

func (t *auditTable) expire(c *expireAudit) (outcome, changes) {
	for range tree.Rank(t.entries, AuditKey(c.Before)) {
		t.drop(firstKey(t.entries))
	}
	return done, 0
}

func (t *auditTable) put(e AuditEntry) {
	key := e.Key()
	t.drop(key)
	t.entries, t.size = tree.Put(t.entries, key, &e), t.size+e.Size()
	if e.Minor {
		t.minor, t.minorSize = tree.Put(t.minor, key, struct{}{}), t.minorSize+e.Size()
	}
}

func (t *auditTable) drop(key string) {
	e, found := tree.Get(t.entries, key)
	if !found {
		return
	}
	t.entries, t.size = tree.Delete(t.entries, key), t.size-e.Size()
	if e.Minor {
		t.minor, t.minorSize = tree.Delete(t.minor, key), t.minorSize-e.Size()
	}
}

func firstKey[V any](t tree.Map[V]) (key string) {
	tree.Walk(t, 0, func(k string, _ V) bool { key = k; return false })
	return key
}

func (s *state) writeRoles(w *streamWriter) {
	if s.usesRoles() {
		w.record(recRoles, rolesRecord{s.roles, s.audit.seq, s.audit.maxSize})
	}
	tree.Walk(s.audit.entries, 0, func(_ string, e *AuditEntry) bool { return w.record(recAudit, e) })
}

func (s *state) readRoles(r rolesRecord) {
	s.roles, s.audit.seq, s.audit.maxSize = r.Roles, r.AuditSeq, r.AuditMaxSize
}

// keepAuditLog prepares the state of a backup for a restore. The cluster's own audit log stays, because a restore
// would otherwise erase entries. The backup's newest entries are added as far as there is room.
func keepAuditLog(backup, now *state) {
	log, theirs := now.audit, all(backup.audit.entries)
	if log.maxSize == 0 {
		log.maxSize = backup.audit.maxSize
	}
	first, size := len(theirs), log.size
	for ; first > 0; first-- {
		if _, found := tree.Get(log.entries, theirs[first-1].Key()); !found {
			if size += theirs[first-1].Size(); size > log.maxSize {
				break
			}
		}
	}
	for _, e := range theirs[first:] {
		if _, found := tree.Get(log.entries, e.Key()); !found {
			restored := *e
			log.seq++
			restored.Seq, restored.Restored = log.seq, true
			log.put(restored)
		}
	}
	backup.audit, backup.roles = log, backup.roles || now.roles
}
