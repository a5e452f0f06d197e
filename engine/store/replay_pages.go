package store

import (
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// pageTable holds the pages during a replay. With many queues, most of the journal is records that add and remove small pages.
// The records of one session are adjacent, so a short list for each session is several times as fast as one large map.
type pageTable struct {
	pages []engine.StoredPage // in no order; an unused element has the position 0
	free  []int               // indexes of the unused elements

	listed   map[uint64]*pageList // by session
	unlisted map[pageKey]int      // the pages for which their list had no room
	latest   *pageList            // the last lookup
}

// maxListedPages bounds a pageList, which is searched linearly.
const maxListedPages = 32

// pageList has some or all pages of a session.
type pageList struct {
	session uint64
	pages   []listedPage
}

// listedPage is the ID of a page and its index in pageTable.pages.
type listedPage struct {
	id    uint64
	index int
}

// pageKey identifies a page.
type pageKey struct{ session, id uint64 }

func newPageTable() pageTable {
	return pageTable{listed: map[uint64]*pageList{}, unlisted: map[pageKey]int{}}
}

// list returns the list of a session, which it creates if necessary.
func (t *pageTable) list(session uint64) *pageList {
	if t.latest != nil && t.latest.session == session {
		return t.latest
	}
	if t.latest != nil && len(t.latest.pages) == 0 {
		delete(t.listed, t.latest.session)
	}
	if t.latest = t.listed[session]; t.latest == nil {
		t.latest = &pageList{session: session}
		t.listed[session] = t.latest
	}
	return t.latest
}

// find returns the place of a page in l, or -1.
func (l *pageList) find(id uint64) int {
	return slices.IndexFunc(l.pages, func(p listedPage) bool { return p.id == id })
}

// put adds or replaces a page, whose position is not 0. It copies the page's data.
func (t *pageTable) put(p engine.StoredPage) {
	key, l := pageKey{p.Session, p.ID}, t.list(p.Session)
	index, known := t.unlisted[key]
	if i := l.find(p.ID); i >= 0 {
		index = l.pages[i].index
	} else if !known {
		if index = t.allocate(); len(l.pages) < maxListedPages {
			l.pages = append(l.pages, listedPage{p.ID, index})
		} else {
			t.unlisted[key] = index
		}
	}
	p.Data = append(t.pages[index].Data[:0], p.Data...)
	t.pages[index] = p
}

// allocate returns the index of an unused element.
func (t *pageTable) allocate() (index int) {
	if n := len(t.free); n > 0 {
		index, t.free = t.free[n-1], t.free[:n-1]
		return index
	}
	t.pages = append(t.pages, engine.StoredPage{})
	return len(t.pages) - 1
}

// remove removes a page, if it exists.
func (t *pageTable) remove(session, id uint64) {
	key, l := pageKey{session, id}, t.list(session)
	index, known := t.unlisted[key]
	if i := l.find(id); i >= 0 {
		index = l.pages[i].index
		l.pages = slices.Delete(l.pages, i, i+1)
	} else if known {
		delete(t.unlisted, key)
	} else {
		return
	}
	t.pages[index].Position, t.free = 0, append(t.free, index)
}

// take returns all pages. The table must not be used afterwards.
func (t *pageTable) take() []engine.StoredPage {
	return slices.DeleteFunc(t.pages, func(p engine.StoredPage) bool { return p.Position == 0 })
}
