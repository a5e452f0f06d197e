package rulesql

import (
	"math"
	"strings"
	"testing"
)

// counters is a message whose schema decodes any payload to the same 64-bit integers.
type counters struct{ edgeMessage }

func (c *counters) Schema(string) Schema { return c }
func (*counters) CheckType(string) error { return nil }

func (*counters) Decode(Value, string, func(int)) (Value, error) {
	return ObjectValue(
		Member{"count", QuotedInt(9)}, Member{"top", QuotedUint(100)}, Member{"back", QuotedInt(-1)},
		Member{"odd", QuotedInt(1<<53 + 1)}, Member{"huge", UnsignedValue(math.MaxUint64)},
	), nil
}

func TestQuotedIntegersAreNumbers(t *testing.T) {
	for _, c := range [][2]string{
		{"[r.count, coalesce(r.back, 0), r.huge]", `["9","-1","18446744073709551615"]`},
		{"[r.count + 1, r.count + r.top, r.count * 2, r.count - 0.5, r.count + 0.5, r.count / 2]", "[10,109,18,8.5,9.5,4.5]"},
		{"[r.top div r.count, r.top mod r.count, -r.count, abs(r.back), abs(r.count), sqrt(r.count)]", "[11,1,-9,1,9,3.0]"},
		{"[r.odd + 2, round(r.odd), int(r.odd)]", "[9007199254740995,9007199254740993,9007199254740993]"},
		{"[r.huge - 1, r.huge - r.huge, r.huge mod 10, bitsr(r.huge, 60), bitand(r.huge, 6)]", `["18446744073709551614",0,5,15,6]`},
		{"['n' + r.count, strlen(r.top), str(r.count) + 1, nth(r.count - 7, [5, 6])]", `["n9",3,"91",6]`},
		{"r.huge + 1", "does not fit in 64 bits"},
		{"-r.huge", "does not fit in 64 bits"},
		{"bitsl(r.count, r.huge)", "does not fit in 64 bits"},
		{"r.huge div 0", "division by zero"},
	} {
		got := evaluate(t, "schema_decode('s', '') AS r, "+c[0], &counters{})
		if !strings.HasSuffix(got, c[1]) {
			t.Errorf("%s: got %s, want %s", c[0], got, c[1])
		}
	}
	for _, condition := range []string{
		"r.count < r.top", "r.count < '100'", "r.count = '9'", "r.count != 'none'", "r.count = 9.0", "[r.count] < [r.top]",
		"r.count IN (8, 9)", "r.count IN ('9')", "r.odd > 9007199254740992.0", "r.huge > r.count", "r.huge > 2",
		"r.huge > '18446744073709551614'", "r.huge < 18446744073709551616.0", "is_int(r.count)", "is_num(r.huge)", "float(r.huge) > 1",
	} {
		if got := evaluateRows(t, `SELECT schema_decode('s', '') AS r, 1 AS v FROM "#" WHERE `+condition, &counters{}); got != "1" {
			t.Errorf("%s: got %q, want a row", condition, got)
		}
	}
}
