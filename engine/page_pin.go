package engine

import (
	"errors"
	"sync"

	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
)

// This file keeps copied pages readable after they have left their queues.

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
