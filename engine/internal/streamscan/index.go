package streamscan

import (
	"bytes"
	"slices"
	"sort"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/internal/pagefile"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// indexedPage holds the offsets and bodies of a page.
type indexedPage struct {
	data    []byte
	entries []indexedEntry
	byTopic []uint32 // indexes of entries
}

// indexedEntry has two ranges of indexedPage.data.
type indexedEntry struct {
	seq         uint64
	body, topic pagefile.Extent
}

func newIndexedPage(entries []pagefile.Entry) *indexedPage {
	size := 0
	for i := range entries {
		size += len(entries[i].Body)
	}
	p := &indexedPage{data: make([]byte, 0, size), entries: make([]indexedEntry, len(entries)), byTopic: make([]uint32, len(entries))}
	var v pagefile.Body
	for i := range entries {
		body, at := entries[i].Body, uint32(len(p.data))
		_ = v.Read(body) // the Source has checked it
		p.entries[i] = indexedEntry{
			seq: entries[i].Seq, body: pagefile.Extent{Offset: at, Length: uint32(len(body))},
			topic: pagefile.Extent{Offset: at + uint32(bytes.Index(body, v.Topic)), Length: uint32(len(v.Topic))},
		}
		p.data = append(p.data, body...)
		p.byTopic[i] = uint32(i)
	}
	slices.SortFunc(p.byTopic, func(i, j uint32) int { return bytes.Compare(p.topicOf(i), p.topicOf(j)) })
	return p
}

func (p *indexedPage) slice(at pagefile.Extent) []byte { return p.data[at.Offset:][:at.Length] }

func (p *indexedPage) topicOf(i uint32) []byte { return p.slice(p.entries[i].topic) }

func (p *indexedPage) size() int64 { return int64(len(p.data) + len(p.entries)*indexedEntrySize) }

// appendMatches appends the indexes of the entries that match a topic filter. It looks only at the topics that start with the
// levels before the filter's first wildcard.
func (p *indexedPage) appendMatches(matches []uint32, filter string) []uint32 {
	prefix := filter
	if i := strings.IndexAny(filter, "+#"); i >= 0 {
		prefix = filter[:max(i-1, 0)] // a/# also matches a
	}
	from := sort.Search(len(p.byTopic), func(i int) bool { return string(p.topicOf(p.byTopic[i])) >= prefix })
	for _, i := range p.byTopic[from:] {
		name := p.topicOf(i)
		if len(name) < len(prefix) || string(name[:len(prefix)]) != prefix {
			break
		}
		if prefix != "" && len(name) > len(prefix) && name[len(prefix)] > '/' { // so are all later ones
			break
		}
		if topic.Match(filter, name) {
			matches = append(matches, i)
		}
	}
	return matches
}
