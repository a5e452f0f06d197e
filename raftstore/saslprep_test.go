package raftstore

import "testing"

func TestPrepared(t *testing.T) {
	for _, c := range []struct{ name, text, want string }{
		// RFC 4013, section 3
		{"soft hyphen", "I\u00adX", "IX"},
		{"no change", "user", "user"},
		{"case stays", "USER", "USER"},
		{"compatible letter", "\u00aa", "a"},
		{"Roman numeral", "\u2168", "IX"},
		{"refused: control character", "\u0007", "\u0007"},
		{"refused: both directions", "\u0627\u0031", "\u0627\u0031"},

		{"other space", "a\u00a0b", "a b"},
		{"composed", "e\u0301", "\u00e9"},
		{"younger than the tables", "\U0001f511 \u00aa", "\U0001f511 \u00aa"},
		{"no UTF-8", "\xff\u00aa", "\xff\u00aa"},
		{"nothing", "", ""},
	} {
		if got := Prepared(c.text); got != c.want {
			t.Errorf("%s: got %+q, want %+q", c.name, got, c.want)
		}
	}
}
