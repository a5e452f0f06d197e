package authhttp

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"net/http"
	"strconv"
	"sync"
	"time"
)

// cache keeps answers for some time. It is two maps: when the young one is half of what may be
// kept it becomes the old one, whose answers go.
type cache struct {
	ttl  time.Duration
	half int
	salt [32]byte // what is kept of a password is of no use elsewhere

	mu         sync.Mutex
	young, old map[answerID]cached // guarded by mu
}

// answerID stands for all of a request.
type answerID [sha256.Size]byte

type cached struct {
	answer
	until time.Time
}

func newCache(ttl time.Duration, size int) *cache {
	c := &cache{ttl: ttl, half: size / 2, young: map[answerID]cached{}}
	rand.Read(c.salt[:]) // never fails: crypto/rand ends the program instead
	return c
}

// id is that of a request, whose answer may have more in it if it grants.
func (c *cache) id(q *http.Request, body []byte, grants bool) (id answerID) {
	h := sha256.New()
	add := func(b []byte) {
		var n [8]byte
		binary.LittleEndian.PutUint64(n[:], uint64(len(b)))
		h.Write(n[:])
		h.Write(b)
	}
	add(c.salt[:])
	add(strconv.AppendBool(nil, grants))
	add([]byte(q.Method))
	add([]byte(q.URL.String()))
	add(body)
	_ = q.Header.WriteSubset(h, nil) // sorted; a hash has no error
	h.Sum(id[:0])
	return id
}

func (c *cache) get(id answerID) (answer, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	a, ok := c.young[id]
	if !ok {
		a, ok = c.old[id]
	}
	return a.answer, ok && time.Now().Before(a.until)
}

// maxKept is the longest body that is kept, bytes: all that are may be as long.
const maxKept = 4 << 10

func (c *cache) put(id answerID, a answer) {
	if len(a.body) > maxKept {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.young) >= c.half {
		c.old, c.young = c.young, map[answerID]cached{}
	}
	c.young[id] = cached{a, time.Now().Add(c.ttl)}
}
