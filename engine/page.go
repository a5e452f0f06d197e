package engine

import (
	"cmp"
	"encoding/binary"
	"math/bits"
	"math/rand/v2"
	"time"
)

// Above a memory budget, runs of queued deliveries move into page files, and they return before their consumer reaches
// them. PAGING.md explains the design; read it before you change these files.
//
// This file has a page and its record. page_queue.go places pages in a queue, and page_format.go encodes their content.
// pager.go owns the background work, which page_out.go, page_read.go, page_in.go, page_tidy.go and page_loan.go carry out.

// A page is a run of one queue's deliveries whose messages are in a page file. Its location never changes: a rewrite
// replaces it with a new page. The other fields are guarded by the lock of its holder, which is Session.mu in a queue,
// and pager.mu in a loan or an orphan.
type page struct {
	id             uint64 // random, so that it needs no counter and stays the same on other nodes
	src            *pageSource
	offset, length uint32 // in the file; 0 if the page is borrowed
	originFile     uint32 // if it is lent or borrowed: the low bits of the number of its file
	weight         uint32 // its part of the file's size, in proportion to its messages, which pages can share

	first, last uint64     // bounds of its sequence numbers, which ascend; 0 if it has only QoS 0 deliveries
	oldest      int64      // the instant at which its first delivery was queued
	expires     int64      // the instant at which all its messages have expired, or 0
	at          Position   // of its newest record
	index       *pageIndex // set in a stream; immutable
	next        *lane      // the deliveries in memory between this page and the next, or nil

	skip     int32 // entries at its start that have been removed
	count    int32 // entries after those
	bytes    int32 // their size in the queue
	priority int32
	flags    uint8
	gone     bool // it has left its queue
}

// The flags of a page.
const (
	pageShared   = 1 << iota // it may have deliveries of share groups
	pageScreened             // its session has lost subscriptions or changed its user; see Session.screenPages
	pageIndexed              // only in a record: the page has an index
)

// sizePage is the approximate size of a page's record in bytes.
const sizePage = 72

// pageSource is where the content of some pages is: in a file of this store, or on another node. Its counters are guarded
// by pager.mu.
type pageSource struct {
	file uint64 // 0 for another node
	size int64  // of the file
	loanRef

	pages    int
	live     int64    // bytes of the file that belong to those pages, by their weights
	released []uint64 // borrowed pages that are no longer needed, and that the lender has not been told of
	since    int64    // the instant at which the first page was borrowed
	lost     bool     // the origin has left the cluster
}

// loanRef says whom borrowed pages belong to. The lender is the node that the session came from, and the origin is the
// one that has the file. They differ if the session has moved again before its pages were copied.
type loanRef struct {
	lender, origin         string
	lenderLoan, originLoan uint64 // the number that the session had there
}

// fileKey identifies a page file of any node. Only the pages of one file can share a message.
type fileKey struct {
	origin string
	file   uint64
}

func (p *page) fileKey() fileKey {
	return fileKey{p.src.origin, cmp.Or(p.src.file, uint64(p.originFile))}
}

func newPageID() uint64 { return rand.Uint64() | 1 } // a record with the ID 0 describes a loan

// size returns about how many bytes the entries of p take if they share no message.
func (p *page) size() int64 { return int64(p.bytes) + int64(p.count)*entryOverhead }

// cost returns the memory that one delivery of p takes on average once it is loaded.
func (p *page) cost() int64 { return int64(p.bytes)/int64(p.count) + deliveryOverhead }

// deliveryOverhead is about what a queued message takes in memory besides its content, and slotSize what each further
// delivery of it adds.
const deliveryOverhead, slotSize = 400, 64

// cost returns the delivery's part of the memory that it and its message take.
func (p *slot) cost() int64 {
	return slotSize + int64(p.m.queued()+deliveryOverhead-slotSize)/int64(max(p.m.uses.Load(), 1))
}

// expiresAt returns the instant at which m expires, or 0.
func (m *Message) expiresAt() int64 {
	if !m.HasExpiry {
		return 0
	}
	return m.received() + int64(m.Expiry)*int64(time.Second)
}

// pageRecord returns the stored form of p, whose Data is appended to the empty slice buf.
func (e *Engine) pageRecord(buf []byte, p *page) StoredPage {
	return StoredPage{
		ID: p.id, File: p.src.file, Offset: int64(p.offset), Length: int64(p.length), Messages: int(p.count),
		Data: e.describePage(buf, p, p.src.loanRef),
	}
}

// describePage appends what the journal and the next home need to know about p, apart from its ID and its location.
func (e *Engine) describePage(b []byte, p *page, from loanRef) []byte {
	b = append(b, p.flags|flagIf(p.index != nil, pageIndexed))
	for _, n := range [...]uint64{uint64(p.priority), p.first, p.last - p.first, uint64(p.skip), uint64(p.count), uint64(p.bytes), uint64(p.weight)} {
		b = binary.AppendUvarint(b, n)
	}
	b = binary.AppendVarint(binary.AppendVarint(b, e.timeline.Wall(p.oldest)), e.timeline.Wall(p.expires))
	if x := p.index; x != nil {
		b = binary.AppendUvarint(binary.AppendVarint(binary.AppendVarint(b, x.earliest), x.latest), uint64(x.bloomSize))
	}
	b = appendField(b, from.lender)
	if from.lender != "" {
		b = binary.AppendUvarint(appendField(binary.AppendUvarint(b, from.lenderLoan), from.origin), from.originLoan)
		b = binary.AppendUvarint(b, uint64(p.originFile))
	}
	return b
}

// readPage decodes what describePage has appended. The caller checks c.bad.
func (b *Batch) readPage(c *fields, id uint64) (p *page, from loanRef) {
	p = &page{id: id, flags: c.byte(), priority: c.int32(), first: c.uint()}
	p.last = p.first + c.uint()
	p.skip, p.count, p.bytes, p.weight = c.int32(), c.int32(), c.int32(), uint32(c.int32())
	c.require(p.count > 0 && p.last >= p.first)
	oldest, expires := c.int(), c.int()
	p.oldest = b.e.timeline.Past(oldest, b.now)
	if expires != 0 {
		p.expires = max(p.oldest+expires-oldest, 1)
	}
	if p.flags&pageIndexed != 0 {
		p.flags &^= pageIndexed
		p.index = &pageIndex{earliest: c.int(), latest: c.int(), bloomSize: uint32(c.int32())}
		c.require(bits.OnesCount32(p.index.bloomSize) == 1 && p.index.bloomSize <= maxBloomSize)
	}
	from.lender = string(c.field())
	if from.lender != "" {
		from.lenderLoan, from.origin, from.originLoan = c.uint(), string(c.field()), c.uint()
		p.originFile = uint32(c.uint())
	}
	return p, from
}
