package authhttp

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"net/http"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// maxCachedBody is the largest response, in bytes, whose rules or attributes are cached.
const maxCachedBody = 4 << 10

// cache holds decisions for a limited time. It has two generations: when the young one reaches
// half of the size, it replaces the old one.
type cache struct {
	ttl  time.Duration
	half int
	salt [32]byte // makes the digest of a password useless elsewhere

	mu         sync.Mutex
	young, old map[requestID]cached // guarded by mu
}

// requestID is the digest of a whole request.
type requestID [sha256.Size]byte

type cached struct {
	decision engine.Decision
	expires  time.Time
}

func newCache(ttl time.Duration, size int) *cache {
	c := &cache{ttl: ttl, half: size / 2, young: map[requestID]cached{}}
	rand.Read(c.salt[:]) // never fails: crypto/rand ends the program instead
	return c
}

// id includes the kind of the request, because the same response means something else for each.
func (c *cache) id(kind requestKind, q *http.Request, body []byte) (id requestID) {
	h := sha256.New()
	add := func(b []byte) {
		var n [8]byte
		binary.LittleEndian.PutUint64(n[:], uint64(len(b)))
		h.Write(n[:])
		h.Write(b)
	}
	add(c.salt[:])
	add([]byte{byte(kind)})
	add([]byte(q.Method))
	add([]byte(q.URL.String()))
	add(body)
	_ = q.Header.WriteSubset(h, nil) // sorted; writing to a hash never fails
	h.Sum(id[:0])
	return id
}

func (c *cache) get(id requestID) (engine.Decision, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	entry, ok := c.young[id]
	if !ok {
		entry, ok = c.old[id]
	}
	return entry.decision, ok && time.Now().Before(entry.expires)
}

func (c *cache) put(id requestID, d engine.Decision) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.young) >= c.half {
		c.old, c.young = c.young, map[requestID]cached{}
	}
	c.young[id] = cached{d, time.Now().Add(c.ttl)}
}
