package rulesql

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// valueOf returns the value of an expression for the sample payload.
func valueOf(expression string, isImported bool) (Value, error) {
	s, err := Compile("SELECT "+expression+" AS v FROM t", 5)
	if err != nil {
		return Value{}, err
	}
	e := Evaluator{UndefinedAsText: isImported}
	e.Reset(message(sample))
	rows, err := e.Run(s)
	if err != nil {
		return Value{}, err
	}
	return rows[0].Member("v"), nil
}

// usualArguments are enough for most functions. rareArguments has a valid call of the others, with all their arguments.
var (
	usualArguments = []string{"0", "1", "2", "0.5", "'a'", "'a-b'", "'7'", "payload.l", "payload.o", "payload.j"}
	rareArguments  = map[string][]string{
		"base64_encode": {"'a'", "'urlsafe'", "'no_padding'"}, "base64_decode": {"'YWJj'", "'urlsafe'", "'no_padding'"},
		"hexstr2bin": {"'4142'", "'41'"}, "gunzip": {"gzip('a')"}, "unzip": {"zip('a')"}, "zip_uncompress": {"zip_compress('a')"},
		"subbits": {"'abcd'", "9", "8", "'integer'", "'signed'", "'little'"},
		"split":   {"'a-b'", "'-'", "'leading'"}, "tokens": {"'a-b'", "'-'", "'nocrlf'"}, "find": {"'a-b'", "'-'", "'leading'"},
		"pad": {"'a'", "3", "'both'", "'.'"}, "replace": {"'a-b'", "'-'", "'.'", "'all'"},
		"sprintf": {"'~s ~p'", "'a'", "1"}, "sprintf_s": {"'~s ~p'", "['a', 1]"},
		"now_timestamp": {"'second'"}, "now_rfc3339": {"'second'"}, "unix_ts_to_rfc3339": {"1", "'second'"},
		"rfc3339_to_unix_ts": {"'2026-01-02T03:04:05Z'", "'second'"},
		"format_date":        {"'second'", "'Z'", "'%Y'", "1"}, "date_to_unix_ts": {"'second'", "'Z'", "'%Y'", "'2026'"},
		"cbor_decode": {"hexstr2bin('01')"}, "msgpack_decode": {"hexstr2bin('01')"},
		"spb_decode": {"''"}, "spb_metrics": {"''"}, "spb_samples": {"''"},
		"jq": {"'.'", "payload.o", "5000"},
		// The input has no schemas, so these fail with any arguments.
		"schema_decode": {"'s'", "payload"}, "schema_check": {"'s'", "payload"},
	}
)

// handlesMissing has the functions whose purpose is to test, replace or store a value that may be missing.
var handlesMissing = strings.Fields(`is_null is_not_null is_null_var is_not_null_var is_str is_bool is_int is_float is_num is_map is_array
	contains coalesce coalesce_ne map_get mget map_put mput`)

// TestNoFunctionHidesAMissingValue calls each function and operator with valid random arguments, and then replaces each argument in turn
// with something that is missing. The call must fail, or its result must be missing too or be marked as invented.
func TestNoFunctionHidesAMissingValue(t *testing.T) {
	random, all := testkit.Random(testkit.RandomSeed(t)), maps.Clone(functions)
	maps.Copy(all, operators)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		f, calls := all[name], [][]string{}
		write := func(arguments []string) string {
			if functions[name] == nil {
				return "(" + strings.Join(arguments, ") "+name+" (") + ")"
			}
			return name + "(" + strings.Join(arguments, ", ") + ")"
		}
		if rare := rareArguments[name]; rare != nil {
			calls = append(calls, rare)
		}
		for tries := 0; tries < 2000 && len(calls) < 12 && rareArguments[name] == nil; tries++ {
			arguments := make([]string, f.least+random.IntN(f.most-f.least+1))
			for i := range arguments {
				arguments[i] = usualArguments[random.IntN(len(usualArguments))]
			}
			if _, err := valueOf(write(arguments), false); err == nil {
				calls = append(calls, arguments)
			}
		}
		if len(calls) == 0 {
			t.Errorf("%s has no valid call: add one to rareArguments", name)
		}
		for _, valid := range calls {
			switch v, err := valueOf(write(valid), false); {
			case err != nil && !strings.HasPrefix(name, "schema_"):
				t.Errorf("%s: %v", write(valid), err)
			case v.IsInvented():
				t.Errorf("%s is marked as invented", write(valid))
			}
			for i := range valid {
				for _, missing := range []string{"payload.nope", "payload.z", "'a' + payload.nope", "strlen(str(payload.nope))", "['a', payload.nope]"} {
					text := write(slices.Replace(slices.Clone(valid), i, i+1, missing))
					v, err := valueOf(text, false)
					// A function that keeps, counts or encodes the elements of a list, or reads a JSON null, alters nothing.
					isFaithful := missing[0] == '[' && !strings.Contains(v.Text(), "undefined") || name == "jq" && missing == "payload.z"
					if err == nil && v.Kind() > Null && !v.IsInvented() && !isFaithful && !slices.Contains(handlesMissing, name) {
						t.Errorf("%s gives %s", text, v.Text())
					}
				}
			}
		}
	}
}

func TestInventedValues(t *testing.T) {
	for expression, want := range map[string]bool{
		`upper(nth(2, split('id-' + nope, '-')))`:          true,
		`coalesce('id-' + nope, 'x')`:                      true,
		`'id-' + coalesce(nope, payload.nope)`:             true,
		`concat(['id-', str(nope)])`:                       true,
		`map_get('k', '{"k":"' + nope + '"}')`:             true,
		`CASE WHEN true THEN 'id-' + nope END`:             true,
		`'id-' + coalesce(nope, 'x')`:                      false,
		`coalesce('x', 'id-' + nope)`:                      false,
		`map_get('a', payload.o, 'id-' + nope)`:            false,
		`map_get('a', map_put('b', str(nope), payload.o))`: false,
		`first(['x', 'id-' + nope])`:                       false,
		`first(json_decode(json_encode(['x', nope])))`:     false,
		`'id-' + 'undefined'`:                              false,
		`CASE WHEN 'a' + nope = 'b' THEN 1 ELSE 2 END`:     false,
	} {
		if v, err := valueOf(expression, false); err != nil || v.IsInvented() != want {
			t.Errorf("%s: got %v and %v, want %v", expression, v.IsInvented(), err, want)
		}
	}
}

func TestSubbitsOfAShortFrame(t *testing.T) {
	const frame = "0109C4FF"
	for _, options := range []string{"", ", 'integer', 'signed', 'little'", ", 'bits'", ", 'float'"} {
		for size := range len(frame)/2 + 1 {
			text := "subbits(hexstr2bin('" + frame[:2*size] + "'), 9, 16" + options + ")"
			if v, err := valueOf(text, false); err != nil || (v.Kind() == Undefined) != (size < 3) {
				t.Errorf("%s: got %s and %v", text, v.Text(), err)
			}
		}
	}
	if v, err := valueOf("subbits(hexstr2bin('0109'), 9, 16)", true); err != nil || v.Int() != 9 {
		t.Errorf("an imported rule gets %s and %v, want 9 as in EMQX", v.Text(), err)
	}
}
