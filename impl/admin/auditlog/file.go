package auditlog

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
)

// auditFile holds the audit entries that raft may not have yet, as lines of JSON. It exists only while there are such
// entries. It may also hold some that raft has, which is harmless, because appending an entry twice has no effect.
type auditFile struct {
	name     string // if empty, nothing is written
	lines    int
	unsynced bool
	err      error // the last write failed, so the file may lack entries
}

// staleLines is how many replicated entries may stay in the file before it is rewritten.
const staleLines = 1024

// load returns the entries in the file and the number of lines that it could not read.
func (f *auditFile) load() (entries []Entry, damaged int, err error) {
	if f.name == "" {
		return nil, 0, nil
	}
	text, err := os.ReadFile(f.name)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	entries, damaged = parseAuditFile(text)
	f.lines = len(entries)
	if err == nil && damaged > 0 {
		f.rewrite(entries) // reports the damage only once
	}
	return entries, damaged, err
}

// parseAuditFile decodes the lines of the file. An action's result replaces the line that recorded its beginning.
func parseAuditFile(text []byte) (entries []Entry, damaged int) {
	at := map[string]int{}
	for line := range bytes.Lines(text) {
		var e Entry
		if len(bytes.TrimSpace(line)) == 0 {
			continue
		}
		if json.Unmarshal(line, &e) != nil || e.ID == "" {
			damaged++
		} else if i, seen := at[e.ID]; !seen {
			at[e.ID], entries = len(entries), append(entries, e)
		} else if e.Result != "" {
			entries[i] = e
		}
	}
	return entries, damaged
}

// appendLine starts with a newline, so that a torn write does not damage the next entry.
func appendLine(text []byte, e Entry) []byte {
	line, _ := json.Marshal(e) // its raw fields are valid JSON
	return append(append(text, '\n'), line...)
}

// append adds an entry. It survives the end of the process, and after sync also a power loss.
func (f *auditFile) append(e Entry) {
	if f.name == "" {
		return
	}
	f.lines, f.unsynced = f.lines+1, true
	if err := f.use(func(file *os.File) error { _, err := file.Write(appendLine(nil, e)); return err }); err != nil {
		f.err = err
	}
}

func (f *auditFile) use(do func(*os.File) error) error {
	file, err := os.OpenFile(f.name, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(do(file), file.Close())
}

// sync makes the file durable. After a failed write, it writes all entries again.
func (f *auditFile) sync(entries func() []Entry) {
	switch {
	case f.err != nil:
		f.rewrite(entries())
	case f.unsynced:
		f.err = errors.Join(f.use((*os.File).Sync), atomicfile.SyncDir(filepath.Dir(f.name)))
		f.unsynced = false
	}
}

// trim removes the replicated entries if there are many or no others. live is the number of the others.
func (f *auditFile) trim(live int, entries func() []Entry) {
	switch {
	case f.name == "":
	case live == 0:
		_ = os.Remove(f.name) // a file that stays is replicated again after a restart
		*f = auditFile{name: f.name}
	case f.lines > staleLines+4*live:
		f.rewrite(entries())
	}
}

func (f *auditFile) rewrite(entries []Entry) {
	var text []byte
	for _, e := range entries {
		text = appendLine(text, e)
	}
	if f.err = atomicfile.WriteFile(f.name, text, 0o600); f.err == nil {
		f.lines, f.unsynced = len(entries), false
	}
}
