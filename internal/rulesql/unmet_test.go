package rulesql

import (
	"slices"
	"testing"
)

// noFields is an input for statements that have only constants.
type noFields struct{}

func (noFields) Field(string, Dialect) Value { return Value{} }
func (noFields) Fields(Dialect) []string     { return nil }

func TestUnmetConditions(t *testing.T) {
	for sql, want := range map[string][]string{
		`SELECT 5 AS n FROM "t" WHERE n > 1`:                             nil,
		`SELECT 5 AS n FROM "t" WHERE n > 9;`:                            {"n > 9"},
		`SELECT 5 AS n FROM "t" WHERE n > 1 AND n < 3 AND n = 0`:         {"n < 3"},
		`SELECT 5 AS n FROM "t" WHERE (n > 1 AND NOT n = 5) AND n > 0`:   {"NOT n = 5"},
		`SELECT 5 AS n FROM "t" WHERE n > 1 AND (n = 1 OR n IN (2, 3))`:  {"(n = 1 OR n IN (2, 3))"},
		`FOREACH [1, 2] AS n INCASE n > 0 AND n = 2 FROM "t" WHERE true`: {"n = 2"},
	} {
		s, err := Compile(sql, 5)
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		e := Evaluator{Unmet: func(condition string) { got = append(got, condition) }}
		e.Reset(noFields{})
		if _, err := e.Run(s); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got %q (%v), want %q", sql, got, err, want)
		}
	}
}
