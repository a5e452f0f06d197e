package cluster

import (
	"strings"
	"testing"
)

func TestCopiesFor(t *testing.T) {
	for _, c := range []struct {
		setting                   string
		members, wanted, possible int
	}{
		{AutoCopies, 2, 1, 1}, {AutoCopies, 4, 3, 3}, {AutoCopies, 9, 5, 5},
		{"1", 9, 1, 1}, {"3", 2, 3, 1}, {"3", 9, 3, 3}, {"5", 4, 5, 3},
	} {
		if wanted, possible := copiesFor(c.setting, c.members); wanted != c.wanted || possible != c.possible {
			t.Errorf("%s with %d members: got %d and %d, want %d and %d", c.setting, c.members, wanted, possible, c.wanted, c.possible)
		}
	}
}

func TestPlace(t *testing.T) {
	// A member is its ID, its rack or "-", and flags: h holds a copy, d is down, o is overdue. The host is a.
	for _, c := range []struct {
		name, members string
		copies        int
		want          string
	}{
		{"copies stay where they are", "a-h b- c-h d- e-h", 3, "ace"},
		{"a node that is down keeps its copy", "a-h b-hd c-h d-", 3, "abc"},
		{"an overdue node is replaced", "a-h b-hdo c-h d-", 3, "acd"},
		{"an overdue node stays without a spare", "a-h b-hdo c-h d-d", 3, "abc"},
		{"a node that is down gets no copy", "a-h b- c-d", 3, "ab"},
		{"running copies outlast a reduction", "a-h b-hd c-h d-hd e-h", 3, "ace"},
		{"one copy in each rack", "a1h b1 c1 d2 e3", 3, "ade"},
		{"a copy moves to a new rack", "a1h b1h c2h d3", 3, "acd"},
		{"at most two of five in a rack", "a1h b1h c1 d2 e2 f3", 5, "abdef"},
		{"too few racks", "a1h b1 c2", 3, "abc"},
		{"one copy", "a-h b-h c-h", 1, "a"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var members []candidate
			for m := range strings.FieldsSeq(c.members) {
				has := func(flag string) bool { return strings.Contains(m[2:], flag) }
				members = append(members, candidate{id: m[:1], rack: strings.Trim(m[1:2], "-"), holds: has("h"), up: !has("d"), overdue: has("o")})
			}
			if got := strings.Join(place("home", "a", c.copies, members), ""); got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

func TestRackWithQuorum(t *testing.T) {
	racks := map[string]string{"a": "1", "b": "1", "c": "2", "d": "3", "e": "1"}
	for voters, want := range map[string]string{"abc": "1", "acd": "", "axy": "", "abcdx": "", "abcde": "1"} {
		if got := rackWithQuorum(strings.Split(voters, ""), racks); got != want {
			t.Errorf("voters %s: got %q, want %q", voters, got, want)
		}
	}
}
