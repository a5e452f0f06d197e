//go:build linux && integration

package processes

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// load is one publisher and many subscribers that reconnect whenever their connection fails.
type load struct {
	t       *testing.T
	address string
	devices []*device

	mu    sync.Mutex
	acked []string // the payloads that the publisher got an acknowledgment for
}

// device is a subscriber with a persistent session.
type device struct {
	hello      packet.Connect
	qos        packet.QoS
	subscribed atomic.Bool
	unreleased map[uint16]bool // QoS 2 packet identifiers

	mu                       sync.Mutex
	got                      map[string]int
	reconnects, sessionsLost int
}

const retryInterval = 200 * time.Millisecond

func startLoad(t *testing.T, address string) *load {
	l := &load{t: t, address: address}
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	repeat := func(f func(context.Context) error) {
		wg.Go(func() {
			for ctx := t.Context(); ctx.Err() == nil; {
				_ = f(ctx) // any failure is answered by reconnecting
				select {
				case <-ctx.Done():
				case <-time.After(retryInterval):
				}
			}
		})
	}
	for i := range 12 {
		d := &device{qos: packet.QoS(1 + i%2), unreleased: map[uint16]bool{}, got: map[string]int{}}
		d.hello = packet.Connect{Version: packet.V311, ClientID: fmt.Sprint("device", i)}
		if i%4 >= 2 {
			d.hello.Version, d.hello.SessionExpiry = packet.V5, 3600
		}
		l.devices = append(l.devices, d)
		repeat(func(ctx context.Context) error { return d.run(ctx, address) })
	}
	for _, d := range l.devices {
		testkit.Eventually(t, d.hello.ClientID+" is subscribed", d.subscribed.Load)
	}
	// A SUBACK does not wait long for a slow node, so the count starts once a message has reached everybody.
	next := 0
	repeat(func(ctx context.Context) error { return l.publish(ctx, &next) })
	for _, d := range l.devices {
		testkit.Eventually(t, d.hello.ClientID+" receives", func() bool {
			d.mu.Lock()
			defer d.mu.Unlock()
			return len(d.got) > 0
		})
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.acked = nil
	return l
}

func (l *load) publish(ctx context.Context, next *int) error {
	c, err := testclient.Dial(l.address, packet.Connect{ClientID: "publisher", CleanStart: true})
	if err != nil {
		return err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		*next++
		payload := fmt.Sprint(*next)
		if err := c.Publish("fleet/command", 2, false, payload); err != nil {
			return err
		}
		l.mu.Lock()
		l.acked = append(l.acked, payload)
		l.mu.Unlock()
		<-tick.C
	}
}

// run connects once and receives until the connection fails.
func (d *device) run(ctx context.Context, address string) error {
	c, err := testclient.Open(address, d.hello)
	if err != nil {
		return err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	if d.subscribed.Load() {
		d.mu.Lock()
		d.reconnects++
		if !c.Ack.SessionPresent {
			d.sessionsLost++
		}
		d.mu.Unlock()
	}
	if !d.subscribed.Load() || !c.Ack.SessionPresent {
		err = c.Send(&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: "fleet/#", QoS: d.qos}}})
	}
	for err == nil {
		var p packet.Packet
		switch p, err = c.Next(testkit.Timeout); p := p.(type) {
		case *packet.Suback:
			d.subscribed.Store(true)
		case *packet.Publish:
			d.mu.Lock()
			if !d.unreleased[p.PacketID] {
				d.got[string(p.Payload)]++
			}
			d.mu.Unlock()
			kind := packet.TypePuback
			if p.QoS == 2 {
				kind, d.unreleased[p.PacketID] = packet.TypePubrec, true
			}
			err = c.Send(&packet.Ack{Kind: kind, PacketID: p.PacketID})
		case *packet.Ack:
			delete(d.unreleased, p.PacketID)
			err = c.Send(&packet.Ack{Kind: packet.TypePubcomp, PacketID: p.PacketID})
		}
	}
	return err
}

func (l *load) acknowledged() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.acked
}

func (l *load) awaitPublished(n int) {
	n += len(l.acknowledged())
	testkit.Eventually(l.t, "messages are acknowledged", func() bool { return len(l.acknowledged()) >= n })
}

// awaitDelivery waits until every device has a new message and all earlier ones.
func (l *load) awaitDelivery() {
	l.t.Helper()
	l.awaitPublished(2)
	acked := l.acknowledged()
	testkit.Retry(l.t, func() error {
		for _, d := range l.devices {
			if err := d.has(acked); err != nil {
				return err
			}
		}
		return nil
	})
}

func (d *device) has(payloads []string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.sessionsLost > 0 {
		return testkit.Final(fmt.Errorf("%s lost its session", d.hello.ClientID))
	}
	for _, p := range payloads {
		if n := d.got[p]; n == 0 || n > 1 && d.qos == 2 {
			return fmt.Errorf("%s got message %s %d times with QoS %d", d.hello.ClientID, p, n, d.qos)
		}
	}
	return nil
}

func (l *load) check() {
	reconnects := 0
	for _, d := range l.devices {
		d.mu.Lock()
		reconnects += d.reconnects
		d.mu.Unlock()
	}
	if reconnects < len(l.devices) {
		l.t.Errorf("%d reconnects, want at least one for each of the %d devices", reconnects, len(l.devices))
	}
	l.t.Logf("%d reconnects, %d acknowledged deliveries", reconnects, len(l.acknowledged())*len(l.devices))
}
