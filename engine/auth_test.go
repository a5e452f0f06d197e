package engine

import (
	"slices"
	"strings"
	"testing"
)

type authorizeFunc func() Verdict

func (f authorizeFunc) Authorize(*ClientInfo, Action, string) Verdict { return f() }

// TestAuthOrder adds three of each kind that have a place by name and two that have none, and looks who is asked when.
func TestAuthOrder(t *testing.T) {
	e, err := New(Options{})
	if err != nil {
		t.Fatal(err)
	}
	var rights []string
	add := func(name string, sequence int) (remove func()) {
		undo := e.AddAuthenticator(name, sequence, authFunc(func(*ConnectRequest) Decision { return Decision{} }))
		also := e.AddAuthorizer(name, sequence,
			authorizeFunc(func() Verdict { rights = append(rights, name); return Ignore }))
		return func() { undo(); also() }
	}
	want := func(when, order string) {
		t.Helper()
		names := strings.Fields(order)
		if got := e.AuthOrder(); !slices.Equal(got, names) {
			t.Errorf("%s: got authenticators %q, want %q", when, got, names)
		}
		rights = nil
		e.Authorized(&ClientInfo{ClientID: "c"}, ActionPublish, "t")
		if !slices.Equal(rights, names) {
			t.Errorf("%s: got authorizers %q, want %q", when, rights, names)
		}
	}
	add("last", -1)
	add("own", 0)
	removeA := add("a", 0)
	add("b", 7)
	add("c", 0)
	want("by sequence numbers", "b c a own last")
	e.SetAuthOrder("a", "later", "b", "c")
	want("by names", "own a b c last")
	removeA()
	add("later", 0)
	want("one added that had a place", "own later b c last")
	add("a", 0)
	want("one added again", "own a later b c last")
	e.SetAuthOrder("c", "b", "a", "later")
	want("another order", "own c b a later last")
	e.SetAuthOrder()
	want("without names", "b a later c own last")
}
