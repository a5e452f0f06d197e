package engine

import (
	"hash/maphash"
	"math"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/internal/queue"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// topicEntry caches the match result of a valid topic name in a Batch.
type topicEntry struct {
	topic      string
	generation uint64      // the router's generation for exact and, if matched, for the lists below
	exact      *filterNode // the filter that equals topic, or nil
	matched    bool
	sys        bool   // the topic is under $SYS
	isPortable bool   // the topic is known to have no character that clients may reject; see Conn.acceptsTopic
	crossed    bool   // the entry is for messages from other nodes
	matchedBy  uint32 // hookSet.derivers of the Deriver that returned match; 0 if none has
	match      any
	deliveries []delivery
	links      []delivery // other nodes
	groups     []*shareGroup
	remote     int // about how many subscribers another node has, if they are many; see peerPace
}

// receivers returns the number of deliveries that a message causes on this node.
func (en *topicEntry) receivers() int { return len(en.deliveries) + len(en.groups) }

// empty clears the receivers.
func (en *topicEntry) empty() {
	clear(en.deliveries)
	clear(en.links)
	clear(en.groups)
	en.deliveries, en.links, en.groups = en.deliveries[:0], en.links[:0], en.groups[:0]
}

// forget drops all references into the router.
func (en *topicEntry) forget() {
	en.matched, en.exact, en.generation = false, nil, 0
	en.empty()
}

// far adds the node of m to the receivers, once. Messages that came from another node are not forwarded again.
func (en *topicEntry) far(m *member) {
	if en.crossed || slices.ContainsFunc(en.links, func(d delivery) bool { return d.s == m.s }) {
		return
	}
	en.links = append(en.links, m.delivery())
}

// longTopic is the length in bytes from which a topic is not cached.
const longTopic = 1 << 10

// topicSlots is the size of a topicCache, a power of two. The cache is two-way set-associative.
const topicSlots = 2048

// topicCache caches match results by topic. On a first miss it records only the topic's hash. The topic gets an entry
// if it recurs before another miss overwrites that hash. This keeps topics that rarely repeat from cycling thousands of
// entries through the CPU cache (BenchmarkManyTopics).
type topicCache struct {
	places   [topicSlots]topicPlace
	uncached topicEntry // the entry of the current topic if it is not cached
}

type topicPlace struct {
	en   *topicEntry
	tag  uint32 // part of the hash of en.topic
	seen uint32 // part of the hash of the last topic that missed here
}

// sweep drops the match results that are older than the given generation of the router.
func (t *topicCache) sweep(generation uint64) {
	if t == nil {
		return
	}
	t.uncached.forget()
	for i := range t.places {
		if en := t.places[i].en; en != nil && en.generation != generation {
			en.forget()
		}
	}
}

var topicSeed = maphash.MakeSeed()

// lookup returns the entry for a valid topic name. The entry is valid until the next lookup of another topic.
func (b *Batch) lookup(name []byte) *topicEntry {
	if en := b.recent; en != nil && en.topic == string(name) { // most rounds have one topic (BenchmarkForward)
		return en
	}
	if b.topics == nil {
		b.topics = new(topicCache)
	}
	en := b.topics.lookup(&b.e.router, name)
	if len(name) < longTopic {
		b.recent = en
	}
	if !en.matched {
		b.cacheMisses++
	}
	return en
}

// lookupString is lookup for a string.
func (b *Batch) lookupString(name string) *topicEntry {
	b.name = append(b.name[:0], name...)
	return b.lookup(b.name)
}

// manyCacheMisses is the number of cache misses in one read from which the next read is prefetched.
const manyCacheMisses = 4

// prefetchRoutes touches the filters that the next PUBLISH packets in p will need, before any of them is routed. The
// CPU then overlaps the cache misses instead of waiting for each in turn (BenchmarkManyTopics). A long read is
// prefetched part by part, which saves CPU in mqload wildcard:window=1000. It has no other effect.
func (b *Batch) prefetchRoutes(v packet.Version, p []byte) {
	b.ahead = b.ahead[:0]
	for n := 0; n < maxPrefetch && len(p) > 0; n++ {
		h, size, err := packet.ParseHeader(v, p)
		if err != nil || size+h.Remaining > len(p) {
			break
		}
		body := p[size : size+h.Remaining]
		p = p[size+h.Remaining:]
		if h.Type != packet.TypePublish || len(body) < 2 {
			continue
		}
		if end := 2 + int(body[0])<<8 + int(body[1]); end <= len(body) {
			if node := b.e.router.trie.Peek(topic.Hash(body[2:end])); node != nil {
				b.ahead = append(b.ahead, node)
			}
		}
	}
	for _, node := range b.ahead {
		b.sum += len(node.filter) + int(node.alone.Load())
	}
	for _, node := range b.ahead {
		b.sum += int(node.filter[0])
	}
}

// maxPrefetch is the number of messages that the prefetch functions touch. It is more than a CPU can load in parallel,
// and less than its cache holds.
const maxPrefetch = 64

// prefetchInflight touches the spare messages into which the QoS 1 and 2 packets in p will be copied. Each copy is
// written just before a lock is taken, which would otherwise stall on the cache miss. The gain shows in mqload
// p2p:qos=1,window=32, but not in BenchmarkPairs, whose data fits in the cache.
func (b *Batch) prefetchInflight(v packet.Version, p []byte) {
	h, size, err := packet.ParseHeader(v, p)
	if err != nil || h.Type != packet.TypePublish || h.Flags&6 == 0 || h.Remaining < 4 || len(p) < size+h.Remaining {
		return
	}
	content := h.Remaining - 4 - int(p[size])<<8 - int(p[size+1]) // without topic and packet identifier
	b.sum += b.spares.Prefetch(content, min(len(p)/(size+h.Remaining), maxPrefetch))
}

// prefetchAcked touches the messages of the first n deliveries in a window, which are about to be acknowledged.
func (b *Batch) prefetchAcked(w *queue.Window, n int) {
	for i := range min(n, maxPrefetch, w.Len()) {
		if m := w.At(i).Msg; m != nil {
			b.sum += int(m.Refs())
		}
	}
}

// lookupCrossed is lookup for messages from other nodes.
func (b *Batch) lookupCrossed(name []byte) *topicEntry {
	if en := b.lastCrossed; en != nil && en.topic == string(name) {
		return en
	}
	if b.crossing == nil {
		b.crossing = new(topicCache)
	}
	en := b.crossing.lookup(&b.e.router, name)
	en.crossed = true
	if len(name) < longTopic {
		b.lastCrossed = en
	}
	return en
}

func (t *topicCache) lookup(r *router, name []byte) *topicEntry {
	if len(name) >= longTopic {
		return &topicEntry{topic: string(name), sys: isSys(name)}
	}
	h := topic.Hash(name)
	tag := uint32(h >> 32)
	p, q := &t.places[h&(topicSlots-1)], &t.places[h&(topicSlots-1)^1]
	if p.en != nil && p.tag == tag && p.en.topic == string(name) {
		return p.en
	}
	if q.en != nil && q.tag == tag && q.en.topic == string(name) {
		return q.en
	}
	en := &t.uncached
	if p.seen == tag {
		// Evict the older entry, q, and reuse its memory. The entry in p moves to q.
		if en = q.en; en == nil {
			en = new(topicEntry)
		}
		q.en, q.tag, p.en, p.tag = p.en, p.tag, en, tag
	}
	p.seen = tag
	en.empty()
	*en = topicEntry{deliveries: en.deliveries, links: en.links, groups: en.groups, generation: r.generation.Load(), exact: r.trie.Exact(name, h)}
	if en.exact != nil {
		en.topic = en.exact.filter // share the filter's string
	} else {
		en.topic = string(name)
	}
	en.sys = isSys(en.topic)
	return en
}

// route brings the match result of en up to date.
func (b *Batch) route(en *topicEntry) {
	if r := &b.e.router; !en.matched || en.generation != r.generation.Load() {
		r.match(b, en, math.MaxInt)
	}
}
