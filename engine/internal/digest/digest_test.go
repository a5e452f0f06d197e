package digest

import "testing"

// The values are told between nodes of different versions, so they never change.
func TestText(t *testing.T) {
	for text, want := range map[string]uint64{"": 0xf52a15e9a9b5e89b, "a/b": 0x7a90cb644b87bd2d} {
		if got := Text(text); got != want {
			t.Errorf("%q: got %#x, want %#x", text, got, want)
		}
	}
}

func TestSet(t *testing.T) {
	var a, b Set
	for _, s := range []string{"a", "b", "c"} {
		a.Change(s, true)
	}
	a.Change("b", false)
	b.Change("c", true)
	if a == b {
		t.Error("different sets are equal")
	}
	b.Change("a", true)
	if a != b {
		t.Errorf("%+v and %+v are the same set", a, b)
	}
}
