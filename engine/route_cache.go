package engine

import (
	"hash/maphash"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// topicEntry is what a Batch remembers of a topic: that its name is valid, and who gets it.
type topicEntry struct {
	topic      string
	generation uint64      // of the router when exact was found, and deliveries and groups if matched
	exact      *filterNode // that equals topic; nil without one
	matched    bool
	sys        bool // below $SYS
	crossed    bool // of messages of other nodes
	deliveries []delivery
	links      []delivery // other nodes
	groups     []*shareGroup
}

// empty forgets who gets the topic.
func (en *topicEntry) empty() {
	clear(en.deliveries)
	clear(en.links)
	clear(en.groups)
	en.deliveries, en.links, en.groups = en.deliveries[:0], en.links[:0], en.groups[:0]
}

// forget lets go of everything that the router has found.
func (en *topicEntry) forget() {
	en.matched, en.exact, en.generation = false, nil, 0
	en.empty()
}

// far adds m to the nodes that get the topic, once each, unless its messages come from a node themselves.
func (en *topicEntry) far(m *member) {
	if en.crossed || slices.ContainsFunc(en.links, func(d delivery) bool { return d.s == m.s }) {
		return
	}
	en.links = append(en.links, m.delivery())
}

// longTopic is the length in bytes from which on a topic is not remembered.
const longTopic = 1 << 10

// topicSlots is the size of a cache of topics, a power of two. A topic has two places.
const topicSlots = 2048

// topicCache is the cache of match results by topic. A topic that comes for the first time is only noted; it gets an
// entry if it comes again before the next such topic has taken its place. So topics that hardly ever come twice do not
// send thousands of entries through the processor's cache (BenchmarkManyTopics).
type topicCache struct {
	places  [topicSlots]topicPlace
	passing topicEntry // of the topic in hand, if it has no place
}

type topicPlace struct {
	en   *topicEntry
	tag  uint32 // part of the hash of en
	seen uint32 // part of the hash of the topic that was noted here last
}

// sweep forgets match results that are not of that generation of the router.
func (t *topicCache) sweep(generation uint64) {
	if t == nil {
		return
	}
	t.passing.forget()
	for i := range t.places {
		if en := t.places[i].en; en != nil && en.generation != generation {
			en.forget()
		}
	}
}

var topicSeed = maphash.MakeSeed()

// lookup gives the entry of a topic name, which is valid. It is good until the next lookup of another topic.
func (b *Batch) lookup(name []byte) *topicEntry {
	if en := b.recent; en != nil && en.topic == string(name) { // BenchmarkForward: a round has mostly one topic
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

// manyCacheMisses is how many topics of a read the cache has not known when the next read is worth a look ahead.
const manyCacheMisses = 4

// prefetchRoutes looks at the filters that the first publications in p will want, of all of them before the first is routed:
// then the processor waits for memory once and not for each of them (BenchmarkManyTopics). Doing so for all of a long
// read, part by part, takes 0.8 of the CPU of doing it for its first part alone (mqload wildcard:window=1000). It
// changes nothing.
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

// maxPrefetch is how many messages foresee, foreseeKept and foreseeAcked look at: more than a processor can wait for
// at a time, and less than its cache holds.
const maxPrefetch = 64

// prefetchInflight is foresee for the copies that sessions will keep of the publications in p: it looks at the spares that
// they go into. Each is written just before a lock is taken, which waits for that memory; looked at together it comes
// at once. Over sockets a message takes 0.87 of the CPU so (mqload p2p:qos=1,window=32; in BenchmarkPairs all of it is
// in the cache).
func (b *Batch) prefetchInflight(v packet.Version, p []byte) {
	h, size, err := packet.ParseHeader(v, p)
	if err != nil || h.Type != packet.TypePublish || h.Flags&6 == 0 || h.Remaining < 4 || len(p) < size+h.Remaining {
		return
	}
	class := messageClass(h.Remaining - 4 - int(p[size])<<8 - int(p[size+1])) // what is not topic or packet identifier
	if class >= spareTypes {
		return
	}
	list := b.spares[class]
	n := min(len(p)/(size+h.Remaining), maxPrefetch, len(list))
	if n < 2 {
		return
	}
	for _, m := range list[len(list)-n:] { // a field in each line of the cache
		b.sum += int(m.refs.Load()) + len(m.Topic) + len(m.From) + int(m.staged) + int(m.buf[:1][0])
	}
}

// prefetchAcked is foresee for the messages of the first n deliveries in a window, which are about to be acknowledged.
func (b *Batch) prefetchAcked(w *window, n int) {
	for i := range min(n, maxPrefetch, w.n) {
		if m := w.at(i).m; m != nil {
			b.sum += int(m.refs.Load())
		}
	}
}

// lookupCrossed is lookup for messages of other nodes.
func (b *Batch) lookupCrossed(name []byte) *topicEntry {
	if b.crossing == nil {
		b.crossing = new(topicCache)
	}
	en := b.crossing.lookup(&b.e.router, name)
	en.crossed = true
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
	en := &t.passing
	if p.seen == tag {
		// The older of the two goes: what is in p moves on, its neighbour is used again.
		if en = q.en; en == nil {
			en = new(topicEntry)
		}
		q.en, q.tag, p.en, p.tag = p.en, p.tag, en, tag
	}
	p.seen = tag
	en.empty()
	*en = topicEntry{deliveries: en.deliveries, links: en.links, groups: en.groups, generation: r.generation.Load(), exact: r.trie.Exact(name, h)}
	if en.exact != nil {
		en.topic = en.exact.filter // so there is no need for another copy
	} else {
		en.topic = string(name)
	}
	en.sys = isSys(en.topic)
	return en
}

// route makes the match result of en current.
func (b *Batch) route(en *topicEntry) {
	if r := &b.e.router; !en.matched || en.generation != r.generation.Load() {
		r.match(b, en)
		en.matched = true
	}
}
