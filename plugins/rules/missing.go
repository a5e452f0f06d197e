package rules

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
)

// A mistyped field of the payload is no error, because devices may leave out values. It shows only in that no message has the field.

const (
	// The recent inputs are those of the current period and the one before it. A period has at least this length and this many inputs.
	fieldPeriod       = 10 * time.Minute
	fieldPeriodInputs = 100

	minRecentInputs = 2 // from which a missing field is reported
)

// selectedFields records which of the fields that a rule selects its recent inputs have had.
type selectedFields struct {
	// The current period. Once it has its inputs, a further one usually writes nothing, so event loops do not contend.
	found, missed atomic.Uint64
	inputs        atomic.Int64

	mu       sync.Mutex // guards the fields below
	began    time.Time
	previous struct {
		found, missed uint64
		inputs        int64
	}
}

func (f *selectedFields) note(found, missed rulesql.FieldSet) {
	if uint64(found)&^f.found.Load() != 0 {
		f.found.Or(uint64(found))
	}
	if uint64(missed)&^f.missed.Load() != 0 {
		f.missed.Or(uint64(missed))
	}
	if f.inputs.Load() < fieldPeriodInputs {
		f.inputs.Add(1)
	}
}

// advance begins a new period if the current one is complete.
func (f *selectedFields) advance(now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.began.IsZero() {
		f.began = now
	}
	if now.Sub(f.began) >= fieldPeriod && f.inputs.Load() >= fieldPeriodInputs {
		f.began, f.previous.inputs, f.previous.missed, f.previous.found = now, f.inputs.Swap(0), f.missed.Swap(0), f.found.Swap(0)
	}
}

// report returns a lower bound of the number of recent inputs, and the fields that all of them have lacked.
func (f *selectedFields) report() (inputs int, missing rulesql.FieldSet) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return int(f.inputs.Load() + f.previous.inputs), rulesql.FieldSet((f.missed.Load() | f.previous.missed) &^ (f.found.Load() | f.previous.found))
}

// MissingFields returns the selected fields that a rule's recent inputs have lacked on all nodes that have had any.
func MissingFields(nodes []Stats) (missing []string) {
	inputs := 0
	for _, s := range nodes {
		if inputs == 0 {
			missing = slices.Clone(s.Missing)
		} else if s.Recent > 0 {
			missing = slices.DeleteFunc(missing, func(name string) bool { return !slices.Contains(s.Missing, name) })
		}
		inputs += s.Recent
	}
	if inputs < minRecentInputs {
		return nil
	}
	return missing
}
