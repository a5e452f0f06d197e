package simulation

import (
	"net/netip"
	"testing"
	"time"
)

func TestBanOutlastsWrongClockOfLoneMember(t *testing.T) {
	runCluster(t, 1, map[string]string{"cluster.start_wait": "5s", "cluster.replication.copies": "1"}, func(w *world) {
		a, b, _ := w.leaderFirst()
		w.command(a, "banned", "add", "client_id", "banned", "--until", "1h")
		w.command(a, "banned", "add", "client_id", "briefly", "--until", "10s")
		time.Sleep(3 * time.Second)
		w.noteFault("all nodes crash")
		w.kill(w.members...)
		a.ClockOffset = 2 * time.Hour
		a.Engine.Store(nil)
		a.start()
		time.Sleep(15 * time.Second)
		isBanned := func(id string) bool { return a.Engine.Load().Banned(id, "", netip.Addr{}) }
		if !isBanned("banned") || isBanned("other") {
			w.t.Errorf("alone: got the bans %t and %t, want only the first", isBanned("banned"), isBanned("other"))
		}
		b.start()
		time.Sleep(10 * time.Second)
		if !isBanned("banned") || isBanned("briefly") {
			w.t.Errorf("with a second clock: got the bans %t and %t, want only the first", isBanned("banned"), isBanned("briefly"))
		}
	})
}
