package engine

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
)

// This file finds damaged pages before a reader does. Nobody may read the pages of a stream or of an offline client for weeks.

// pageVerifier is a PageStore that can check its files.
type pageVerifier interface {
	VerifyPageFiles(pace func(bytes int) error, failed func(file uint64, err error)) error
}

// CheckPages verifies all page files, if the store can do that. It drops and reports damaged pages as their readers would. It calls
// pace with the size of each part that it has read, and returns the first error of pace.
func (k Backlog) CheckPages(ctx context.Context, pace func(bytes int) error) error {
	p := k.p
	store, ok := p.store.(pageVerifier)
	if !ok {
		return nil
	}
	return store.VerifyPageFiles(pace, func(file uint64, err error) {
		if errors.Is(err, ErrPageLost) { // the damage may be in a part of the file that is no longer used
			err = p.dropDamagedPages(ctx, file)
		}
		if err != nil && ctx.Err() == nil {
			p.fail("cannot check queued messages on disk", err)
			p.e.alarms.Raise(alarm.StorePages.New(fmt.Sprintf("a file with queued messages cannot be read: %v; check the disk", err)))
		}
	})
}

// dropDamagedPages reads the queued pages of a file, and drops those that are lost. It returns the first other error.
func (p *pager) dropDamagedPages(ctx context.Context, file uint64) (failure error) {
	for _, s := range p.tracked() {
		var pages []*queue.PageCopy
		s.view(func(v sessionView) {
			for x := range v.pages {
				if x.Source.File == file {
					pages = append(pages, p.pinPage(x))
				}
			}
		})
		for i, x := range pages {
			if err := p.read(ctx, pages[i:i+1])[0].err; errors.Is(err, ErrPageLost) {
				s.losePage(x.Of, err)
			} else if failure == nil {
				failure = err
			}
		}
		p.unpinPages(pages...)
	}
	return failure
}

// QueueName describes the owner of x for an operator, such as `client "pump1"` or `stream events`.
func (x *StoredSession) QueueName() string {
	for _, k := range [...]struct{ prefix, kind string }{{streamPrefix, HolderStream}, {outboxPrefix, HolderConnector}, {LinkPrefix, HolderNode}} {
		if name, ok := strings.CutPrefix(x.ClientID, k.prefix); ok {
			return k.kind + " " + name
		}
	}
	return fmt.Sprintf("client %q", x.ClientID)
}
