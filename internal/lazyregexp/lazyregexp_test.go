package lazyregexp

import "testing"

func TestCompilesOnceAtFirstUse(t *testing.T) {
	New("(") // would panic if it were compiled here
	digits := New(`^\d+$`)
	if first := digits(); first != digits() || !first.MatchString("42") {
		t.Error("want the same, working expression from each call")
	}
}
