package engine

import (
	"bytes"
	"strings"
)

// recentTopics has the last distinct topics that a client has published to, oldest first, each followed by U+0000. A dry run of new rules
// checks them.
type recentTopics []byte

// maxRecentBytes is the size of recentTopics, unless its only topic is longer.
const maxRecentBytes = 256

// add records a topic, and forgets the oldest ones if there is no room.
func (r *recentTopics) add(name string) {
	all := *r
	for rest := all; len(rest) > 0; {
		end := bytes.IndexByte(rest, 0)
		if string(rest[:end]) == name {
			return
		}
		rest = rest[end+1:]
	}
	if excess := len(all) + len(name) + 1 - maxRecentBytes; excess >= len(all) {
		all = all[:0]
	} else if excess > 0 {
		kept := excess + bytes.IndexByte(all[excess-1:], 0)
		all = all[:copy(all, all[kept:])]
	}
	if size := len(all) + len(name) + 1; size > cap(all) { // append could double it beyond the limit
		all = append(make([]byte, 0, max(size, min(2*cap(all), maxRecentBytes))), all...)
	}
	*r = append(append(all, name...), 0)
}

// list returns the topics.
func (r recentTopics) list() []string {
	return strings.FieldsFunc(string(r), func(c rune) bool { return c == 0 })
}
