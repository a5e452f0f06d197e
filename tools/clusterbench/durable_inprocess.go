//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/tools/internal/proc"
)

// withEngine calls f while an engine with a store on disk runs in this process.
func (b *bench) withEngine(f func(*engine.Engine, *engine.Listener, *store.Disk) error) (err error) {
	dir := filepath.Join(b.work, "inside")
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	disk, err := store.Open(store.Options{Dir: dir})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, disk.Close()) }()
	z := engine.DefaultZone()
	z.AdaptInflight = true // as on a node
	settings := engine.DefaultSettings()
	settings.SysInterval, settings.SysHeartbeat = 0, 0
	e, err := engine.New(engine.Options{Store: disk, Settings: &settings, Zones: map[string]engine.Zone{engine.DefaultZoneName: z}})
	if err != nil {
		return err
	}
	l, err := e.AddListener(engine.ListenerOptions{Name: "inside", Protocol: "mqtt:tcp"})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(b.ctx)
	ended := make(chan error, 1)
	go func() { ended <- e.Run(ctx) }()
	defer func() {
		cancel()
		err = errors.Join(err, <-ended)
	}()
	return f(e, l, disk)
}

// inProcess measures the engine and the store without sockets: n publishers send to an offline persistent session. The
// difference from the baseline is the broker's own cost.
func (b *bench) inProcess(n int) (s ackSample, err error) {
	err = b.withEngine(func(e *engine.Engine, l *engine.Listener, disk *store.Disk) (err error) {
		s, err = b.publishInProcess(e, l, disk, n)
		return err
	})
	return s, err
}

func (b *bench) publishInProcess(e *engine.Engine, l *engine.Listener, disk *store.Disk, n int) (s ackSample, err error) {
	drivers := []*driver{newDriver(e, 1), newDriver(e, n)}
	sub, err := drivers[0].open(l, "sub", false)
	if err != nil {
		return s, err
	}
	<-drivers[0].ready
	sub.feed((&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: "t/#", QoS: 1}}}).Append(nil, packet.V311))
	<-drivers[0].ready
	sub.c.Closed(drivers[0].b, nil)
	drivers[0].b.Flush()
	d := drivers[1]
	for i := range n {
		p, err := d.open(l, fmt.Sprint("pub", i), true)
		if err != nil {
			return s, err
		}
		p.m = (&packet.Publish{Topic: []byte(fmt.Sprint("t/", i)), QoS: 1, PacketID: 1, Payload: make([]byte, b.payload)}).Append(nil, packet.V311)
	}
	used, err := proc.Read(os.Getpid())
	if err != nil {
		return s, err
	}
	before := e.Metrics()[engine.MessagesReceived]
	written := disk.Stats().CommittedBytes
	begin := time.Now()
	d.run(b.ctx, b.seconds)
	took := time.Since(begin)
	count := e.Metrics()[engine.MessagesReceived] - before
	usedAfter, err := proc.Read(os.Getpid())
	if err != nil {
		return s, err
	}
	s.p50, s.p99 = percentiles(d.times)
	s.rate = float64(count) / took.Seconds()
	s.cpu = float64((usedAfter.CPU - used.CPU).Microseconds()) / float64(count)
	s.bytes = float64(disk.Stats().CommittedBytes-written) / float64(count)
	return s, nil
}

// driver feeds packets to the connections that have received a response, in batches, like an event loop.
type driver struct {
	b     *engine.Batch
	ready chan *localConn // connections whose last packet has been answered
	times []time.Duration
}

// localConn is a connection without a network transport.
type localConn struct {
	d    *driver
	c    *engine.Conn
	m    []byte
	sent time.Time
	held atomic.Int32 // positive while the engine wants no input
}

func newDriver(e *engine.Engine, n int) *driver {
	return &driver{b: e.NewBatch(), ready: make(chan *localConn, n+1)}
}

// open sends CONNECT. The connection becomes ready when CONNACK arrives.
func (d *driver) open(l *engine.Listener, id string, clean bool) (*localConn, error) {
	p, err := d.accept(l)
	if err != nil {
		return nil, err
	}
	p.feed((&packet.Connect{Version: packet.V311, ClientID: id, CleanStart: clean}).Append(nil, packet.V311))
	return p, nil
}

func (d *driver) accept(l *engine.Listener) (p *localConn, err error) {
	p = &localConn{d: d}
	p.c, err = l.Accept(engine.ConnInfo{}, p)
	return p, err
}

func (p *localConn) feed(m []byte) {
	p.stage(m)
	p.d.b.Flush()
}

// stage is feed without the flush. The engine may resume a connection a moment after it has written the response.
func (p *localConn) stage(m []byte) {
	for p.held.Load() > 0 {
		runtime.Gosched()
	}
	if p.c.Feed(p.d.b, m) == engine.Hold {
		p.held.Add(1)
	}
}

// Write receives the broker's response.
func (p *localConn) Write(bufs [][]byte) (n int, err error) {
	for _, b := range bufs {
		n += len(b)
	}
	p.d.ready <- p // never blocks: each connection has one packet in flight
	return n, nil
}

func (p *localConn) Resume() { p.held.Add(-1) }
func (p *localConn) Close()  {}

// run publishes on each connection as soon as it is ready, for the given duration.
func (d *driver) run(ctx context.Context, long time.Duration) {
	begin := time.Now()
	for ctx.Err() == nil {
		p := <-d.ready
		now := time.Now()
		if now.Sub(begin) > long {
			return
		}
		for more := true; more; {
			if !p.sent.IsZero() {
				d.times = append(d.times, now.Sub(p.sent))
			}
			p.sent = now
			p.c.Feed(d.b, p.m)
			select {
			case p = <-d.ready:
			default:
				more = false
			}
		}
		d.b.Flush()
	}
}
