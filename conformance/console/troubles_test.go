//go:build integration

package console

import (
	"bufio"
	"context"
	"fmt"
	"net/netip"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/inproc"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

// slowDisk delays each sync.
type slowDisk struct {
	store.FS
	delay atomic.Int64
}

type slowFile struct {
	store.File
	disk *slowDisk
}

func (d *slowDisk) Open(name string) (store.File, error) {
	f, err := d.FS.Open(name)
	return slowFile{f, d}, err
}

func (f slowFile) Sync() error {
	time.Sleep(time.Duration(f.disk.delay.Load()))
	return f.File.Sync()
}

// TestFiveTroubles: among 20,000 clients the first page names each trouble, and one click leads to it. How long that
// took is logged; the test of that name in impl/diagnosis holds the minute, on a clock of its own.
func TestFiveTroubles(t *testing.T) {
	t.Parallel()
	browser, script := programs(t)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	disk := &slowDisk{FS: store.SystemFS()}
	n := nodetest.Run(t, node.Options{
		StoreOptions: func(o *store.Options) { o.FS = disk },
		Settings: map[string]string{
			"cluster.listen": "off", "auth.user.1.username": "mallory", "auth.user.1.password": "right",
			"mqtt.allow_anonymous": "true", // the fleet has no logins, and stays connected when the plugin is loaded
		},
	})
	fleet, err := n.Engine().AddListener(engine.ListenerOptions{Name: "fleet", Protocol: "mqtt:inproc"}) // needs no descriptors
	must(err)
	for i := range 20_000 - 2 {
		c, err := inproc.Dial(fleet, engine.ConnInfo{Peer: netip.MustParseAddrPort("127.0.0.1:1")}, nil)
		must(err)
		must(c.Send(&packet.Connect{ClientID: fmt.Sprint("meter-", i)}))
	}
	address := n.Addr("mqtt:tcp external")
	deaf, err := testclient.Open(address, packet.Connect{ClientID: "deaf-reader", SessionExpiry: 3600})
	must(err)
	defer deaf.Close()
	must(deaf.Send(&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: "plant/speed", QoS: 1}}}))
	plant, err := testclient.Dial(address, packet.Connect{ClientID: "plant"})
	must(err)
	defer plant.Close()
	must(n.Plugins().Load(t.Context(), "auth_username"))

	var faults sync.WaitGroup
	defer faults.Wait()
	ctx, cancel := context.WithTimeout(t.Context(), 7*testkit.Timeout)
	defer cancel()
	every := func(d time.Duration, f func()) {
		faults.Go(func() {
			for tick := time.Tick(d); ctx.Err() == nil; <-tick {
				f()
			}
		})
	}
	login := func(id, password string) {
		hello := packet.Connect{ClientID: id, Username: "mallory", HasUsername: true, Password: []byte(password), HasPassword: true}
		if c, err := testclient.Open(address, hello); err == nil {
			c.Close()
		}
	}
	cmd := exec.CommandContext(ctx, script, "troubles.mjs", browser, "http://"+n.Addr("http dashboard"))
	cmd.Stderr = t.Output()
	out, err := cmd.StdoutPipe()
	must(err)
	must(cmd.Start())
	lines := bufio.NewScanner(out)
	lines.Scan()

	disk.delay.Store(int64(300 * time.Millisecond))
	flood := slices.Repeat([]packet.Packet{&packet.Publish{Topic: []byte("plant/flood")}}, 1000)
	every(100*time.Millisecond, func() {
		_ = plant.Send(flood...) // if not, the page lacks a line
		plant.Begin("plant/speed", 1, false, "12")
	})
	every(time.Second, func() { login("door", "wrong") })
	every(time.Second, func() { login("loose-wire", "right") })
	for lines.Scan() {
		t.Log(lines.Text())
	}
	must(cmd.Wait())
}
