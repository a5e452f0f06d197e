package engine

import (
	"context"
	"math"

	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
)

// A share group's messages can wait behind any number of others in the pages of their holder. This file takes them out of those
// pages: a loader reads the pages, and writes the other entries to a new file. One change then replaces the pages and loads the
// group's deliveries into the head of the queue, where other members find them.

// A backlogSearch says which messages of a share group have to leave the queue of a holder. It is immutable.
type backlogSearch struct {
	group  *shareGroup
	holder *Session
	name   string // of the subscription

	// In a group that keeps an order, those are only the messages whose keys belong to other members.
	sort   uint32 // the number of that sort, or a size with queue.SizeSort; 0 for all messages
	owners *keyOwners

	// If permissions is set, those are only the messages that it does not hide, up to a packetSize of limit. sort is then its number.
	permissions *permission.Permissions
	limit       int
}

func searchAll(h *sub) backlogSearch { return backlogSearch{group: h.group, holder: h.s, name: h.name} }

// searchUpTo returns a search for the messages that a member with the given sizeLimit can take.
func searchUpTo(h *sub, limit int) backlogSearch {
	x := searchAll(h)
	if limit < math.MaxInt32 {
		x.sort = queue.SizeSort | uint32(limit)
	}
	return x
}

// within narrows the result of searchUpTo to the messages that a member with the permissions p may receive. p may be nil.
func (x backlogSearch) within(p *permission.Permissions) backlogSearch {
	if p.Listing() == nil {
		return x
	}
	if x.limit = math.MaxInt32; x.sort != 0 {
		x.limit = int(x.sort &^ queue.SizeSort)
	}
	x.permissions, x.sort = p, p.Number
	return x
}

func (x *backlogSearch) mayBeIn(p *page) bool { return p.MayHave(x.name, x.sort) }

// wants reports whether m, which is a message of the group, has to leave the holder.
func (x *backlogSearch) wants(m *Message) bool {
	if x.permissions != nil {
		return packetSize(m) <= x.limit && !x.permissions.Hides(m.Topic)
	}
	if x.sort&queue.SizeSort != 0 {
		return packetSize(m) <= int(x.sort&^queue.SizeSort)
	}
	return x.sort == 0 || x.newOwner(m) != nil
}

func (x *backlogSearch) wantsDelivery(p *slot) bool { return x.wants(&p.Msg.Message) }

// newOwner returns the available member that m belongs to in a sort, unless that is the holder.
func (x *backlogSearch) newOwner(m *Message) *sub {
	if u, rank := x.owners.of(m, nil); rank == rankAvailable && u.s != x.holder {
		return u
	}
	return nil
}

// siftedPages is the result of a step of a search. The writer has a span for each page.
type siftedPages struct {
	search *backlogSearch
	pages  []siftedPage
	writer *pageWriter
	file   *pagefile.Source // nil if no page had to be rewritten
}

type siftedPage struct{ wanted, others []pagefile.Entry }

// sift divides the entries of the given pages, up to the first page that could not be read. If a page has entries of both kinds, it
// writes those that stay. The caller closes the result, also after an error.
func (x *backlogSearch) sift(ctx context.Context, pages []*queue.PageCopy, contents []pageContent) (found *siftedPages, err error) {
	w := x.holder.e.pager.newWriter()
	w.size = 2 * maxPageSize // as in a rewrite
	found = &siftedPages{search: x, writer: w}
	var m Message
	for i, p := range pages {
		if contents[i].err != nil {
			break
		}
		w.skew = contents[i].skew
		var part siftedPage
		for _, entry := range contents[i].entries {
			wanted := entry.MayChangeMember() && string(entry.Share) == x.name
			if wanted {
				_ = pagefile.ReadBody(entry.Body, &m) // pager.read has checked it
				wanted = x.wants(&m)
			}
			if wanted {
				part.wanted = append(part.wanted, entry)
			} else {
				part.others = append(part.others, entry)
			}
		}
		sp := selectedSpan{s: x.holder, Priority: p.Priority, Before: p.Of, Pages: []queue.PageCopy{*p}}
		if len(part.wanted) > 0 {
			w.encode(&sp, []pageContent{{entries: part.others}})
		}
		w.spans, found.pages = append(w.spans, sp), append(found.pages, part)
	}
	found.file, err = w.writeFile(ctx)
	return found, err
}

func (f *siftedPages) close() {
	if f.file != nil {
		f.writer.releaseFile(f.file)
	}
	f.writer.recycle()
}
