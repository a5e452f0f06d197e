package engine

import (
	"encoding/binary"
	"math/bits"
	"math/rand/v2"

	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
)

// Above a memory budget, runs of queued deliveries move into page files, and they return before their consumer reaches
// them. design/PAGING.md explains the design; read it before you change these files.
//
// This file has the record of a page. Package queue places pages in a queue, and package pagefile encodes their content.
// pager.go owns the background work, which page_out.go, page_read.go, page_in.go, page_tidy.go and page_loan.go carry out.

// sizePage is the approximate size of a page's record in bytes.
const sizePage = 72

// storedBytes returns what p takes of this node's store. Of a borrowed page, it has only the record.
func storedBytes(p *page) int64 {
	if p.Source.File == 0 {
		return sizePage
	}
	return sizePage + int64(p.Weight)
}

func newPageID() uint64 { return rand.Uint64() | 1 } // a record with the ID 0 describes a loan

// pageRecord returns the stored form of p, whose Data is appended to the empty slice buf.
func (e *Engine) pageRecord(buf []byte, p *page) StoredPage {
	skew := e.timeline.Skew()
	data := e.describePageAt(buf, p, p.Source.LoanRef, skew)
	if shift := p.Shift(skew); shift != 0 {
		data = binary.AppendVarint(data, shift)
	}
	return StoredPage{ID: p.ID, File: p.Source.File, Offset: int64(p.Offset), Length: int64(p.Length), Messages: int(p.Count), Data: data}
}

// readPageRecord decodes the Data of a stored page. The caller checks c.Bad.
func (b *Batch) readPageRecord(c *pagefile.Fields, id uint64) (p *page, from pagefile.LoanRef) {
	p, from = b.readPage(c, id)
	p.Restored = from.Lender == ""
	if len(c.Rest) > 0 {
		shift := c.Int()
		if p.Skew -= shift; p.Index != nil {
			*p.Index = p.Index.Shifted(-shift)
		}
	}
	return p, from
}

// describePage appends what the journal and the next home need to know about p, apart from its ID and its location.
func (e *Engine) describePage(b []byte, p *page, from pagefile.LoanRef) []byte {
	return e.describePageAt(b, p, from, e.timeline.Skew())
}

// describePageAt is describePage for the given skew of the timeline.
func (e *Engine) describePageAt(b []byte, p *page, from pagefile.LoanRef, skew int64) []byte {
	b = append(b, p.Flags&^flagIf(p.Volatile, queue.PageShared)|flagIf(p.Index != nil, queue.PageIndexed))
	for _, n := range [...]uint64{uint64(p.Priority), p.First, p.Last - p.First, uint64(p.Skip), uint64(p.Count), uint64(p.Bytes), uint64(p.Weight)} {
		b = binary.AppendUvarint(b, n)
	}
	b = binary.AppendVarint(binary.AppendVarint(b, e.timeline.Wall(p.Oldest)), e.timeline.Wall(p.Expires))
	if p.Index != nil {
		x := p.Index.Shifted(p.Shift(skew))
		b = binary.AppendUvarint(binary.AppendVarint(binary.AppendVarint(b, x.Earliest), x.Latest), uint64(x.BloomSize))
	}
	b = pagefile.AppendField(b, from.Lender)
	if from.Lender != "" {
		b = binary.AppendUvarint(pagefile.AppendField(binary.AppendUvarint(b, from.LenderLoan), from.Origin), from.OriginLoan)
		b = binary.AppendUvarint(b, uint64(p.OriginFile))
	}
	return b
}

// readPage decodes what describePage has appended. The caller checks c.bad.
func (b *Batch) readPage(c *pagefile.Fields, id uint64) (p *page, from pagefile.LoanRef) {
	p = &page{ID: id, Flags: c.Byte(), Priority: c.Int32(), First: c.Uint()}
	p.Last = p.First + c.Uint()
	p.Skip, p.Count, p.Bytes, p.Weight = c.Int32(), c.Int32(), c.Int32(), uint32(c.Int32())
	c.Require(p.Count > 0 && p.Last >= p.First)
	if p.Weight == 0 { // the journals of earlier releases have no weight for a borrowed page
		p.Weight = uint32(p.Size())
	}
	oldest, expires := c.Int(), c.Int()
	p.Oldest = b.e.timeline.Past(oldest, b.now)
	if expires != 0 {
		p.Expires = max(p.Oldest+expires-oldest, 1)
	}
	p.Skew = oldest - p.Oldest // if its time is implausible, all its messages count as new
	p.RestoredSkew = p.Skew
	if p.Flags&queue.PageIndexed != 0 {
		// A clock that is set after a start has usually been wrong only since that start, so earlier history keeps its times.
		p.Flags, p.Fixed, p.Skew = p.Flags&^queue.PageIndexed, true, 0
		p.Index = &pagefile.Index{Earliest: c.Int(), Latest: c.Int(), BloomSize: uint32(c.Int32())}
		c.Require(bits.OnesCount32(p.Index.BloomSize) == 1 && p.Index.BloomSize <= pagefile.MaxBloomSize)
	}
	from.Lender = string(c.Field())
	if from.Lender != "" {
		from.LenderLoan, from.Origin, from.OriginLoan = c.Uint(), string(c.Field()), c.Uint()
		p.OriginFile = uint32(c.Uint())
	}
	return p, from
}

func flagIf(set bool, flag byte) byte {
	if set {
		return flag
	}
	return 0
}
