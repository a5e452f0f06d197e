package raftstore

import (
	"net/netip"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestBanOnTheEarlierSpellingOfASubject(t *testing.T) {
	const earlier, present = "CN=pump,1.2.840.113549.1.9.1=#0c03614062", "CN=pump,1.2.840.113549.1.9.1=a@b"
	for _, as := range []string{BanUsername, BanClientID} {
		s, now := open(t, Options{}), time.Unix(1000, 0)
		testkit.Must(t, s.PutBan(t.Context(), Ban{As: as, Who: earlier, Until: 2000, Disconnect: true, DropsWill: true}))
		if n := testing.AllocsPerRun(10, func() { s.View().Banned("c", "pump", netip.Addr{}, now) }); n > 0 {
			t.Errorf("the check of an ordinary name allocates %v times", n)
		}
		for _, c := range []struct {
			name string
			at   time.Time
			want bool
		}{{present, now, true}, {earlier, now, true}, {present + "c", now, false}, {present, time.Unix(2000, 0), false}} {
			client := Subject{Username: c.name}
			if as == BanClientID {
				client = Subject{ClientID: c.name}
			}
			v := s.View()
			_, isBanned := v.Banned(client.ClientID, client.Username, netip.Addr{}, c.at)
			_, isBannedFolded := v.BannedFolded(client.ClientID, client.Username, c.at)
			if got := [...]bool{isBanned, isBannedFolded, v.Disconnects(client, now, c.at), v.DropsWill(client, c.at)}; got != [...]bool{c.want, c.want, c.want, c.want} {
				t.Errorf("%s %q at %d: got %v, want %t", as, c.name, c.at.Unix(), got, c.want)
			}
		}
	}
}
