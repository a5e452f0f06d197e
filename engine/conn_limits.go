package engine

import (
	"cmp"
	"hash/maphash"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/tokenbucket"
)

// connLimits are the rate limits of one connection. Only the goroutine that parses its input charges the buckets.
//
// Bytes are charged after they were read, and the connection is paused until the debt is paid. Messages are checked
// one by one, because a single read may contain any number of them.
type connLimits struct {
	bytes, messages, publish, ofTenant RateLimit
	byteTokens, messageTokens          tokenbucket.Bucket
	publishTokens                      sharedBucket // passes to the client's next connection; see keptBuckets
	key                                uint64       // of publishTokens in keptBuckets
	tenant                             *tenant      // nil if the client has none
	bytesPaid                          int64        // instant at which the byte debt is paid off
}

// newLimits returns the limits of a connection, or nil if there are none.
func (c *Conn) newLimits() *connLimits {
	o, z, ofTenant := c.l.options(), c.zone.load(), c.tenantLimit()
	if !o.ByteLimit.Limited() && !o.MessageLimit.Limited() && !z.PublishLimit.Limited() && !ofTenant.Limited() {
		return nil
	}
	l := &connLimits{bytes: o.ByteLimit, messages: o.MessageLimit, publish: z.PublishLimit, ofTenant: ofTenant}
	l.key = maphash.String(topicSeed, c.clientID())
	l.tenant = c.tenant
	return l
}

// tenantLimit returns the publish limit of the client's tenant, if any.
func (c *Conn) tenantLimit() RateLimit {
	if c.tenant == nil {
		return RateLimit{}
	}
	return c.tenant.definition.Load().PublishLimit
}

// updateLimits applies changed limits to an admitted connection. The caller parses its input.
func (c *Conn) updateLimits() {
	version := c.l.e.limitsVersion.Load()
	if version == c.limitsSeen.Load() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.ready {
		return
	}
	c.limitsSeen.Store(version)
	if c.limits == nil || c.limits.outdated(c) {
		c.limits = c.newLimits()
	}
}

// outdated reports whether l differs from the limits that apply to c now.
func (l *connLimits) outdated(c *Conn) bool {
	o := c.l.options()
	return l.bytes != o.ByteLimit || l.messages != o.MessageLimit || l.publish != c.zone.load().PublishLimit || l.ofTenant != c.tenantLimit()
}

func (l *connLimits) chargeBytes(now int64, n int) {
	l.bytesPaid = now + l.byteTokens.Spend(now, l.bytes, float64(n))
}

// chunkSize returns how much of a backlog is handled before the next check of the byte limit. That is about a second's worth, because the
// last debt of a connection is never paid. A takeover soon drops the backlog, so it allows as much as the first read of a new connection.
func (c *Conn) chunkSize() int {
	if c.limits == nil || !c.limits.bytes.Limited() || c.isReplaced() {
		return maxChunk
	}
	return int(min(max(c.limits.bytes.Rate, minBacklog), maxChunk))
}

func (l *connLimits) chargeMessage(now int64) {
	l.messageTokens.Spend(now, l.messages, 1)
	l.publishTokens.spend(now, l.publish)
	if l.ofTenant.Limited() {
		l.tenant.publishTokens.spend(now, l.tenant.publishLimit())
	}
}

// tenantDelay returns how long the next message has to wait because of the tenant's limit.
func (l *connLimits) tenantDelay(now int64) int64 {
	if !l.ofTenant.Limited() {
		return 0
	}
	return l.tenant.publishTokens.delay(now, l.tenant.publishLimit())
}

// messageDelay returns how long the next message has to wait.
func (l *connLimits) messageDelay(now int64) int64 {
	return max(tokenDelay(l.messageTokens, l.messages, now), l.publishTokens.delay(now, l.publish), l.tenantDelay(now))
}

// tokenDelay returns the time until the bucket has a token, without spending one: bucket is a copy. A bucket whose
// burst is below one only has to be full.
func tokenDelay(bucket tokenbucket.Bucket, limit RateLimit, now int64) int64 {
	return bucket.Spend(now, limit, min(1, cmp.Or(limit.Burst, limit.Rate)))
}

const (
	// burstyRead is the size of the messages in one read from which their publisher counts as fast.
	burstyRead = 16 << 10
	// maxLinkBacklog keeps a link busy for longer than such a publisher is paused.
	maxLinkBacklog = 32 << 20
)

// yieldToBacklog pauses a fast publisher, because the store's cleaner or a link has fallen behind. Either would
// otherwise fill up, and reject the slow publishers too.
func (c *Conn) yieldToBacklog(b *Batch) Next {
	return c.pauseUntil(b, forCongestion, b.now+int64(time.Second))
}

// mustYield reports whether the store's cleaner or a connected link is still behind. Links do not wait for each other.
func (c *Conn) mustYield() bool {
	e := c.l.e
	return !c.isReplaced() && (e.space.congested.Load() || c.link == nil && e.links.isCongested())
}

// throttle pauses a connection whose next packet is a PUBLISH above its rate. rest is the input that follows c.tail.
func (c *Conn) throttle(b *Batch, rest []byte) Next {
	l := c.limits
	c.tail = append(c.tail, rest...)
	if l.tenantDelay(b.now) > 0 {
		c.tenant.reach(b, quotaPublish)
	}
	return c.pauseUntil(b, forMessageRate, max(l.bytesPaid, b.now+l.messageDelay(b.now)))
}

// sharedBucket is a token bucket that several goroutines use. mu is a leaf lock that guards the bucket, whose time never runs
// backward.
type sharedBucket struct {
	mu     sync.Mutex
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
//
// mu is a leaf lock that guards both generations. Neither has more than maxKeptBuckets, and a bucket that is missing counts as full.
type keptBuckets struct {
	mu                sync.Mutex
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
