package imports

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/raftstore"
)

type (
	identity    [16]byte // digest of an item's kind and name
	fingerprint [8]byte  // digest of a value; zero means absent
)

// receipt records an item's value at the source when it was imported, and the value that the import produced here.
// For a session, source holds the time at which the session expires unless its client connects.
type receipt struct{ source, here fingerprint }

// receiptSize is the encoded size of an identity and its receipt.
const receiptSize = 32

// ledger is an in-memory index of the receipts in the metadata store.
type ledger struct {
	pages    []string // IDs of the pages already read
	receipts map[identity]receipt
}

// read adds the store's new receipts to the index.
func (l *ledger) read(v raftstore.View) {
	ids, pages := v.Receipts()
	if l.receipts == nil || len(ids) < len(l.pages) || !slices.Equal(ids[:len(l.pages)], l.pages) {
		*l = ledger{receipts: map[identity]receipt{}} // first use, or the metadata was restored from a backup
	}
	for _, p := range pages[len(l.pages):] {
		for ; len(p) >= receiptSize; p = p[receiptSize:] {
			l.receipts[identity(p)] = receipt{fingerprint(p[16:]), fingerprint(p[24:])}
		}
	}
	l.pages = ids
}

func (l *ledger) has(id identity) bool {
	_, exists := l.receipts[id]
	return exists
}

func digest(parts ...[]byte) []byte {
	h := sha256.New()
	for _, p := range parts {
		h.Write(binary.AppendUvarint(nil, uint64(len(p)))) // never returns an error
		h.Write(p)
	}
	return h.Sum(nil)
}

func identify(kind, name string) identity { return identity(digest([]byte(kind), []byte(name))) }

func fingerprintOf(parts ...[]byte) fingerprint { return fingerprint(digest(parts...)) }

// present is the fingerprint of an item for which only the fact of its import matters.
var present = fingerprint{1}

// item is something to import, which may already exist here.
type item struct {
	id           identity
	source, here fingerprint
	same         bool                        // the local value is known to equal the source's
	volatile     bool                        // a restart deletes it
	put          func() (fingerprint, error) // stores the item and returns the fingerprint of the stored value
}

// reconcile imports an item if it is new or has changed only at the source.
func (b *batch) reconcile(it item) error {
	r, imported := b.receipts[it.id]
	absent := it.here == fingerprint{}
	untouched := imported && !absent && it.here == r.here
	switch {
	case untouched && it.source == r.source:
		return nil
	case it.same:
		b.addReceipt(it.id, receipt{it.source, it.here})
		return nil
	case untouched, absent && (!imported || b.again || it.volatile):
		here, err := it.put()
		if errors.Is(err, raftstore.ErrExists) || errors.Is(err, raftstore.ErrNotFound) {
			return errKept // changed concurrently
		}
		if err == nil {
			b.addReceipt(it.id, receipt{it.source, here})
		}
		return err
	case !imported:
		b.addReceipt(it.id, receipt{source: it.source}) // do not import it later if the local item is deleted
	}
	return errKept
}

// addReceipt adds a receipt unless an identical one exists.
func (b *batch) addReceipt(id identity, r receipt) {
	if old, imported := b.receipts[id]; imported && old == r {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.page = append(b.page, slices.Concat(id[:], r.source[:], r.here[:])...)
}

// imported reports whether an earlier batch imported the item and the caller did not ask to import it again.
func (b *batch) imported(id identity) bool {
	_, imported := b.receipts[id]
	return imported && !b.again
}

// expiryMark encodes a session's expiry time for its receipt. The zero fingerprint means never.
func expiryMark(ends *time.Time) (f fingerprint) {
	if ends != nil {
		binary.BigEndian.PutUint64(f[:], uint64(max(ends.Unix(), 1)))
	}
	return f
}

// expired reports whether the session of a receipt has reached the expiry time that the import gave it.
func (r receipt) expired(now time.Time) bool {
	ends := int64(binary.BigEndian.Uint64(r.source[:]))
	return ends != 0 && ends <= now.Unix()
}
