package mnesia

import (
	"slices"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/emq/internal/term"
)

// Table is a set or a bag of records. Each record is a tuple of the record name, the key and the other fields.
type Table struct {
	InMemory bool // the table has no copy on disk, so its records cannot be read

	bag     bool
	records []term.Tuple        // nil for a deleted record
	place   map[string]int      // index in records, by identity
	members map[string][]string // for a bag, the identities of the records with each key
}

// Records returns the records in the order in which they were first written.
func (t *Table) Records() []term.Tuple {
	return slices.DeleteFunc(slices.Clone(t.records), func(r term.Tuple) bool { return r == nil })
}

func (t *Table) clear() {
	t.records, t.place, t.members = nil, map[string]int{}, map[string][]string{}
}

func (t *Table) identity(r term.Tuple) string {
	if t.bag {
		return term.Key(r[1:])
	}
	return term.Key(r[1])
}

// apply applies an operation, and reports whether it was valid.
func (t *Table) apply(op, value any) bool {
	r, _ := value.(term.Tuple)
	switch {
	case op == term.Atom("clear_table"):
		t.clear()
	case len(r) < 2:
		return false
	case op == term.Atom("write"):
		t.write(r)
	case op == term.Atom("delete"):
		key := term.Key(r[1])
		t.remove(key)
		for _, id := range t.members[key] {
			t.remove(id)
		}
		delete(t.members, key)
	case op == term.Atom("delete_object"):
		id := t.identity(r)
		if i, ok := t.place[id]; ok && term.Key(t.records[i][1:]) == term.Key(r[1:]) {
			t.remove(id)
		}
	default:
		return false
	}
	return true
}

func (t *Table) write(r term.Tuple) {
	id := t.identity(r)
	if i, ok := t.place[id]; ok {
		t.records[i] = r
		return
	}
	t.place[id] = len(t.records)
	t.records = append(t.records, r)
	if t.bag {
		key := term.Key(r[1])
		t.members[key] = append(t.members[key], id)
	}
}

func (t *Table) remove(id string) {
	if i, ok := t.place[id]; ok {
		t.records[i] = nil
		delete(t.place, id)
	}
}
