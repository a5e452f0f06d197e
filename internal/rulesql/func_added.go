package rulesql

import "strings"

// addedFunctions are the functions that release 0.10.0 lacks.
//
// TODO: move them to their groups when featurelevel.Min exceeds the level of 0.10.0.
var addedFunctions = map[string]*function{
	"timezone_to_second": timeFunctions["timezone_to_offset_seconds"],
	"clientip":           contextFunctions["peerhost"],
	"flags":              cheap(0, 0, func(a args) Value { return a.flags() }),
	"flag":               cheap(1, 1, func(a args) Value { return a.flags().Member(a.str(0)) }),
	"sprintf_s": fn(2, 2, func(a args) Value {
		list := a.of(1, Array)
		a.v = []Value{a.v[0]}
		for _, v := range list.Members() {
			a.v = append(a.v, v)
		}
		return sprintf(a)
	}),
	"join_to_sql_values_string": fn(1, 1, func(a args) Value {
		var literals []string
		for _, v := range a.of(0, Array).Members() {
			literals = append(literals, sqlLiteral(v))
		}
		return StringValue(strings.Join(literals, ", "))
	}),
}

func (a args) flags() Value {
	if flags := a.e.field("flags"); flags.Kind() == Object {
		return flags
	}
	return ObjectValue()
}

var sqlEscapes = strings.NewReplacer(`\`, `\\`, `'`, `\'`)

// sqlLiteral quotes a value as EMQX does, with backslashes.
func sqlLiteral(v Value) string {
	switch {
	case v.Kind() == Undefined:
		return "NULL"
	case v.isNumber():
		return v.Text()
	}
	return "'" + sqlEscapes.Replace(v.Text()) + "'"
}
