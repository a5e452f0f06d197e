package queue

import (
	"cmp"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
)

// A Page is a run of one queue's deliveries whose messages are in a page file. Its location never changes: a rewrite
// replaces it with a new page. The other fields are guarded by the lock of its holder, which is Session.mu in a queue,
// and pager.mu in a loan or an orphan.
type Page struct {
	ID             uint64 // random, so that it needs no counter and stays the same on other nodes
	Source         *pagefile.Source
	Offset, Length uint32 // in the file; 0 if the page is borrowed
	OriginFile     uint32 // if it is lent or borrowed: the low bits of the number of its file
	Weight         uint32 // its part of the file's size; see pagefile.Builder.Weights

	First, Last  uint64           // bounds of its sequence numbers, which ascend; 0 if it has only QoS 0 deliveries
	Oldest       int64            // the instant at which its first delivery was queued; only the next page bounds its last
	Expires      int64            // the instant at which all its messages have expired, or 0
	Skew         int64            // the timeline's skew at which the wall times in its content and its index were right; see Shift
	RestoredSkew int64            // with Restored: what to add to its instants to get the wall times that the earlier process has stored
	StoredAt     message.Position // of its newest record
	Index        *pagefile.Index  // set in a stream; immutable
	Shares       *[]Share         // with PageShared: the groups that can take deliveries from it, or nil if that is not known
	next         *Lane            // the deliveries in memory between this page and the next, or nil

	Skip     int32 // entries at its start that have been removed
	Count    int32 // entries after those
	Bytes    int32 // their size in the queue
	Priority int32
	Flags    uint8
	Fixed    bool // its times do not follow the steps of the clock
	Restored bool // its messages are from an earlier process
	Volatile bool // its session is not persisted, so a restore drops it, including the deliveries of share groups
	Gone     bool // it has left its queue
}

// The flags of a page.
const (
	PageShared   = 1 << iota // it may have deliveries of share groups
	PageScreened             // its session has lost subscriptions or changed its user; see Session.screenPages
	PageIndexed              // only in a record: the page has an index
)

// HasOnlyQoS0 reports whether all deliveries of p have QoS 0.
func (p *Page) HasOnlyQoS0() bool { return p.Last == 0 }

// Shift returns what has to be added to the wall times in p, because the clock has been set since it was written. skew is the
// timeline's. The origin of a borrowed page corrects it.
func (p *Page) Shift(skew int64) int64 {
	switch {
	case p.Source.File == 0:
		return 0
	case p.Fixed:
		return -p.Skew
	}
	return skew - p.Skew
}

// Age makes the messages of a restored page older by d nanoseconds.
func (p *Page) Age(d int64) {
	p.Oldest -= d
	p.RestoredSkew += d
	if p.Expires != 0 {
		p.Expires = max(p.Expires-d, 1)
	}
	if !p.Fixed {
		p.Skew += d
	}
}

// Share names a share group that has deliveries in a page. It is not stored.
type Share struct {
	Name   string
	Sorted uint32 // the sort of the group that has found that they all stay in this queue, or 0
}

// SizeSort marks a sort that takes the messages up to a size, which is in the other bits. It leaves nothing for a smaller size.
const SizeSort = 1 << 31

// isLeftBy reports whether the given sort would take none of the deliveries of x.
func (x Share) isLeftBy(sort uint32) bool {
	return sort != 0 && x.Sorted == sort || sort >= SizeSort && x.Sorted > sort
}

// MayHave reports whether p may have a delivery that the named share group can take. If sort is not 0, the deliveries that this
// sort has left do not count.
func (p *Page) MayHave(name string, sort uint32) bool {
	return p.Flags&PageShared != 0 && (p.Shares == nil ||
		slices.ContainsFunc(*p.Shares, func(x Share) bool { return x.Name == name && !x.isLeftBy(sort) }))
}

// NoteEntry adds the share group of x, an entry of p, to p.Shares.
func (p *Page) NoteEntry(x *pagefile.Entry) {
	if len(x.Share) == 0 {
		return
	}
	if p.Shares == nil {
		p.Shares = new([]Share)
	}
	if x.MayChangeMember() && !slices.ContainsFunc(*p.Shares, func(s Share) bool { return s.Name == string(x.Share) }) {
		*p.Shares = append(*p.Shares, Share{Name: string(x.Share)})
	}
}

// MarkSorted records that a sort of the named group leaves all entries in p, which are given.
func (p *Page) MarkSorted(entries []pagefile.Entry, name string, sort uint32) {
	if p.Shares == nil {
		p.Shares = new([]Share)
		for i := range entries {
			p.NoteEntry(&entries[i])
		}
	}
	if i := slices.IndexFunc(*p.Shares, func(x Share) bool { return x.Name == name }); i >= 0 {
		(*p.Shares)[i].Sorted = sort
	}
	// A search without a sort takes every entry, so those that the page had have been skipped.
	*p.Shares = slices.DeleteFunc(*p.Shares, func(x Share) bool { return sort == 0 && x.Name == name })
}

// FileKey identifies a page file of any node. Only the pages of one file can share a message.
type FileKey struct {
	origin string
	file   uint64
}

// FileKey returns the key of the file that has p.
func (p *Page) FileKey() FileKey {
	return FileKey{p.Source.Origin, cmp.Or(p.Source.File, uint64(p.OriginFile))}
}

// Size returns about how many bytes the entries of p take if they share no message.
func (p *Page) Size() int64 { return int64(p.Bytes) + int64(p.Count)*pagefile.EntryOverhead }

// SharesMessages reports whether p takes less space than its messages, because other pages have them too.
func (p *Page) SharesMessages() bool { return int64(p.Weight) < int64(p.Bytes) }

// Cost returns the memory that one delivery of p takes on average once it is loaded.
func (p *Page) Cost() int64 { return int64(p.Bytes)/int64(p.Count) + DeliveryOverhead }

// DeliveryOverhead is about what a queued message takes in memory besides its content, and SlotSize what each further
// delivery of it adds.
const DeliveryOverhead, SlotSize = 400, 64

// Cost returns the delivery's part of the memory that it and its message take.
func (p *Slot) Cost() int64 {
	return SlotSize + int64(p.Msg.Size()+DeliveryOverhead-SlotSize)/p.Sharers()
}

// Sharers returns about how many deliveries that can be paged out have the message of p.
func (p *Slot) Sharers() int64 {
	if p.Seq == 0 && p.QoS > 0 { // only stored deliveries are counted exactly
		return int64(max(p.Msg.Refs(), 1))
	}
	return p.Msg.Sharers()
}

// Detach takes p out of a queue that is discarded as a whole.
func (p *Page) Detach() { p.Gone, p.next = true, nil }
