//go:build integration

package features

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/cli/migrate"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

// The two publishers of a move.
const (
	atOld = iota
	atNew
)

// fleet is devices with durable sessions at a mosquitto, and the book of their messages.
type fleet struct {
	t       *testing.T
	old     *mosquitto
	devices []account
	repeats atomic.Int64
}

// account counts the messages for a device by publisher. Each has its number as payload.
type account struct {
	sent [2]int // the publisher's
	got  [2]int // the device's
}

// hello is that of a device. Ten share a user.
func (f *fleet) hello(i int) packet.Connect {
	h := durable(fmt.Sprint("dev", i), packet.V311+packet.Version(i%2))
	h.Username, h.HasUsername, h.Password, h.HasPassword = fmt.Sprint("user", i/10), true, fmt.Append(nil, "password", i/10), true
	return h
}

func (f *fleet) service(address, id string) client {
	h := f.hello(0)
	h.ClientID, h.CleanStart = id, true
	return nodetest.Dial(f.t, address, h)
}

// newFleet has n devices away with three messages each, and a retained message for every tenth.
func newFleet(t *testing.T, n int) *fleet {
	f, passwords := &fleet{t: t, devices: make([]account, n)}, filepath.Join(t.TempDir(), "passwords")
	var lines []byte
	for i := range n / 10 {
		lines = fmt.Appendf(lines, "user%d:password%[1]d\n", i)
	}
	testkit.Must(t, os.WriteFile(passwords, lines, 0o600))
	testkit.Must(t, exec.Command(testkit.Program(t, "mosquitto_passwd"), "-U", passwords).Run())
	f.old = startMosquitto(t, "password_file "+passwords)
	f.each(func(i int) error {
		return f.visit(i, f.old.address, false, func(c *testclient.Client) error { return c.Subscribe(fmt.Sprint("to/", i), 1) })
	})
	c := f.service(f.old.address, "filler")
	for i := range n {
		for _, wait := range []func() error{f.send(c, atOld, i), f.send(c, atOld, i), f.send(c, atOld, i)} {
			testkit.Must(t, wait())
		}
		if i%10 == 0 {
			c.Retain(fmt.Sprint("state/", i), fmt.Sprint(i))
		}
	}
	return f
}

func (f *fleet) send(c client, publisher, i int) (wait func() error) {
	f.devices[i].sent[publisher]++
	return c.Begin(fmt.Sprint("to/", i), 1, false, fmt.Sprint(publisher, f.devices[i].sent[publisher]))
}

// each does something for all devices, 50 at a time.
func (f *fleet) each(do func(i int) error) {
	var next atomic.Int64
	var all sync.WaitGroup
	for range 50 {
		all.Go(func() {
			for i := int(next.Add(1)) - 1; i < len(f.devices) && !f.t.Failed(); i = int(next.Add(1)) - 1 {
				if err := do(i); err != nil {
					f.t.Errorf("device %d: %v", i, err)
				}
			}
		})
	}
	all.Wait()
	if f.t.Failed() {
		f.t.FailNow()
	}
}

// visit connects a device for as long as do takes, and books what it gets.
func (f *fleet) visit(i int, address string, present bool, do func(*testclient.Client) error) error {
	c, err := testclient.Dial(address, f.hello(i))
	if err != nil {
		return err
	}
	err = do(c)
	if c.Ack.SessionPresent != present {
		err = fmt.Errorf("session present is %v", !present)
	}
	defer c.Close()
	_ = c.Send(&packet.Disconnect{}) // else it is over already. Not Leave, which throws away what comes meanwhile
	for <-c.Over(); err == nil && len(c.Messages()) > 0; {
		err = f.book(i, c)
	}
	return err
}

// book takes a message, which may be a repeat and must not skip one.
func (f *fleet) book(i int, c *testclient.Client) error {
	m, err := c.Message()
	var publisher, number int
	if err == nil {
		_, err = fmt.Sscan(m.Payload, &publisher, &number)
	}
	switch got := &f.devices[i].got[publisher]; {
	case err != nil:
	case number <= *got:
		f.repeats.Add(1)
	case number == *got+1:
		*got++
	default:
		err = fmt.Errorf("message %d of publisher %d comes behind %d", number, publisher, *got)
	}
	return err
}

// fetch is a visit until the device has so many of each publisher.
func (f *fleet) fetch(i int, address string, want [2]int) error {
	return f.visit(i, address, true, func(c *testclient.Client) (err error) {
		for got := &f.devices[i].got; err == nil && (got[atOld] < want[atOld] || got[atNew] < want[atNew]); {
			err = f.book(i, c)
		}
		return err
	})
}

// migrate runs the command on the files of mosquitto.
func (f *fleet) migrate(b *broker, verb string) string {
	var out bytes.Buffer
	command, begin := migrate.Command(), time.Now()
	command.SetOut(&out)
	command.SetErr(&out)
	command.SetArgs([]string{verb, filepath.Join(f.old.dir, "conf"), "--data-dir", b.Settings["node.data_dir"]})
	if err := command.ExecuteContext(f.t.Context()); err != nil {
		f.t.Fatalf("%v\n%s", err, &out)
	}
	f.t.Logf("migrate %s took %v:\n%s", verb, time.Since(begin), &out)
	return out.String()
}

// settle wants every message that was acknowledged, and every retained one.
func (f *fleet) settle(b *broker) {
	f.each(func(i int) error {
		if m := b.Engine().RetainedOf(fmt.Sprint("state/", i)); i%10 == 0 && (m == nil || string(m.Payload) != fmt.Sprint(i)) {
			return fmt.Errorf("its retained message is %v", m)
		}
		if a := f.devices[i]; a.got != a.sent {
			return f.fetch(i, b.Address(), a.sent)
		}
		return nil
	})
	var sum [2]int
	for _, a := range f.devices {
		sum[atOld], sum[atNew] = sum[atOld]+a.got[atOld], sum[atNew]+a.got[atNew]
	}
	f.t.Logf("%d devices have %d messages that mosquitto acknowledged and %d of the node; %d came twice", len(f.devices), sum[atOld], sum[atNew], f.repeats.Load())
	hello := f.hello(0)
	hello.Password = []byte("wrong")
	if _, err := testclient.Open(b.Address(), hello); err == nil {
		f.t.Error("a wrong password is taken")
	}
}

// TestMoveUnderTraffic is the move of docs/guides/migration.md, with a publisher at each broker all the while.
func TestMoveUnderTraffic(t *testing.T) {
	n := 1000
	if os.Getenv("LACEWING_SOAK") != "" {
		n = 10000
	} else if testing.Short() {
		n = 100
	}
	f := newFleet(t, n)
	b := start(t, adopting(f.old.address, bothWays(f.old.address)...)...)
	b.awaitLink(f.old.address)
	var traffic sync.WaitGroup
	var over atomic.Bool
	stop := func() { over.Store(true); traffic.Wait() }
	defer stop()
	publish := func(publisher int, address string) {
		c, dice := f.service(address, "publisher"), rand.New(rand.NewPCG(uint64(publisher), 0))
		traffic.Go(func() {
			for ; !over.Load() && !t.Failed(); time.Sleep(20 * time.Second / time.Duration(max(n, 1000))) {
				if err := f.send(c, publisher, dice.IntN(n))(); err != nil {
					t.Error(err)
				}
			}
		})
	}
	publish(atOld, f.old.address)
	f.old.save()
	f.migrate(b, "run")
	publish(atNew, b.Address())
	begin := time.Now()
	f.each(func(i int) error {
		if i%10 == 0 { // it is at the old broker until the last moment
			if err := f.fetch(i, f.old.address, [2]int{atOld: 3}); err != nil {
				return err
			}
		}
		return f.fetch(i, b.Address(), [2]int{atOld: 3})
	})
	t.Logf("the devices came over in %v: %+v", time.Since(begin), b.Engine().Handovers())
	stop()
	f.old.save()
	if out := f.migrate(b, "status"); b.Engine().PendingImports() != nil || !strings.Contains(out, "sessions at the old broker: 0") {
		t.Error("somebody is still there")
	}
	testkit.Must(t, b.Plugins().Unload(t.Context(), "adopt"))
	f.settle(b)
}

// TestMoveAtAStop has run bring the queues, twice, from a mosquitto that is switched off.
func TestMoveAtAStop(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 200)
	f.old.end(syscall.SIGTERM)
	b := start(t)
	f.migrate(b, "run")
	b.Restart()
	f.migrate(b, "run")
	if s, _ := b.Engine().Session("dev7"); s.QueueLen != 3 {
		t.Errorf("got %+v, want three that wait", s)
	}
	f.settle(b)
}
