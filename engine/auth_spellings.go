package engine

import (
	"slices"
	"sync"

	"github.com/lacewing-mqtt/lacewing/internal/fold"
)

// spellingIndex finds the connections that a ban on another spelling of their client ID applies to. It omits those whose ID is its own
// comparison key, because the session table finds them. mu is a leaf lock.
type spellingIndex struct {
	mu    sync.Mutex
	byKey map[string][]*Conn // guarded by mu
}

// spellingKey returns the key of a connection that has a session, and whether the index has such a connection.
func (c *Conn) spellingKey() (key string, isIndexed bool) {
	if !c.login().foldClientID {
		return "", false
	}
	key = fold.Name(c.session.clientID)
	return key, key != c.session.clientID
}

func (x *spellingIndex) add(c *Conn) {
	key, isIndexed := c.spellingKey()
	if !isIndexed {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.byKey == nil {
		x.byKey = map[string][]*Conn{}
	}
	x.byKey[key] = append(x.byKey[key], c)
}

func (x *spellingIndex) remove(c *Conn) {
	key, isIndexed := c.spellingKey()
	if !isIndexed {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if rest := slices.DeleteFunc(x.byKey[key], func(other *Conn) bool { return other == c }); len(rest) > 0 {
		x.byKey[key] = rest
	} else {
		delete(x.byKey, key)
	}
}

func (x *spellingIndex) find(key string) []*Conn {
	x.mu.Lock()
	defer x.mu.Unlock()
	return slices.Clone(x.byKey[key])
}
