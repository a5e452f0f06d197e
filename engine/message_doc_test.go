package engine

import (
	"os"
	"reflect"
	"regexp"
	"strings"
	"testing"
)

// go doc shows no fields or methods for an alias, so the comment of Message has to list them.
func TestMessageCommentListsItsMembers(t *testing.T) {
	source, err := os.ReadFile("message.go")
	if err != nil {
		t.Fatal(err)
	}
	var want []string
	for f := range reflect.TypeFor[Message]().Fields() {
		if f.IsExported() {
			want = append(want, f.Name+" +"+regexp.QuoteMeta(strings.ReplaceAll(f.Type.String(), "uint8", "byte")))
		}
	}
	for m := range reflect.TypeFor[*Message]().Methods() {
		want = append(want, `func \(m \*Message\) `+m.Name+`\(`)
	}
	for _, line := range want {
		if !regexp.MustCompile("//\t" + line).Match(source) {
			t.Errorf("the comment of Message has no line that matches %s", line)
		}
	}
}
