package topic

import (
	"math/rand/v2"
	"strings"
	"testing"
)

func TestFill(t *testing.T) {
	const no = "\x00"
	for _, c := range []struct {
		text, id, user                    string
		allow, deny, mount, filter, group string
	}{
		{"dev/%c/#", "pump", "", "dev/pump/#", "dev/pump/#", "dev/pump/#", "dev/pump/#", "dev/pump/#"},
		{"%u/%c", "pump", "joe", "joe/pump", "joe/pump", "joe/pump", "joe/pump", "joe/pump"},
		{"a/b", "#", "", "a/b", "a/b", "a/b", "a/b", "a/b"},
		{"dev/%c", "#", "", no, no, no, no, no},
		{"dev/%c", "+", "", no, no, no, no, no},
		{"dev/%c", "a+", "", no, no, no, no, no},
		{"dev/%c", "a/#", "", no, no, no, no, no},
		{"dev/%c", "a\x00", "", no, no, no, no, no},
		{"dev/%c", "a/b", "", no, "dev/a/b", no, "dev/a/b", no},
		{"%c/#", "$SYS", "", "$SYS/#", "$SYS/#", no, no, no},
		{"m/%c", "$SYS", "", "m/$SYS", "m/$SYS", "m/$SYS", "m/$SYS", "m/$SYS"},
		{"u/%u", "pump", "", no, no, no, no, no},
		{"%c/%u", "%u", "%c", "%u/%c", "%u/%c", "%u/%c", "%u/%c", "%u/%c"},
		{"x-%c/%cy/100%", "pump", "", "x-%c/%cy/100%", "x-%c/%cy/100%", "x-pump/pumpy/100%", "x-%c/%cy/100%", "x-%c/%cy/100%"},
		{"%%c/%d", "pump", "", "%%c/%d", "%%c/%d", "%pump/%d", "%%c/%d", "%%c/%d"},
	} {
		for _, u := range []struct {
			name string
			use  Use
			want string
		}{{"Allowing", Allowing, c.allow}, {"Denying", Denying, c.deny}, {"Mounting", Mounting, c.mount}, {"Making", Making, c.filter}, {"Grouping", Grouping, c.group}} {
			got, ok := Fill([]byte("0/"), c.text, Owner{c.id, c.user}, u.use)
			if ok != (u.want != no) || ok && string(got) != "0/"+u.want {
				t.Errorf("%s %q for %q, %q: got %q %v, want %q", u.name, c.text, c.id, c.user, got, ok, u.want)
			}
		}
	}
	for text, want := range map[string]bool{"a/%c": true, "%u": true, "a%c": false, "": false, "%": false} {
		if got := HasPlaceholder(text, Allowing); got != want {
			t.Errorf("HasPlaceholder(%q): got %v, want %v", text, got, want)
		}
	}
}

// FuzzFill: whatever clients call themselves, what is made of a valid filter has the wildcards that it had, and as many
// levels where a name is one.
func FuzzFill(f *testing.F) {
	f.Add("dev/%c/#", "#", "+")
	f.Add("%u/%c", "%u", "a/b")
	f.Fuzz(func(t *testing.T, text, id, user string) {
		if !ValidFilter(text) {
			return
		}
		for _, use := range []Use{Allowing, Denying, Mounting, Making, Grouping} {
			got, ok := Fill(nil, text, Owner{id, user}, use)
			if !ok {
				continue
			}
			wildcards := func(s string) int { return strings.Count(s, "+") + strings.Count(s, "#") }
			if wildcards(string(got)) != wildcards(text) || use&slashes == 0 && Levels(got) != Levels(text) || len(got) <= MaxLength && !ValidFilter(got) {
				t.Errorf("%q for %q, %q: got %q", text, id, user, got)
			}
		}
	})
}

// allNames gives every name of up to n levels of these.
func allNames(n int, levels ...string) (names []string) {
	last := []string{""}
	for range n {
		var next []string
		for _, begin := range last {
			for _, l := range levels {
				next = append(next, begin+"/"+l)
			}
		}
		names = append(names, next...)
		last = next
	}
	for i := range names {
		names[i] = names[i][1:]
	}
	return names
}

// TestCoversEqualsNaive: a filter covers another one when it matches all names that the other matches.
func TestCoversEqualsNaive(t *testing.T) {
	names := allNames(5, "a", "b", "other") // of more levels than the filters have
	rnd := rand.New(rand.NewPCG(3, 4))
	filter := func() string {
		n := make([]string, 1+rnd.IntN(3))
		for i := range n {
			n[i] = []string{"a", "b", "+"}[rnd.IntN(3)]
		}
		switch rnd.IntN(4) {
		case 0:
			n = append(n, "#")
		case 1:
			n[len(n)-1] = "#"
		}
		return strings.Join(n, "/")
	}
	covered := 0
	for range 3000 {
		one, other := filter(), filter()
		want := true
		for _, n := range names {
			if naiveMatch(other, n) && !naiveMatch(one, n) {
				want = false
				break
			}
		}
		if got := Covers(one, other); got != want {
			t.Fatalf("Covers(%q, %q): got %v, want %v", one, other, got, want)
		}
		if want {
			covered++
			if !MatchDollar(one, other) {
				t.Fatalf("%q covers %q and does not match it", one, other)
			}
		}
	}
	if covered < 100 {
		t.Errorf("%d pairs only were covered: the test proves little", covered)
	}
	for _, c := range []struct {
		filter, other string
		want          bool
	}{{"#", "$SYS/#", true}, {"+/a", "$x/a", true}, {"$SYS/#", "#", false}, {"a/#", "a", true}, {"a/#", "a/#", true}, {"+/#", "#", true}, {"/#", "/+", true}} {
		if got := Covers(c.filter, c.other); got != c.want {
			t.Errorf("Covers(%q, %q): got %v, want %v", c.filter, c.other, got, c.want)
		}
	}
}
