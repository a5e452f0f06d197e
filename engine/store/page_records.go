package store

import (
	"cmp"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// ChangePages implements [engine.PageStore]. The records go into one group, which is loaded completely or not at all.
func (j *journal) ChangePages(c *engine.PageChange) engine.Position {
	const recordsSize = 64 // about what the records of a message and its delivery add to the message
	size := 0
	for i := range c.Load {
		size += recordsSize
		if !c.Load[i].IsStaged {
			size += messageSize(c.Load[i].Message)
		}
	}
	g := j.beginMessages(size, groupTarget)
	from, records := g.end(), len(c.Put)+len(c.Remove)+len(c.Load)+len(c.End)+len(c.Complete)
	for i := range c.Put {
		g.buf = appendPage(g.buf, c.Session, &c.Put[i])
	}
	for _, id := range c.Remove {
		g.buf = appendPair(g.buf, kindPageEnd, c.Session, id)
	}
	for i := range c.Load {
		x := &c.Load[i]
		if !x.IsStaged {
			before := len(g.buf)
			g.buf = appendMessage(g.buf, x.Delivery.Message, x.Message, false)
			g.bodies += len(g.buf) - before
			records++
		}
		g.buf = appendDelivery(g.buf, c.Session, &x.Delivery, false)
	}
	for _, seq := range c.End {
		g.buf = appendPair(g.buf, kindDeliveryEnd, c.Session, seq)
	}
	for _, message := range c.Complete {
		g.buf = appendPublicationEnd(g.buf, message, 0, 0, 0)
		j.endOpen(message)
	}
	if c.Record != nil {
		g.buf, records = appendSession(g.buf, c.Session, c.Record), records+1
	}
	if c.Subscription != nil {
		g.buf, records = appendSubscription(g.buf, c.Session, c.Subscription), records+1
	}
	if c.Publisher != 0 {
		g.buf, records = appendRelease(g.buf, c.Publisher, c.Release.ID, c.Release.At), records+1
	}
	if records == 0 { // the caller wants something to commit
		g.buf, records = appendPair(g.buf, kindBegun, 0, 0), 1
	}
	if !j.closed {
		g.records += records - 1 // endRecord counts the last one
	}
	if j.joined != nil {
		j.joined(from, g.end())
	}
	return j.endRecord()
}

func appendPage(b []byte, session uint64, p *engine.StoredPage) []byte {
	b = appendPair(b, kindPage, session, p.ID)
	for _, n := range [...]uint64{p.File, uint64(p.Offset), uint64(p.Length), uint64(p.Messages), uint64(len(p.Data))} {
		b = appendUint(b, n)
	}
	return append(b, p.Data...)
}

// page reads the fields of a page record after its key. Data aliases the input.
func (c *cursor) page() engine.StoredPage {
	return engine.StoredPage{File: c.uint(), Offset: int64(c.uint32()), Length: int64(c.uint32()), Messages: int(c.uint32() & (1<<31 - 1)), Data: c.text()}
}

// checkPages reads the loaded pages of the store in r.Dir. It adds those that are damaged to the report, and returns the
// others. A copy of a replicated journal may lack files that other copies have.
func (r *Report) checkPages(ids []uint64, pages []engine.StoredPage) (intact []engine.StoredPage, err error) {
	files := newPageFiles(systemFS{}, r.Dir)
	if err := files.adopt(ids); err != nil {
		return nil, err
	}
	r.PageFiles, r.PageBytes = len(ids), files.Bytes()
	r.Bytes += r.PageBytes
	slices.SortFunc(pages, func(a, b engine.StoredPage) int {
		return cmp.Or(cmp.Compare(a.File, b.File), cmp.Compare(a.Offset, b.Offset))
	})
	damaged, lost := uint64(0), 0 // the last file with damage, and its unreadable messages
	for _, p := range pages {
		if p.File != 0 {
			err = files.Read(p.File, []engine.FilePart{{Offset: p.Offset, Data: make([]byte, p.Length)}})
		}
		switch {
		case err == nil:
			intact = append(intact, p)
			r.Paged += p.Messages
		case IsUnreadable(err):
			if p.File != damaged {
				r.Damage, damaged, lost = append(r.Damage, Damage{pageFileName(p.File), p.Offset, ""}), p.File, 0
			}
			lost += p.Messages
			r.Damage[len(r.Damage)-1].Lost, err = count(lost, "queued message"), nil
		default:
			return nil, err
		}
	}
	return intact, nil
}
