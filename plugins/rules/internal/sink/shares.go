package sink

import (
	"strings"
	"sync"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// tenantShares estimates how much of a queue each tenant has. Rows leave in the order of their numbers, so the length of the queue
// tells which ones are left, and no consumer has to report them. Rows from before a restart count for no tenant.
type tenantShares struct {
	mu     sync.Mutex       // guards the fields below
	spans  []shareSpan      // oldest first
	totals map[string]share // the sums of spans
}

type share struct{ rows, bytes int }

// shareSpan has the shares of consecutive rows, which count until the last of them has left.
type shareSpan struct {
	last   uint64
	shares map[string]share
}

// spansPerQueue sets the size of a new span, and so the error of the estimate.
const spansPerQueue = 64

// add counts the row with the given number, after which the queue has queued rows.
func (t *tenantShares) add(tenant string, number uint64, bytes, queued int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.trim(number, queued)
	if t.totals == nil {
		t.totals = map[string]share{}
	}
	if n := len(t.spans); n == 0 || number > t.spans[n-1].last {
		t.spans = append(t.spans, shareSpan{number + uint64(queued/spansPerQueue), map[string]share{}})
	}
	tenant = strings.Clone(tenant)
	addShare(t.spans[len(t.spans)-1].shares, tenant, 1, bytes)
	addShare(t.totals, tenant, 1, bytes)
}

// of returns the share of a tenant. newest is the number of the latest row.
func (t *tenantShares) of(tenant string, newest uint64, queued int) engine.OutboxInfo {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.trim(newest, queued)
	return engine.OutboxInfo{Len: t.totals[tenant].rows, Bytes: int64(t.totals[tenant].bytes)}
}

// trim forgets the rows that have left the queue. mu is held.
func (t *tenantShares) trim(newest uint64, queued int) {
	for len(t.spans) > 0 && t.spans[0].last+uint64(queued) <= newest {
		for tenant, s := range t.spans[0].shares {
			addShare(t.totals, tenant, -s.rows, -s.bytes)
		}
		t.spans[0] = shareSpan{}
		t.spans = t.spans[1:]
	}
}

func addShare(shares map[string]share, tenant string, rows, bytes int) {
	if s := shares[tenant]; s.rows+rows == 0 {
		delete(shares, tenant)
	} else {
		shares[tenant] = share{s.rows + rows, s.bytes + bytes}
	}
}
