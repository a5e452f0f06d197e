package sandbox

import (
	"math"
	"slices"

	lua "github.com/yuin/gopher-lua"
)

// journal notes what a call changes of the values that the file has left, to take it back. The zero journal notes
// nothing.
type journal struct {
	lasting   map[*lua.LTable]bool
	variables []variable // locals of the file that its functions hold
	changes   []change
	size      int64 // of the lasting tables, in bytes
	litter    int64 // the most that keys which were taken back may still hold
}

type variable struct {
	at    *lua.Upvalue
	value lua.LValue
}

type change struct {
	table    *lua.LTable
	key, old lua.LValue // without a key, old is the metatable
}

// store is the one way by which a script writes to a table.
func store(l *lua.LState, t *lua.LTable, key, value lua.LValue) {
	n, isNumber := key.(lua.LNumber)
	if key == lua.LNil || math.IsNaN(float64(n)) {
		l.RaiseError("table index is %s", display(l, key))
	}
	old := t.RawGet(key)
	switch i := int(n); {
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
		take(l, slotSize*max(i-t.Len(), 1)) // the gap is filled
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

// undo takes back all changes of a call, which has had held bytes in its hands.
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

// worn says that a new copy is due: a table of the library never forgets a key that it has had.
func (j *journal) worn() bool { return j.litter > j.size+1<<20 }
