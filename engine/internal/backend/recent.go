package backend

import (
	"bytes"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
)

// recentTopics has the last distinct topics that a client has published to, oldest first. A dry run of new rules checks them. An
// entry is the options of the message plus one, its topic, and U+0000.
type recentTopics []byte

// maxRecentBytes is the size of recentTopics, unless its only topic is longer.
const maxRecentBytes = 256

// add records a topic, and forgets the oldest ones if there is no room.
func (r *recentTopics) add(name string, options permission.Options) {
	all, first, size := *r, byte(options)+1, len(name)+2
	for rest := all; len(rest) > 0; {
		end := bytes.IndexByte(rest, 0)
		if rest[0] == first && string(rest[1:end]) == name {
			return
		}
		rest = rest[end+1:]
	}
	if excess := len(all) + size - maxRecentBytes; excess >= len(all) {
		all = all[:0]
	} else if excess > 0 {
		kept := excess + bytes.IndexByte(all[excess-1:], 0)
		all = all[:copy(all, all[kept:])]
	}
	if size += len(all); size > cap(all) { // append could double it beyond the limit
		all = append(make([]byte, 0, max(size, min(2*cap(all), maxRecentBytes))), all...)
	}
	*r = append(append(append(all, first), name...), 0)
}

// list returns the topics as requests.
func (r recentTopics) list() (requests []permission.Request) {
	for entry := range strings.FieldsFuncSeq(string(r), func(c rune) bool { return c == 0 }) {
		requests = append(requests, permission.Request{Name: entry[1:], Action: permission.ActionPublish, Options: permission.Options(entry[0] - 1)})
	}
	return requests
}
