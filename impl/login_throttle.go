package impl

import (
	"container/list"
	"net/netip"
	"sync"
	"time"
)

// Limits on failed logins. A source may fail failBurst times in a burst, then once per failEvery. At most failSources
// sources are tracked, and the least recently seen is evicted first.
const (
	failBurst   = 60
	failEvery   = time.Second
	failSources = 10_000
)

// loginThrottle limits failed logins with one token bucket per source address.
type loginThrottle struct {
	burst   float64
	every   time.Duration
	sources int

	mu    sync.Mutex
	bySrc map[netip.Prefix]*list.Element // of *bucket
	order list.List                      // least recently used at the back
}

type bucket struct {
	src    netip.Prefix
	tokens float64
	at     time.Time
}

func newLoginThrottle(burst int, every time.Duration, sources int) *loginThrottle {
	return &loginThrottle{burst: float64(burst), every: every, sources: sources, bySrc: make(map[netip.Prefix]*list.Element)}
}

// source returns the address range that one attacker is assumed to control: an IPv4 address or an IPv6 /64.
func source(a netip.Addr) netip.Prefix {
	a = a.Unmap().WithZone("")
	bits := a.BitLen()
	if a.Is6() {
		bits = 64
	}
	p, _ := a.Prefix(bits) // bits is always valid for the address
	return p
}

// wait returns how long src must wait before its next login attempt, or 0 if it may try now.
func (f *loginThrottle) wait(src netip.Addr, now time.Time) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	el := f.bySrc[source(src)]
	if el == nil {
		return 0
	}
	b := el.Value.(*bucket)
	f.refill(b, now)
	if b.tokens >= 1 {
		return 0
	}
	return time.Duration((1 - b.tokens) * float64(f.every))
}

// failed takes a token from the bucket of src. The time spent checking the password earns no tokens, because on a busy
// node each guess would otherwise pay for the next.
func (f *loginThrottle) failed(src netip.Addr, now time.Time) {
	p := source(src)
	f.mu.Lock()
	defer f.mu.Unlock()
	el := f.bySrc[p]
	if el == nil {
		if f.order.Len() >= f.sources {
			oldest := f.order.Back()
			delete(f.bySrc, oldest.Value.(*bucket).src)
			f.order.Remove(oldest)
		}
		el = f.order.PushFront(&bucket{src: p, tokens: f.burst, at: now})
		f.bySrc[p] = el
	}
	f.order.MoveToFront(el)
	b := el.Value.(*bucket)
	b.tokens, b.at = max(b.tokens-1, 0), now
}

// forget resets the buckets of all sources.
func (f *loginThrottle) forget() {
	f.mu.Lock()
	defer f.mu.Unlock()
	clear(f.bySrc)
	f.order.Init()
}

// size returns the number of tracked sources.
func (f *loginThrottle) size() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.order.Len()
}

// refill adds the tokens earned since the last update. The caller holds mu.
func (f *loginThrottle) refill(b *bucket, now time.Time) {
	if d := now.Sub(b.at); d > 0 {
		b.tokens = min(f.burst, b.tokens+float64(d)/float64(f.every))
		b.at = now
	}
}
