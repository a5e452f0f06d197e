package bridge

import (
	"encoding/json"
	"slices"
	"strings"
	"sync"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// maxRememberedSize limits the size of the remembered filters, in bytes.
const maxRememberedSize = 32 << 10

// note is the state of a bridge that is persisted with its outbox. The note of a sink has no outbox, and stays in memory.
type note struct {
	mu     sync.Mutex
	outbox *engine.Outbox
	// filters are those that the bridge may have subscribed to, so that a filter that is removed from the configuration while the node is
	// down is also removed at the remote broker.
	filters []string
	size    int
	history history // if it is flagged, the text begins with a separator
	// lostHandshakes means that messages have been deleted whose PUBREL the remote broker may await.
	lostHandshakes bool
	emptied        bool // the outbox has no message from release 0.12.0
}

// The text of a note is a list of filters and of fields, which are not valid filters.
const (
	noteSeparator = "\x00" // cannot occur in a filter
	versionField  = "#version="
	sessionsField = "#sessions="
	lostField     = "#lost"
	emptiedField  = "#emptied"
)

// load reads the note of o. isNew says that the outbox has just been created, and so is not from release 0.12.0.
func (x *note) load(o *engine.Outbox, isNew bool) {
	x.outbox, x.history.Flagged = o, strings.HasPrefix(o.Note(), noteSeparator)
	for entry := range strings.SplitSeq(o.Note(), noteSeparator) {
		switch record, isVersion := strings.CutPrefix(entry, versionField); {
		case isVersion:
			x.history.Version = versionRecord(record)
		case strings.HasPrefix(entry, sessionsField):
			x.history.Sessions = new(sessionBook)
			_ = json.Unmarshal([]byte(entry[len(sessionsField):]), x.history.Sessions) // a session without a record counts as inherited
		case entry == lostField:
			x.lostHandshakes = true
		case entry == emptiedField:
			x.emptied = true
		case entry != "":
			x.filters, x.size = append(x.filters, entry), x.size+len(entry)+1
		}
	}
	if isNew {
		x.setHistory(history{Version: noVersion})
	}
}

// save persists x. mu is held.
func (x *note) save() {
	if x.outbox == nil {
		return
	}
	entries := slices.Clone(x.filters)
	if x.history.Version != "" {
		entries = append(entries, versionField+string(x.history.Version))
	}
	if x.history.Sessions != nil {
		book, _ := json.Marshal(x.history.Sessions) // it has only plain fields
		entries = append(entries, sessionsField+string(book))
	}
	if x.lostHandshakes {
		entries = append(entries, lostField)
	}
	if x.emptied {
		entries = append(entries, emptiedField)
	}
	text := strings.Join(entries, noteSeparator)
	if x.history.Flagged {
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

func (x *note) readHistory() history {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.history
}

func (x *note) setHistory(h history) (changed bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if changed = !x.history.equal(h); changed {
		x.history = h
		x.save()
	}
	return changed
}

func (x *note) hasLostHandshakes() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.lostHandshakes
}

func (x *note) setLostHandshakes(lost bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.lostHandshakes != lost {
		x.lostHandshakes = lost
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
