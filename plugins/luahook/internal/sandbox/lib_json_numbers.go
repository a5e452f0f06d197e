package sandbox

import (
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// A Lua number is a float, which cannot reproduce every JSON number, such as 1799170000123456789 or 20.0. The decoder therefore records the
// text of such a number with the table entry that has it, and the encoder writes that text while the entry has the same value.

// numberTexts has those texts until the end of a call.
type numberTexts map[tableEntry]numberText

type tableEntry struct {
	table *lua.LTable
	key   lua.LValue
}

type numberText struct {
	value lua.LNumber
	text  string
}

// storeNumber is store for a number that has been decoded from text.
func storeNumber(l *lua.LState, t *lua.LTable, key lua.LValue, n lua.LNumber, text string) {
	store(l, t, key, n)
	m := machineOf(l)
	if isReproducible(text) {
		m.numbers.forget(t, key) // an object can repeat a key
		return
	}
	take(l, fieldSize)
	if m.numbers == nil {
		m.numbers = numberTexts{}
	}
	m.numbers[tableEntry{t, key}] = numberText{n, text}
}

// isReproducible reports whether the encoder certainly writes the value of a JSON number as that text.
func isReproducible(text string) bool {
	const exactDigits = 14 // see formatNumber
	digits := strings.TrimPrefix(text, "-")
	if len(digits) > exactDigits || text == "-0" || strings.ContainsAny(digits, "eE") {
		return false
	}
	hasTrailingZero := strings.Contains(digits, ".") && strings.HasSuffix(digits, "0")
	getsExponent := strings.HasPrefix(digits, "0.0000")
	return !hasTrailingZero && !getsExponent
}

func (texts numberTexts) forget(t *lua.LTable, key lua.LValue) {
	if len(texts) > 0 {
		delete(texts, tableEntry{t, key})
	}
}
