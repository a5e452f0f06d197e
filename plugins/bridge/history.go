package bridge

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/featurelevel"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

// This file persists what a bridge has seen of its remote sessions. See "Which session the bridge trusts" in DESIGN.md.

// history is stored in the lease, or with the outbox on a single node.
type history struct {
	// Flagged and Version describe the latest connection. They are all that release 0.13.0 has stored.
	Flagged  bool          `json:"flagged,omitempty"`
	Version  versionRecord `json:"version,omitempty"`
	Sessions *sessionBook  `json:"sessions,omitempty"` // never modified
}

// A versionRecord is the name of the version that a remote broker has accepted, a space, and the digest of its address. It is empty
// for a bridge of release 0.12.0, which has used MQTT 3.1.1.
type versionRecord string

const noVersion versionRecord = "none"

// A sessionBook has a record for each address that has accepted the bridge.
type sessionBook struct {
	Restore string                   `json:"restore,omitempty"` // the ID of the last restore that the records take into account
	Records map[string]sessionRecord `json:"records,omitempty"` // by target.digest
}

// A sessionRecord describes the session at one address.
type sessionRecord struct {
	Version string `json:"version,omitempty"` // a value of proto_ver; empty until it is decided
	// Known means that the bridge has created or inherited the session with its present data.
	Known    bool   `json:"known,omitempty"`
	ClientID string `json:"client_id,omitempty"` // a digest; empty in the data of an earlier release
	// Current means that the open handshakes of the outbox belong to this session.
	Current bool `json:"current,omitempty"`
	// Flagged means that the subscriptions prevent echoes, because they were made with the bridge flag or with MQTT 5.
	Flagged       bool   `json:"flagged,omitempty"`
	Unreleased    uint16 `json:"unreleased,omitempty"` // how many of the highest packet identifiers still need a PUBREL
	NeedsRetained bool   `json:"needs_retained,omitempty"`
}

func (h history) equal(other history) bool {
	a, b := h.Sessions, other.Sessions
	return h.Flagged == other.Flagged && h.Version == other.Version &&
		(a == b || a != nil && b != nil && a.Restore == b.Restore && maps.Equal(a.Records, b.Records))
}

// book returns a copy of the records. first is the digest of the bridge's first address.
func (h history) book(first string) sessionBook {
	book := sessionBook{Records: map[string]sessionRecord{}}
	switch version, digest, _ := strings.Cut(string(h.Version), " "); {
	case h.Sessions != nil:
		book.Restore = h.Sessions.Restore
		maps.Copy(book.Records, h.Sessions.Records)
	case h.Version == "":
		book.Records[first] = sessionRecord{Version: versionName(packet.V311), Known: true, Current: true, Flagged: h.Flagged}
	case h.Version != noVersion:
		book.Records[digest] = sessionRecord{Version: version, Known: true, Current: true, Flagged: h.Flagged || versions[version] == packet.V5}
	}
	return book
}

// find returns the record of the session at t, which is zero if there is none.
func (book sessionBook) find(t target) sessionRecord {
	for _, digest := range t.sharing {
		if x := book.Records[digest]; x.Current {
			return x
		}
	}
	return book.Records[t.digest]
}

// hasRetained reports whether the present data has got the retained messages of any session. An unknown session then follows a change of
// the settings or of the address in use, and the local values are not newer than the remote ones.
func (book sessionBook) hasRetained() bool {
	for _, x := range book.Records {
		if x.Known && !x.NeedsRetained {
			return true
		}
	}
	return false
}

// latest returns the target that the bridge has used last, or else the first.
func (book sessionBook) latest(s *settings) target {
	return s.targets[max(slices.IndexFunc(s.targets, func(t target) bool { return book.Records[t.digest].Current }), 0)]
}

// with returns a book in which x is the record of t, and which has only the addresses of s.
func (book sessionBook) with(s *settings, t target, x sessionRecord) sessionBook {
	next := sessionBook{Restore: book.Restore, Records: map[string]sessionRecord{}}
	for _, other := range s.targets {
		if old, found := book.Records[other.digest]; slices.Contains(t.sharing, other.digest) {
			next.Records[other.digest] = x
		} else if found {
			old.Current = false
			next.Records[other.digest] = old
		}
	}
	return next
}

// historyFor returns the history that applies under the lease l, which may never have been held.
func (b *bridge) historyFor(l lease) history {
	if !l.Since.IsZero() {
		return l.history
	}
	return b.note.readHistory()
}

// readBook returns the records of the bridge's sessions. A restore makes them unknown.
func (b *bridge) readBook(s *settings, records outbox.Records) sessionBook {
	if b.unleased {
		h := b.note.readHistory()
		if h.Sessions == nil { // a sink's client ID changes with its journal
			return sessionBook{}.with(s, s.targets[0], sessionRecord{Known: true, Current: true})
		}
		return h.book("")
	}
	var l lease
	records.Get(leasePrefix+b.name, &l)
	book := b.historyFor(l).book(s.targets[0].digest)
	if last := readRestore(records); last.ID != "" && last.ID != book.Restore {
		book.Restore = last.ID
		for digest, x := range book.Records {
			book.Records[digest] = sessionRecord{Version: x.Version, Flagged: x.Flagged}
		}
		for digest, version := range last.Versions[b.name] {
			book.Records[digest] = sessionRecord{Version: version, Flagged: book.Records[digest].Flagged}
		}
	}
	return book
}

// writeBook returns when book is persisted. latest is the target of the last connection. amend, which is called with the new lease
// if there is one, makes further changes and reports whether the lease may be written.
func (b *bridge) writeBook(ctx context.Context, book sessionBook, latest target, amend func(*lease) bool) (err error) {
	x := book.find(latest)
	h := history{Flagged: x.Flagged, Version: noVersion, Sessions: &book}
	if x.Version != "" {
		h.Version = versionRecord(x.Version + " " + latest.digest)
	}
	if b.note.setHistory(h) && !b.unleased {
		ctx, cancel := context.WithTimeout(ctx, responseTimeout)
		defer cancel()
		if err := b.queue.Sync(ctx); err != nil {
			return err
		}
	}
	for range 3 { // a reconciliation may write the lease too
		var l lease
		seen := outbox.Read(b.env.Store)
		if b.unleased || !seen.Get(leasePrefix+b.name, &l) {
			return nil
		}
		next := l
		if next.history = h; l.Sessions == nil && book.Restore == "" && !b.env.Store.HasLevel(featurelevel.BridgeSessions) {
			next.Sessions = nil
		}
		if !amend(&next) {
			return errMoved
		}
		if next.history.equal(l.history) && next.Inherited == l.Inherited {
			return nil
		}
		if err = b.writeLease(ctx, seen, next); !errors.Is(err, errMoved) {
			break
		}
	}
	return err
}

// enterSession updates r.record after an accepted CONNECT, and discards the state that belongs to another session.
// isInherited says that another node has used the session.
func (r *relay) enterSession(ctx context.Context, clientID string, isInherited bool) error {
	x, id, isV5 := &r.record, outbox.Digest(clientID)[:16], r.remote.Version() == packet.V5
	isKnown := x.Known && (x.ClientID == "" || x.ClientID == id)
	continues := r.resumed && isKnown && x.Current && !isInherited
	if !continues || r.session.clientID != clientID {
		r.session = session{clientID: clientID}
	}
	switch {
	case !r.resumed:
		x.Unreleased, x.NeedsRetained = 0, false
	case !isKnown:
		x.Unreleased, x.NeedsRetained = math.MaxUint16, !r.book.hasRetained()
	case !continues, r.note.hasLostHandshakes():
		x.Unreleased = math.MaxUint16
	}
	x.Flagged = x.Flagged || isV5 && (!r.resumed || !isKnown)
	x.Known, x.ClientID, x.Current = true, id, true
	if continues || r.outbox.Info().Releases == 0 {
		return nil
	}
	return r.forgetReleases(ctx)
}

// forgetReleases returns when the outbox has no incoming handshake left, for good.
func (r *relay) forgetReleases(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	r.outbox.ForgetReleases()
	return r.outbox.Sync(ctx)
}

// saveRecord returns when r.record is persisted.
func (r *relay) saveRecord(ctx context.Context) error {
	return r.writeBook(ctx, r.book.with(r.settings, r.target, r.record), r.target, func(l *lease) bool {
		l.Inherited = l.Sessions == nil && r.isReleasing() // such a lease has no other place for an unfinished release
		return l.Node == r.env.Store.NodeID()
	})
}

// saveProgress is saveRecord for a change whose loss only repeats some work.
func (r *relay) saveProgress(ctx context.Context) {
	if err := r.saveRecord(ctx); err != nil {
		r.log.Debug("bridge session record write failed", "err", err)
	}
}
