package bridge

import (
	"slices"
	"strings"
	"sync"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// maxRememberedSize limits the size of the remembered filters, in bytes.
const maxRememberedSize = 32 << 10

// note is the state of a bridge that is persisted with its outbox.
type note struct {
	mu     sync.Mutex
	outbox *engine.Outbox
	// filters are those that the bridge may have subscribed to, so that a filter that is removed from the configuration while the node is
	// down is also removed at the remote broker.
	filters  []string
	size     int
	flagged  bool // see bridge.subscribedWithFlag; the text then begins with a separator
	accepted versionRecord
	emptied  bool // the outbox has no message from release 0.12.0
}

// The text of a note is a list of filters and of fields, which are not valid filters.
const (
	noteSeparator = "\x00" // cannot occur in a filter
	versionField  = "#version="
	emptiedField  = "#emptied"
)

// load reads the note of o. isNew says that the outbox has just been created, and so is not from release 0.12.0.
func (x *note) load(o *engine.Outbox, isNew bool) {
	x.outbox, x.flagged = o, strings.HasPrefix(o.Note(), noteSeparator)
	for entry := range strings.SplitSeq(o.Note(), noteSeparator) {
		switch record, isVersion := strings.CutPrefix(entry, versionField); {
		case isVersion:
			x.accepted = versionRecord(record)
		case entry == emptiedField:
			x.emptied = true
		case entry != "":
			x.filters, x.size = append(x.filters, entry), x.size+len(entry)+1
		}
	}
	if isNew {
		x.setVersion(noVersion)
	}
}

// save persists x. mu is held.
func (x *note) save() {
	entries := slices.Clone(x.filters)
	if x.accepted != "" {
		entries = append(entries, versionField+string(x.accepted))
	}
	if x.emptied {
		entries = append(entries, emptiedField)
	}
	text := strings.Join(entries, noteSeparator)
	if x.flagged {
		text = noteSeparator + text
	}
	x.outbox.SetNote(text)
}

// hasOldBacklog reports whether the outbox may have messages that release 0.12.0 has queued. Those are sent whatever drop_offline says.
func (x *note) hasOldBacklog() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	if !x.emptied && x.outbox.Info().Len == 0 {
		x.emptied = true
		x.save()
	}
	return !x.emptied
}

func (x *note) version() versionRecord {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.accepted
}

func (x *note) setVersion(record versionRecord) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.accepted != record {
		x.accepted = record
		x.save()
	}
}

func (x *note) isFlagged() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.flagged
}

func (x *note) setFlagged(flagged bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.flagged != flagged {
		x.flagged = flagged
		x.save()
	}
}

// complete remembers the wanted filters, and adds the other remembered ones to them as unsubscribed.
func (x *note) complete(wanted map[string]int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	before := len(x.filters)
	for f, qos := range wanted {
		if qos != unsubscribed && x.size+len(f) < maxRememberedSize && !slices.Contains(x.filters, f) {
			x.filters, x.size = append(x.filters, f), x.size+len(f)+1
		}
	}
	if len(x.filters) > before {
		x.save()
	}
	for _, f := range x.filters {
		if _, exists := wanted[f]; !exists {
			wanted[f] = unsubscribed
		}
	}
}

// forget records that the remote broker does not have a subscription.
func (x *note) forget(filter string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if i := slices.Index(x.filters, filter); i >= 0 {
		x.filters, x.size = slices.Delete(x.filters, i, i+1), x.size-len(filter)-1
		x.save()
	}
}
