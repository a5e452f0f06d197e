package engine

import (
	"context"
	"encoding/binary"
	"errors"
	"math/bits"
	"math/rand/v2"
	"sync"

	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
)

// Above a memory budget, runs of queued deliveries move into page files, and they return before their consumer reaches
// them. design/PAGING.md explains the design; read it before you change these files.
//
// This file has the record of a page, and the pins that keep it readable. Package queue places pages in a queue, and package
// pagefile encodes their content. pager.go owns the background work, which page_out.go, page_read.go, page_in.go, page_tidy.go and
// page_loan.go carry out.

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

// PageStore is a [Store] that also keeps page files, into which the engine moves queued messages that do not fit into
// memory. design/PAGING.md describes how the engine uses them.
//
// The methods that take a context wait for the disk. The engine calls them only on its background goroutines and on
// those of API callers, and holds no lock meanwhile.
type PageStore interface {
	Store
	// ChangePages stages c as one step, so a crash preserves all of it or nothing. It does not retain c.
	ChangePages(c *PageChange) Position
	// WritePageFile stores data as a new file, and returns its number, which is not 0. The file is as durable as a
	// committed change by then. A start deletes the files that no stored page refers to. It does not retain data.
	WritePageFile(ctx context.Context, data []byte) (file uint64, err error)
	// ReadPageFile fills the given parts of a file. If the data has been destroyed, the error wraps ErrPageLost.
	ReadPageFile(ctx context.Context, file uint64, parts []FilePart) error
	// RemovePageFiles deletes files. The removal of all their pages is committed.
	RemovePageFiles(ctx context.Context, files []uint64) error
	// PageSpace returns the bytes that the store can hold in all, or 0 if it has no limit, and the size that a page file
	// should not exceed.
	PageSpace() (capacity, fileSize int64)
}

// PageClient is a [StoreClient] that uses page files. The engine is one.
type PageClient interface {
	StoreClient
	// LivePages returns the bytes of page files that are in use. Live does not include them.
	LivePages() int64
}

// ErrPageLost means that a part of a page file is damaged or missing, and that no copy can replace it.
var ErrPageLost = pagefile.ErrLost

// FilePart is a range of a page file, and the buffer for its content.
type FilePart struct {
	Offset int64
	Data   []byte
}

// StoredPage is the record of a page: a run of queued deliveries with their messages. It is identified by Session and
// ID, and outlives the removal of its session.
type StoredPage struct {
	Session, ID    uint64
	File           uint64 // 0 if the page is not in a file of this store
	Offset, Length int64
	Messages       int    // how many it holds
	Data           []byte // the engine's description of the page

	Position Position // of its newest record; set by Load
	FileSize int64    // set by Load
}

// PageChange is a set of changes to one session's pages and deliveries.
type PageChange struct {
	Session uint64
	Put     []StoredPage // their Session is ignored
	Remove  []uint64     // IDs of pages
	Load    []LoadedDelivery
	End     []uint64 // sequence numbers of deliveries to remove

	// These record the progress of a stream's consumer together with its results.
	Record       *StoredSession      // as in Store.PutSession, or nil
	Subscription *StoredSubscription // as in Store.PutSubscription, or nil
	Complete     []uint64            // open messages, as in Store.EndPublication

	// If Publisher is not 0, the change also has the effect of Store.PutRelease for that session.
	Publisher uint64
	Release   StoredRelease
}

// LoadedDelivery is a delivery that returns from a page.
type LoadedDelivery struct {
	Delivery StoredDelivery
	Message  *Message
	IsStaged bool // the store has the message under the number in Delivery, and need not stage it again
}

// PageHomes is a [Homes] through which engines can read each other's pages and streams. A session with pages can move only to an
// engine that has one.
type PageHomes interface {
	Homes
	// CallPages calls [Backlog.Serve] on the node with the given ID.
	CallPages(ctx context.Context, node string, request []byte) (response []byte, err error)
}

// A copied page has to stay readable after it has left its queue.

// pin keeps all pages readable until unpin is called, also those that leave their queues. No space is freed meanwhile, so it
// is only for short reads.
func (p *pager) pin() (unpin func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pins++
	return sync.OnceFunc(func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.pins--
		if len(p.unused) > 0 {
			p.tidying.start()
		}
	})
}

// pinPage returns a copy of a queued page, whose file stays until unpinPages is called. Unlike pin, it holds up nothing else. The
// page's session is locked.
func (p *pager) pinPage(x *page) *queue.PageCopy {
	if x.Source.File != 0 {
		p.mu.Lock()
		x.Source.Pages++
		p.mu.Unlock()
	}
	return new(queue.CopyPage(x))
}

func (p *pager) unpinPages(pages ...*queue.PageCopy) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, x := range pages {
		if x.Source.File != 0 {
			x.Source.Pages--
			p.checkFile(x.Source)
		}
	}
}

// A backupPin keeps the files and the loans that have a snapshot's pages. A backup lasts as long as its reader takes, so the pin
// is revoked before it fills the store. It is guarded by pager.mu.
type backupPin struct {
	files   map[*pagefile.Source]bool
	loans   map[pagefile.LoanRef]bool
	revoked bool
}

var errPinRevoked = errors.New("the store was about to fill up, so it has deleted page files that the backup still needed; " +
	"repeat the backup, or give the store more space")

// pinForBackup takes over the pages of the given queues from pin, which the caller holds.
func (p *pager) pinForBackup(queues ...*queueCopy) *backupPin {
	x := &backupPin{files: map[*pagefile.Source]bool{}, loans: map[pagefile.LoanRef]bool{}}
	for _, q := range queues {
		for i := range q.pages {
			if src := q.pages[i].Source; src.File != 0 {
				x.files[src] = true
			} else {
				x.loans[src.LoanRef] = true
			}
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.backups[x] = struct{}{}
	for src := range x.files {
		if src.Backups++; src.Backups == 1 {
			p.backupGarbage.Add(src.Size - src.Live)
		}
	}
	return x
}

// pinnedLoans returns the numbers of the loans from lender that backups need. p.mu is held.
func (p *pager) pinnedLoans(lender string) map[uint64]bool {
	pinned := map[uint64]bool{}
	for x := range p.backups {
		for ref := range x.loans {
			if ref.Lender == lender {
				pinned[ref.LenderLoan] = true
			}
		}
	}
	return pinned
}

// countBackups returns the number of backups that need this engine to read their pages.
func (p *pager) countBackups() (count int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for x := range p.backups {
		if len(x.files)+len(x.loans) > 0 {
			count++
		}
	}
	return count
}

// unpinForBackup ends x, which may be nil.
func (p *pager) unpinForBackup(x *backupPin) {
	if x == nil {
		return
	}
	p.mu.Lock()
	p.releaseFiles(x)
	delete(p.backups, x)
	p.mu.Unlock()
	p.e.space.check()
}

// revokeBackupPins frees the files of all backups. A backup fails only if it still needs a file that is then deleted.
func (p *pager) revokeBackupPins() {
	isFirst := false
	p.mu.Lock()
	for x := range p.backups {
		p.releaseFiles(x)
		isFirst, x.revoked = isFirst || !x.revoked, true
	}
	p.mu.Unlock()
	if isFirst {
		p.e.log.Warn("running backup may fail: the store is about to fill up, and no longer keeps page files for it")
	}
}

// releaseFiles lets the files of x be compacted and deleted. p.mu is held.
func (p *pager) releaseFiles(x *backupPin) {
	for src := range x.files {
		if src.Backups--; src.Backups == 0 {
			p.backupGarbage.Add(src.Live - src.Size)
		}
	}
	if len(x.files) > 0 {
		p.tidying.start()
	}
	x.files = nil
}

// explainLoss returns the reason why the backup with the pin x has not found a page in src. err is the error of the read.
func (p *pager) explainLoss(x *backupPin, src *pagefile.Source, err error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if x.revoked && src.File != 0 && src.Pages == 0 {
		return errPinRevoked
	}
	return err
}
