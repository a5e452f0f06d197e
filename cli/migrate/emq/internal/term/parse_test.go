package term

import (
	"reflect"
	"strings"
	"testing"
)

const someTerms = "% a comment\n{allow, {'and', [a@b, 12]}, <<\"é\"/utf8>>, [\"a\\\\.\\s%\" \"b\", {}]}.\n[]."

func TestParse(t *testing.T) {
	got, err := Parse(someTerms)
	want := []any{Tuple{Atom("allow"), Tuple{Atom("and"), List{Atom("a@b"), int64(12)}}, "é", List{`a\. %b`, Tuple{}}}, List{}}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %#v, %v", got, err)
	}
	for _, text := range []string{"a.\n{a}", "a.\n{a,}.", "a.\n\"a.", "a.\nVar.", "a.\n<<1>>.", "a.\n\"\\x41\".", "a.\n" + strings.Repeat("[", 1_000_000)} {
		if _, err := Parse(text); err == nil || !strings.HasPrefix(err.Error(), "line 2") {
			t.Errorf("%.20q: got %v", text, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(someTerms)
	f.Fuzz(func(t *testing.T, text string) {
		if terms, err := Parse(text); err == nil && len(terms) > strings.Count(text, ".") {
			t.Errorf("got %d terms", len(terms))
		}
	})
}
