package engine

import "fmt"

// LoadProgress says how far an engine is with loading its store. It first reads the store's files, and then restores their content.
type LoadProgress struct {
	Done      int64 // bytes while reading, and then sessions, subscriptions and messages
	Restoring bool
	Total     int64 // what Done will reach, or 0 if that is unknown
}

// String describes p for people.
func (p LoadProgress) String() string {
	if p.Restoring {
		return fmt.Sprintf("restoring sessions, subscriptions and messages (%d of %d records)", p.Done, max(p.Done, p.Total))
	}
	return fmt.Sprintf("reading the store (%d of %d MB)", p.Done>>20, p.Total>>20)
}

// A LoadWatcher follows the loading of a store. The engine calls it on the loading goroutine, when restoring begins and after every
// few milliseconds of work.
type LoadWatcher interface {
	NoteLoad(LoadProgress)
}

// The work between two calls of a LoadWatcher.
const bytesPerNote, itemsPerNote = 64 << 10, 4 << 10

// loadMeter counts the work of a restore for a watcher, which may be nil.
type loadMeter struct {
	watcher LoadWatcher
	LoadProgress
}

func (m *loadMeter) noteRead(read, size int64) {
	if read/bytesPerNote != m.Done/bytesPerNote {
		m.Done, m.Total = read, size
		m.note()
	}
}

func (m *loadMeter) beginRestore(items int64) {
	m.LoadProgress = LoadProgress{Restoring: true, Total: items}
	m.note()
}

// addItem counts a restored item.
func (m *loadMeter) addItem() {
	if m.Done++; m.Done%itemsPerNote == 0 {
		m.note()
	}
}

func (m *loadMeter) note() {
	if m.watcher != nil {
		m.watcher.NoteLoad(m.LoadProgress)
	}
}
