package engine

import (
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"testing"
	"unsafe"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

func wantSameRows[T comparable](t *testing.T, what string, indexed, all iter.Seq[T], keep func(T) bool) {
	t.Helper()
	want := slices.DeleteFunc(slices.Collect(all), func(row T) bool { return !keep(row) })
	if got := slices.Collect(indexed); !slices.Equal(got, want) {
		t.Fatalf("%s:\ngot  %v\nwant %v", what, got, want)
	}
}

func TestIndexesAgreeWithAScan(t *testing.T) {
	w, random := newWorld(t), rand.New(rand.NewPCG(1, 2))
	users := []string{"ann", "ANN", "bob", " "}
	filters := []string{"t", "t/+", "$local/t", "$share/g/t", "$queue/t", "$share/g/t/+"}
	for range 400 {
		id := fmt.Sprint("c", random.IntN(12))
		var options []func(*packet.Connect)
		if random.IntN(5) > 0 {
			options = append(options, as(users[random.IntN(len(users))]))
		}
		if random.IntN(3) > 0 {
			options = append(options, persistent)
		}
		if random.IntN(4) == 0 {
			_ = w.e.KickAndDrop(id) // the session may not exist
		}
		c := w.connect(packet.V5, id, options...)
		c.subscribe(filters[random.IntN(len(filters))], 0)
		if random.IntN(2) == 0 {
			c.hangUp()
		}

		all := w.e.Labels("")
		for _, names := range [][]string{users[:1], users[1:2], users[3:], users} {
			wantSameRows(t, fmt.Sprint(names), w.e.LabelsOfUsers(names...), all, func(c ClientLabels) bool { return slices.Contains(names, c.Username) })
		}
		wantSameRows(t, "connected", w.e.LabelsIn(ConnectedClients, ""), all, func(c ClientLabels) bool { return c.Connected })
		wantSameRows(t, "offline", w.e.LabelsIn(OfflineClients, ""), all, func(c ClientLabels) bool { return !c.Connected })
		for _, name := range filters {
			wantSameRows(t, name, w.e.SubscriptionsTo(name), w.e.SubscriptionsFrom(""), func(u SubscriptionInfo) bool { return u.Filter == name || u.Name() == name })
		}
	}
	for c := range w.e.Labels("") {
		_ = w.e.KickAndDrop(c.ClientID)
	}
	if n := len(w.e.sessions.byUser); n > 0 {
		t.Errorf("%d usernames remain in the index", n)
	}
}

func TestSharedUsernameAndFilterAreFoundByAScan(t *testing.T) {
	w := newWorld(t)
	w.connect(packet.V5, "other", as("bob")).subscribe("other", 0)
	for i := range searchStep + 1 {
		w.connect(packet.V5, fmt.Sprint("c", i), as("fleet")).subscribe("all", 0)
	}
	wantSameRows(t, "fleet", w.e.LabelsOfUsers("fleet"), w.e.Labels(""), func(c ClientLabels) bool { return c.Username == "fleet" })
	wantSameRows(t, "all", w.e.SubscriptionsTo("all"), w.e.SubscriptionsFrom(""), func(u SubscriptionInfo) bool { return u.Filter == "all" })
}

func TestSessionStaysInItsSizeClass(t *testing.T) {
	const sizeClass, allocatorHeader = 704, 8 // the next class has 768 bytes
	if size := unsafe.Sizeof(Session{}); size > sizeClass-allocatorHeader {
		t.Errorf("a Session takes %d bytes, want at most %d", size, sizeClass-allocatorHeader)
	}
}
