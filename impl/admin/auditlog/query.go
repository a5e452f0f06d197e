package auditlog

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Filter selects audit entries. An empty field matches all entries.
type Filter struct {
	Actor, Action, Result, Node string
	Target                      string    // text that the target contains
	Since, Until                time.Time // Until is exclusive
	After                       *int64    // only replicated entries with a greater Seq
}

func (f Filter) matches(e Entry) bool {
	is := func(want, got string) bool { return want == "" || want == got }
	return is(f.Actor, e.Actor) && is(f.Action, e.Action) && is(f.Result, cmp.Or(e.Result, Unknown)) && is(f.Node, e.Node) &&
		strings.Contains(e.Target, f.Target) && (f.After == nil || e.Seq > *f.After)
}

// endOfLog sorts after every key, because keys begin with a digit.
const endOfLog = ":"

// Page returns up to limit matching entries, newest first, and the cursor of the next page if there is one. The Seq of
// an entry that only this node has is 0. Errors: BadParam for a cursor that no page has returned.
func (l *Log) Page(f Filter, cursor string, limit int) (entries []Entry, next string, err error) {
	if digits := len(raftstore.AuditKey(0)); cursor != "" && (len(cursor) < digits || strings.Trim(cursor[:digits], "0123456789") != "") {
		return nil, "", admin.Fail(admin.BadParam, "the cursor is not the next value of an earlier page")
	}
	for e := range l.entries(f, cmp.Or(cursor, endOfLog), true) {
		if len(entries) >= max(limit, 1) {
			return entries, entries[len(entries)-1].Key(), nil
		}
		entries = append(entries, e)
	}
	return entries, "", nil
}

// All returns the matching entries, oldest first.
func (l *Log) All(f Filter) iter.Seq[Entry] { return l.entries(f, endOfLog, false) }

// entries merges the replicated log with this node's pending entries, up to the key to.
func (l *Log) entries(f Filter, to string, newestFirst bool) iter.Seq[Entry] {
	from := ""
	if !f.Since.IsZero() {
		from = raftstore.AuditKey(f.Since.UnixMicro())
	}
	if !f.Until.IsZero() {
		to = min(to, raftstore.AuditKey(f.Until.UnixMicro()))
	}
	return func(yield func(Entry) bool) {
		// The view is taken second, so that an entry that is replicated in between is not missed.
		l.mu.Lock()
		pending := slices.Clone(l.pending)
		l.mu.Unlock()
		view := l.cluster.Store.View()
		local := map[string]Entry{}
		for _, e := range pending {
			key := e.Key()
			if stored, found := view.AuditEntry(key); key >= from && key < to && (!found || stored.Result == "" && e.Result != "") {
				local[key] = e
			}
		}
		keys := slices.Sorted(maps.Keys(local))
		if newestFirst {
			slices.Reverse(keys)
		}
		more := true
		emit := func(e Entry) { more = more && (!f.matches(e) || yield(e)) }
		view.WalkAudit(from, to, newestFirst, func(e Entry) bool {
			if len(keys) > 0 {
				key := e.Key()
				for ; len(keys) > 0 && (keys[0] == key || keys[0] > key == newestFirst); keys = keys[1:] {
					emit(local[keys[0]])
				}
				if _, replaced := local[key]; replaced {
					return more
				}
			}
			emit(e)
			return more
		})
		for _, key := range keys {
			emit(local[key])
		}
	}
}
