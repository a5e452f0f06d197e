package clients

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestListCountsTheRowsThatPassTheFilter(t *testing.T) {
	b := newBroker(t, "a")
	for i := range 6 {
		b.connect(t, fmt.Sprint("c", i), i%2 == 0)
	}
	for _, c := range []struct {
		f     Filter
		total int
		page2 []string
	}{
		{Filter{}, 6, []string{"c2", "c3"}},
		{Filter{State: api.Offline}, 3, []string{"c5"}},
		{Filter{ClientIDs: []string{"c4", "c1", "c1", "x", "c0"}}, 3, []string{"c4"}},
		{Filter{ClientIDs: []string{"c0", "c1"}, Usernames: []string{"User of c1"}}, 1, nil},
		{Filter{LikeUsername: "user"}, 0, nil},
		{Filter{Address: netip.MustParseAddr("192.0.2.7"), LikeClientID: "c"}, 3, []string{"c4"}},
	} {
		p, err := b.List(t.Context(), "", c.f, admin.Window{Page: 2, Size: 2})
		testkit.Must(t, err)
		if got := conv.Map(p.Rows, func(e Entry) string { return e.ClientID }); p.Total != c.total || !slices.Equal(got, c.page2) {
			t.Errorf("%+v: got %q of %d, want %q of %d", c.f, got, p.Total, c.page2, c.total)
		}
	}
}

// BenchmarkFilteredPage gets a page of 100 rows from 100,000 clients.
func BenchmarkFilteredPage(b *testing.B) {
	n := newBroker(b, "a")
	for i := range 100000 {
		n.connect(b, fmt.Sprintf("device-%08d", i), i%10 > 0)
	}
	for name, f := range map[string]Filter{"none": {}, "substring": {LikeUsername: "99"}, "state": {State: api.Online}} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if p, err := n.List(b.Context(), "", f, admin.Window{Page: 20, Size: 100}); err != nil || len(p.Rows) != 100 {
					b.Fatal(len(p.Rows), err)
				}
			}
		})
	}
}
