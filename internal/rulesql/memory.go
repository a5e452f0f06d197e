package rulesql

import (
	"fmt"

	"github.com/lacewing-mqtt/lacewing/internal/membudget"
)

// This file accounts for the memory of the runs on one input, following the rule of package membudget.

const (
	bytesPerUnit = 2       // the memory for one unit of work
	quickMemory  = 4 << 20 // for decoded JSON in a quick run
	// smallPayload is the size up to which the values of a payload are not counted, because they cannot take much.
	smallPayload = 8 << 10
)

// jsonCost is the size of a Member and of a container, with the spare capacity of their lists. A text is charged in full when it is
// first read, because its values are decoded on demand, also after the statement has ended.
var jsonCost = membudget.JSONCost{Value: 56, Container: 64}

func errTooManyValues() error {
	return fmt.Errorf("JSON whose values need more than %d MB, which is a quarter of the node's memory limit", membudget.Ceiling()>>20)
}

// Memory estimates the bytes that the runs since the last Reset have used.
func (e *Evaluator) Memory() int64 { return e.worked*bytesPerUnit + e.decoded }

// grant lets the current run do the given work, unless Allowance leaves less.
func (e *Evaluator) grant(units int) {
	if e.Allowance > 0 {
		left := (e.Allowance-e.Memory())/bytesPerUnit - int64(e.granted)
		if left < int64(units) {
			units, e.withheld = int(left), e.withheld+units-int(left)
		}
	}
	e.work += units
	e.granted += units
}

// chargeJSON counts the values of a text that is about to be decoded.
func (e *Evaluator) chargeJSON(text string) {
	decoded := e.decoded + jsonCost.Of(text)
	exceedsAllowance := e.Allowance > 0 && decoded+e.worked*bytesPerUnit > e.Allowance
	switch {
	case decoded > membudget.Ceiling():
		failf("the input has %v", errTooManyValues())
	case exceedsAllowance, e.Quick && decoded > quickMemory:
		panic(evalError{ErrSlow})
	}
	e.decoded = decoded
}

// InTurn waits until the node has a CPU and memory for slow work, and calls attempt with a value for [Evaluator.Allowance]. If
// attempt returns false, it waits for the whole budget, and calls attempt again with 0. The caller releases the result.
func InTurn(attempt func(allowance int64) bool) membudget.Reservation {
	share := membudget.Share()
	r := membudget.AwaitTurn(share)
	if attempt(share) {
		return r
	}
	r.Release()
	r = membudget.AwaitTurn(membudget.Size())
	attempt(0)
	return r
}
