package store

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/lacewing-mqtt/lacewing/internal/shell"
)

var (
	// ErrInUse is wrapped by the error for a directory that another process, or another store in this process, has
	// locked.
	ErrInUse = errors.New("the store is in use")

	// ErrReplicated is wrapped by the error for a directory that holds a [Log], where a plain journal is expected.
	ErrReplicated = errors.New("the store is a copy of a replicated journal")

	errClosed = errors.New("the store is closed")
)

// Damage is a place in the journal where committed data cannot be read.
type Damage struct {
	File   string
	Offset int64
	Lost   string // description of the lost data
}

func (d Damage) String() string {
	if d == lostJournal {
		return d.File + ": lost: " + d.Lost
	}
	return fmt.Sprintf("%s, byte %d: lost: %s", d.File, d.Offset, d.Lost)
}

// DamageError means that a store cannot be loaded without losing committed data. Its text says how to proceed.
type DamageError struct {
	Damage
	Dir  string // of the store
	More int    // number of other damaged places

	Replicated bool // the store is a [Log], which is restored from its other copies instead of being repaired
}

func (e *DamageError) Error() string {
	more := ""
	if e.More > 0 {
		more = fmt.Sprintf(" (and %s)", count(e.More, "other place"))
	}
	if e.Replicated {
		return fmt.Sprintf("the store is damaged: %s%s; it is replicated, so if its other copies are intact, move the directory %s "+
			"away and start the node again", e.Damage, more, e.Dir)
	}
	return fmt.Sprintf("the store is damaged: %s%s; run \"lacewing ctl store check --data-dir %[3]s\" for details, then either restore "+
		"a backup or run \"lacewing ctl store repair --data-dir %[3]s\" to continue without the lost data", e.Damage, more, shell.Quote(filepath.Dir(e.Dir)))
}

// count formats a number with a noun: "1 group", "2 groups".
func count(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}
