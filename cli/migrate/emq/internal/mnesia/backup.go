package mnesia

import (
	"cmp"
	"errors"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/emq/internal/term"
)

// ReadBackup reads the backup file of one table, as an export of EMQX 5 contains it. From a corrupt file it returns the
// records that are still readable, and an error.
func ReadBackup(b []byte) (*Table, error) {
	t, hasSchema := new(Table), false
	t.clear()
	var invalid error
	err := readLog(b, func(r any) {
		op := term.Atom("write")
		if row, _ := r.(term.Tuple); len(row) == 2 { // the record was deleted while the backup was written
			op = "delete"
		}
		if term.At(r, 0) == term.Atom("schema") {
			hasSchema = true
		} else if !t.apply(op, r) {
			invalid = errors.New("some entries have an unknown format")
		}
	})
	if !hasSchema {
		invalid = errors.New("the file does not describe a table")
	}
	return t, cmp.Or(err, invalid)
}
