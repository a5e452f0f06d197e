package impl

import (
	"net/netip"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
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
	burst float64
	every time.Duration

	mu      sync.Mutex
	buckets *simplelru.LRU[netip.Prefix, *bucket] // guarded by mu
}

// bucket is not a rate.Limiter, which cannot take a token without also crediting the time since its last use; see failed.
type bucket struct {
	tokens float64
	at     time.Time
}

func newLoginThrottle(burst int, every time.Duration, sources int) *loginThrottle {
	buckets, _ := simplelru.NewLRU[netip.Prefix, *bucket](sources, nil) // it fails only for a size below 1
	return &loginThrottle{burst: float64(burst), every: every, buckets: buckets}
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
	b, ok := f.buckets.Peek(source(src))
	if !ok {
		return 0
	}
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
	b, ok := f.buckets.Get(p)
	if !ok {
		b = &bucket{tokens: f.burst}
		f.buckets.Add(p, b)
	}
	b.tokens, b.at = max(b.tokens-1, 0), now
}

// forget resets the buckets of all sources.
func (f *loginThrottle) forget() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.buckets.Purge()
}

// size returns the number of tracked sources.
func (f *loginThrottle) size() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.buckets.Len()
}

// refill adds the tokens earned since the last update. The caller holds mu.
func (f *loginThrottle) refill(b *bucket, now time.Time) {
	if d := now.Sub(b.at); d > 0 {
		b.tokens = min(f.burst, b.tokens+float64(d)/float64(f.every))
		b.at = now
	}
}
