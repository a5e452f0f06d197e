package raftstore

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

func TestBannedRanges(t *testing.T) {
	s, now := open(t, Options{}), time.Unix(1000, 0)
	for _, b := range []Ban{
		{Who: "10.1.2.3/16", Disconnect: true}, {Who: "10.2.0.0/16"}, {Who: "::ffff:10.2.0.0/112"}, {Who: "10.0.0.0/8", Until: 1000},
		{Who: "2001:DB8::/32"}, {Who: "192.0.2.1/32"},
	} {
		b.As = BanIPAddress
		testkit.Must(t, s.PutBan(t.Context(), b))
	}
	s = reopen(t, s)
	check := func(want string) {
		t.Helper()
		var got []string
		for text := range strings.FieldsSeq("10.1.9.9 ::ffff:10.2.0.1 10.3.0.1 2001:db8:1::1%eth0 2001:db9::1 a01::1 192.0.2.1 192.0.2.2") {
			a := netip.MustParseAddr(text)
			if b, banned := s.View().Banned("", "", a, now); banned {
				got = append(got, b.Who)
			}
			if s.View().Disconnects(Subject{Addr: a}, now, now) {
				got = append(got, "disconnects")
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("got %v, want %s", got, want)
		}
	}
	check("10.1.0.0/16 disconnects 10.2.0.0/16 2001:db8::/32 192.0.2.1")
	testkit.Must(t, s.DeleteBan(t.Context(), BanIPAddress, "10.1.2.3/16"))
	check("10.2.0.0/16 2001:db8::/32 192.0.2.1")
	testkit.Must(t, s.DeleteBan(t.Context(), BanIPAddress, "10.2.0.0/16"))
	if got := tree.Len(s.View().s.banLengths); got != 2 {
		t.Errorf("got %d prefix lengths to look up, want 2", got)
	}
}
