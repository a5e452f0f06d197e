package fold

import (
	"testing"
	"unicode"
)

func TestSpellingsOfOneName(t *testing.T) {
	for name, spellings := range map[string][]string{
		"ann":     {"ANN", "ánn", "a\u0301nn", " ann", "ann  ", "a\u200bnn", "an\u00adn", "\ufeffann", "ａｎｎ", "ann\u3000", "a\x01nn", "𝐚nn"},
		"ann lee": {"Ann  Lee", "ann\u00a0lee", "ann\tlee"},
		"straße":  {"STRASSE", "strase", "STRAẞE"},
		"søren":   {"soren", "SØREN"},
		"łukasz":  {"lukasz"},
		"æsa":     {"aesa"},
		"iris":    {"İRIS", "ırıs"},
		"pump1":   {"pump１", "pump١", "pump¹"},
		"σοφός":   {"ΣΟΦΟΣ"},
		"пётр":    {"ПЕТР"},
		"さくら":     {"サクラ", "ｻｸﾗ"},
		"한":       {"\u1112\u1161\u11ab"},
		"sensor😀": {"sensor😁"},
	} {
		for _, spelling := range spellings {
			if !Equal(name, spelling) || Name(name) != Name(spelling) {
				t.Errorf("%q has the key %q, want %q as for %q", spelling, Name(spelling), Name(name), name)
			}
		}
	}
}

func TestDifferentNamesStayApart(t *testing.T) {
	seen := map[string]string{}
	for _, name := range []string{"", "ann", "an", "anna", "ann1", "ann-1", "ann_1", "ann.1", "анн", "张三", "李四", "한", "하", "कु", "क"} {
		if other, ok := seen[Name(name)]; ok {
			t.Errorf("%q and %q have the same key", name, other)
		}
		seen[Name(name)] = name
	}
}

func TestKeyIsStableAndIgnoresCase(t *testing.T) {
	for r := rune(0); r <= 0x1ffff; r++ {
		key := Name(string(r))
		if again := Name(key); again != key {
			t.Errorf("%U: key %+q folds again to %+q", r, key, again)
		}
		if r < 0x1000 && !Equal(string(r), string(unicode.SimpleFold(r))) && r != 0x345 && unicode.SimpleFold(r) != 0x345 {
			t.Errorf("%U and %U have different keys", r, unicode.SimpleFold(r))
		}
	}
}

func TestAppendKeepsPrefix(t *testing.T) {
	if got := string(Append([]byte("Ass"), "SSo")); got != "Assso" {
		t.Errorf("got %q, want Assso", got)
	}
}
