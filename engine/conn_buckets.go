package engine

import (
	"cmp"
	"sync"

	"github.com/lacewing-mqtt/lacewing/engine/internal/tokenbucket"
)

// sharedBucket is a token bucket that several goroutines use.
type sharedBucket struct {
	mu     sync.Mutex // a leaf lock
	bucket tokenbucket.Bucket
	now    int64 // the latest instant so far, because each goroutine reads the clock only once per round
}

// spend takes one token, even if that leaves a debt.
func (k *sharedBucket) spend(now int64, limit RateLimit) {
	if !limit.Limited() {
		return
	}
	k.mu.Lock()
	k.now = max(k.now, now)
	k.bucket.Spend(k.now, limit, 1)
	k.mu.Unlock()
}

// delay returns the time until the bucket has a token.
func (k *sharedBucket) delay(now int64, limit RateLimit) int64 {
	if !limit.Limited() {
		return 0
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	return tokenDelay(k.bucket, limit, max(k.now, now))
}

// maxKeptBuckets is the size of each of the two generations of keptBuckets. Together they take about 3 MB.
const maxKeptBuckets = 1 << 15

// keptBuckets holds the publish limit's buckets of clients that have disconnected, so that a reconnect does not refill them. When
// the current generation is full, it replaces the previous one.
type keptBuckets struct {
	mu                sync.Mutex                    // a leaf lock
	current, previous map[uint64]tokenbucket.Bucket // by the hash of the client ID
	// The instants at which all buckets of each generation are full again.
	currentFull, previousFull int64
}

// put keeps a bucket that is full again at the given instant. It returns how many buckets it has discarded too early.
func (t *keptBuckets) put(key uint64, bucket tokenbucket.Bucket, now, fullAt int64) (discarded int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.current == nil || len(t.current) >= maxKeptBuckets || t.previousFull <= now && t.currentFull <= now {
		if t.previousFull > now {
			discarded = len(t.previous)
		}
		t.previous, t.previousFull = t.current, t.currentFull
		t.current, t.currentFull = map[uint64]tokenbucket.Bucket{}, 0
	}
	t.current[key], t.currentFull = bucket, max(t.currentFull, fullAt)
	return discarded
}

// take removes and returns a bucket. A missing one is full.
func (t *keptBuckets) take(key uint64) tokenbucket.Bucket {
	t.mu.Lock()
	defer t.mu.Unlock()
	bucket, ok := t.current[key]
	if !ok {
		bucket = t.previous[key]
	}
	delete(t.current, key)
	delete(t.previous, key)
	return bucket
}

// resumeBucket gives a new connection the publish limit's bucket of its client ID. The previous connection has ended.
func (c *Conn) resumeBucket() {
	if l := c.limits; l != nil && l.publish.Limited() {
		l.publishTokens.replace(c.l.e.buckets.take(l.key))
	}
}

func (k *sharedBucket) replace(bucket tokenbucket.Bucket) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.bucket = bucket
}

// copy returns the bucket, and the later of now and the latest instant that it has seen.
func (k *sharedBucket) copy(now int64) (tokenbucket.Bucket, int64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.bucket, max(k.now, now)
}

// keepBucket keeps the publish limit's bucket of a connection that is ending, unless the bucket is full.
func (c *Conn) keepBucket(b *Batch) {
	c.mu.Lock()
	l := c.limits
	c.mu.Unlock()
	if l == nil || !l.publish.Limited() {
		return
	}
	bucket, now := l.publishTokens.copy(b.now)
	probe := bucket
	refill := probe.Spend(now, l.publish, cmp.Or(l.publish.Burst, l.publish.Rate))
	if refill == 0 {
		return
	}
	if n := b.e.buckets.put(l.key, bucket, now, now+refill); n > 0 {
		b.e.log.Warn("publish limits of offline clients were reset: too many clients disconnected recently", "clients", n)
	}
}
