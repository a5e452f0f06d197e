// Package mnesia reads the directory of an Erlang Mnesia database. It loads the table dumps (disk_log and dets files)
// and then replays the change logs over them. From a corrupt file it recovers the records that are still readable.
package mnesia

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/emq/internal/term"
)

// Schema is the file that describes the tables.
const Schema = "schema.DAT"

// Database is the content of a Mnesia directory.
type Database struct {
	Tables  map[string]*Table
	Damaged map[string]error // by file name
	Others  []string         // files that hold no records
	Open    bool             // the node was running, or was killed

	undecided map[string]any // commits that await their decision record, by transaction ID
}

// IsDataFile reports whether a file with this name contains records.
func IsDataFile(name string) bool { return readOrder(name) > 0 }

// readOrder returns a file's position in the order of reading, or 0 if the file is not read.
func readOrder(name string) int {
	return 1 + slices.IndexFunc([]string{Schema, ".DAT", ".DCD", ".DCL", "PREVIOUS.LOG", "LATEST.LOG"}, func(s string) bool {
		return s == name || s == path.Ext(name)
	})
}

// Read reads a Mnesia directory. It fails only if the directory cannot be listed.
func Read(dir fs.FS) (*Database, error) {
	files, err := fs.ReadDir(dir, ".")
	if err != nil {
		return nil, err
	}
	db := &Database{Tables: map[string]*Table{}, Damaged: map[string]error{}, undecided: map[string]any{}}
	slices.SortStableFunc(files, func(a, b fs.DirEntry) int { return readOrder(a.Name()) - readOrder(b.Name()) })
	for _, f := range files {
		if !IsDataFile(f.Name()) {
			db.Others = append(db.Others, f.Name())
		} else if err := db.file(dir, f.Name()); err != nil {
			db.Damaged[f.Name()] = err
		}
	}
	for _, name := range []string{Schema, "LATEST.LOG"} {
		if _, err := fs.Stat(dir, name); err != nil {
			db.Damaged[name] = errors.New("the file is missing")
		}
	}
	delete(db.Tables, "schema")
	return db, nil
}

func (db *Database) table(name string) *Table {
	if db.Tables[name] == nil {
		db.Tables[name] = new(Table)
		db.Tables[name].clear()
	}
	return db.Tables[name]
}

func (db *Database) file(dir fs.FS, name string) error {
	if info, err := fs.Stat(dir, name); err == nil && !info.Mode().IsRegular() {
		return errors.New("not a regular file")
	}
	b, err := fs.ReadFile(dir, name)
	if err != nil {
		return cmp.Or(errors.Unwrap(err), err)
	}
	ext, read := path.Ext(name), readLog
	if ext == ".DAT" {
		read = readDets
	}
	var take func(any) bool
	switch {
	case name == Schema:
		take = db.describe
	case ext == ".DCL":
		take = db.change
	case ext == ".LOG":
		take = db.transaction
		db.Open = db.Open || bytes.HasPrefix(b, []byte(logMagic+logOpen))
	default:
		t := db.table(strings.TrimSuffix(name, ext))
		take = func(r any) bool { return t.apply(term.Atom("write"), r) }
	}
	unknown := 0
	err = read(b, func(t any) {
		if !take(t) {
			unknown++
		}
	})
	if err == nil && unknown > 0 {
		err = fmt.Errorf("%d entries have an unknown format", unknown)
	}
	return err
}

// describe applies a schema record: {schema, Table, Properties}.
func (db *Database) describe(r any) bool {
	properties, ok := term.At(r, 2).(term.List)
	if !ok {
		return false
	}
	t := db.table(term.Text(term.At(r, 1)))
	t.InMemory = true
	for _, p := range properties {
		switch value := term.At(p, 1); term.Text(term.At(p, 0)) {
		case "type":
			t.bag = value == term.Atom("bag")
		case "disc_copies", "disc_only_copies":
			nodes, _ := value.(term.List)
			t.InMemory = t.InMemory && len(nodes) == 0
		}
	}
	return true
}

// change applies a change record: {{Table, Key}, Value, Op}.
func (db *Database) change(c any) bool {
	name, ok := term.At(term.At(c, 0), 0).(term.Atom)
	return ok && db.table(string(name)).apply(term.At(c, 2), term.At(c, 1))
}

// transaction applies a log record: {commit, Node, Decision, Ram, Disc, DiscOnly, ...} or {decision, Tid, Outcome,
// ...}.
func (db *Database) transaction(t any) bool {
	switch outcome := term.At(t, 2); term.Text(term.At(t, 0)) {
	case "commit":
		if outcome == term.Atom("presume_commit") || term.At(outcome, 2) == term.Atom("committed") {
			return db.commit(t)
		}
		db.undecided[term.Key(term.At(outcome, 1))] = t
	case "decision":
		id := term.Key(term.At(t, 1))
		if commit, ok := db.undecided[id]; ok && outcome == term.Atom("committed") {
			delete(db.undecided, id)
			return db.commit(commit)
		}
	}
	return true
}

func (db *Database) commit(t any) bool {
	ok := true
	for _, field := range []int{4, 5} {
		changes, _ := term.At(t, field).(term.List)
		for _, c := range changes {
			ok = db.change(c) && ok
		}
	}
	return ok
}
