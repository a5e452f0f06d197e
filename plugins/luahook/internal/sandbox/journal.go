package sandbox

import (
	"math"
	"slices"

	lua "github.com/yuin/gopher-lua"
)

// journal records a call's changes to the script's initial state, so that they can be undone. The zero journal records
// nothing.
type journal struct {
	lasting   map[*lua.LTable]bool
	variables []variable // the file's local variables that its functions capture
	changes   []change
	size      int64 // size of the lasting tables in bytes
	litter    int64 // upper bound of the bytes that undone keys still hold
}

type variable struct {
	at    *lua.Upvalue
	value lua.LValue
}

type change struct {
	table    *lua.LTable
	key, old lua.LValue // if key is nil, old is the previous metatable
}

// store sets a table entry. Every write of a script goes through it.
func store(l *lua.LState, t *lua.LTable, key, value lua.LValue) {
	n, isNumber := key.(lua.LNumber)
	if key == lua.LNil || math.IsNaN(float64(n)) {
		l.RaiseError("table index is %s", display(l, key))
	}
	old := t.RawGet(key)
	switch i := int(n); {
	case old != lua.LNil && isNumber: // sorting or shifting a list can bring another long number that is the same float
		machineOf(l).numbers.forget(t, key)
	case old != lua.LNil:
	case value == lua.LNil:
		return
	case n == maxList && t.RawGetInt(i-1) != lua.LNil:
		l.RaiseError("a list has at most %d values", maxList-1)
	case !isNumber || n < 1 || n >= maxList || lua.LNumber(i) != n:
		take(l, fieldSize)
	case i == 1 || t.RawGetInt(i-1) != lua.LNil:
		take(l, slotSize)
	default:
		take(l, slotSize*max(i-t.Len(), 1)) // gopher-lua fills the gap with nil
	}
	note(l, change{t, key, old})
	t.RawSet(key, value)
}

func note(l *lua.LState, c change) {
	if m := machineOf(l); m.lasting[c.table] {
		take(l, changeSize)
		m.changes = append(m.changes, c)
	}
}

// undo reverts all changes of a call. held is the number of bytes that the call allocated or received.
func (j *journal) undo(held int64) {
	added := false
	for _, c := range slices.Backward(j.changes) {
		if c.key == nil {
			c.table.Metatable = c.old
			continue
		}
		c.table.RawSet(c.key, c.old)
		added = added || c.old == lua.LNil
	}
	if added {
		j.litter += held
	}
	clear(j.changes)
	j.changes = j.changes[:0]
	for _, v := range j.variables {
		v.at.SetValue(v.value)
	}
}

// worn reports whether the copy should be discarded. A gopher-lua table never releases a key that it once had.
func (j *journal) worn() bool { return j.litter > j.size+1<<20 }
