// Package transport moves bytes between the network and the engine, which does no I/O itself.
//
// A [Driver] owns all connections. A [Listener] is one bound address, with its access rules and its PROXY protocol
// and TLS settings.
//
// On Linux, accepted connections run on epoll event loops. In each round, a loop reads its ready sockets into one
// shared buffer, feeds the input to the engine, and then writes each connection's output once. An idle connection
// therefore needs no buffer and no goroutine. On other systems, and for a net.Conn passed to [Driver.Carry], each
// connection has its own goroutine. DESIGN.md explains these choices.
package transport

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/overload"
)

// ErrClosed is returned by operations on a closed Driver, Listener or connection.
var ErrClosed = errors.New("transport: closed")

// ErrDescriptors means that a connection was rejected because the remaining file descriptors are reserved for other
// parts of the program.
var ErrDescriptors = errors.New("transport: descriptor limit reached")

// Options configures a Driver. The zero value is valid.
type Options struct {
	// Logger receives rejections and failures, at most one line of each kind every ten seconds. Nil discards them.
	Logger *slog.Logger
	// Loops is the number of event loops. 0 means GOMAXPROCS minus one, and at least one. A low descriptor limit or MemoryLimit reduces that default.
	Loops int
	// MemoryLimit is the memory that the program may use, in bytes. 0 means that it is unknown.
	MemoryLimit uint64
	// Goroutines serves every connection with its own goroutine, as on systems without epoll.
	Goroutines bool
	// Network, if not nil, opens the listeners in place of the operating system. It implies Goroutines.
	Network interface {
		Listen(network, address string) (net.Listener, error)
	}
	// ReadBuffer is the size in bytes of each loop's shared read buffer, and so the most that is read from one
	// connection per round. 0 means 256 KiB.
	ReadBuffer int
	// ReserveFiles is the number of file descriptors that connections leave free for the API, storage and logs. 0
	// means 256, or a quarter of the process limit if that is less.
	ReserveFiles int
	// MaxHandshakes limits the TLS handshakes in progress. Twice as many connections may wait for their turn or for a
	// WebSocket upgrade. 0 means 16,384. A value above 1024 is capped at a sixth of the usable file descriptors.
	MaxHandshakes int
}

const (
	defaultReadBuffer = 256 << 10 // holds an inflight window of 32 messages of 4 KB with their headers
	defaultReserve    = 256
	defaultHandshakes = 16 << 10
	fewHandshakes     = 1024
)

// A Driver serves the connections of one engine. It is safe for concurrent use.
type Driver struct {
	eng   *engine.Engine
	log   *slog.Logger
	opts  Options
	loops *loops // nil when goroutines serve all connections
	files files

	handshakes *handshakes
	unwatch    func() // removes handshakes from the monitor of admissions

	mu        sync.Mutex
	closed    bool                   // under mu
	listeners map[*Listener]struct{} // under mu
	streams   map[*stream]struct{}   // under mu

	wg      sync.WaitGroup // tracks the goroutines of listeners and streams
	batchOf sync.Pool      // *engine.Batch values for short-lived goroutines
}

// An Endpoint is the engine's side of a connection, normally an *engine.Conn. The driver never calls its methods
// concurrently.
type Endpoint interface {
	Feed(b *engine.Batch, p []byte) engine.Next
	Writable(b *engine.Batch)
	Closed(b *engine.Batch, err error)
}

// An AcceptFunc accepts or rejects a connection, as engine.Listener.Accept does.
type AcceptFunc func(engine.ConnInfo, engine.Transport) (Endpoint, error)

// New starts a driver for e. The caller must call Close when done.
func New(e *engine.Engine, o Options) (*Driver, error) {
	if o.Loops < 0 || o.ReadBuffer < 0 || o.ReserveFiles < 0 || o.MaxHandshakes < 0 {
		return nil, errors.New("transport options must not be negative")
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.ReadBuffer == 0 {
		o.ReadBuffer = defaultReadBuffer
	}
	if o.MaxHandshakes == 0 {
		o.MaxHandshakes = defaultHandshakes
	}
	o.Goroutines = o.Goroutines || o.Network != nil
	d := &Driver{eng: e, log: o.Logger, opts: o,
		listeners: map[*Listener]struct{}{}, streams: map[*stream]struct{}{}}
	d.batchOf.New = func() any { return e.NewBatch() }
	d.files.setReserve(o.ReserveFiles)
	_, usable := d.files.limits()
	d.handshakes = newHandshakes(min(o.MaxHandshakes, max(fewHandshakes, usable/6)), e.Admission().Pace)
	stage := &overload.Stage{Step: overload.Handshake, Name: "TLS and WebSocket handshakes", Load: d.handshakes.load}
	d.unwatch = e.Admission().Monitor().Watch(stage)
	if !o.Goroutines {
		var err error
		if d.loops, err = startLoops(d); err != nil {
			// Kernels that only emulate Linux may lack epoll or eventfd.
			d.loops = nil
			d.log.Warn("event loops unavailable: using one goroutine per connection", "err", err)
		}
	}
	return d, nil
}

// MaxFiles returns the file descriptor limit of the process and the part of it that connections may use.
func (d *Driver) MaxFiles() (limit, usable int) { return d.files.limits() }

// Loops returns the number of event loops, which is 0 if goroutines serve all connections.
func (d *Driver) Loops() int {
	if d.loops == nil {
		return 0
	}
	return d.loops.count()
}

// Close closes all listeners and connections, reports each closed connection to the engine, and waits for the
// driver's goroutines. Call Engine.Close first, so that clients are disconnected gracefully. If ctx ends first, Close
// returns its error and the shutdown continues in the background. Close may be called more than once.
func (d *Driver) Close(ctx context.Context) error {
	d.mu.Lock()
	d.closed = true
	var ls []*Listener
	for l := range d.listeners {
		ls = append(ls, l)
	}
	d.mu.Unlock()
	var errs []error
	for _, l := range ls {
		errs = append(errs, l.Close())
	}
	d.mu.Lock()
	for s := range d.streams {
		s.Close()
	}
	d.mu.Unlock()
	d.handshakes.close()
	d.unwatch()
	done := make(chan struct{})
	go func() {
		defer close(done)
		if d.loops != nil {
			d.loops.stop()
		}
		d.wg.Wait()
		d.handshakes.wg.Wait()
	}()
	select {
	case <-done:
	case <-ctx.Done():
		errs = append(errs, fmt.Errorf("close connections: %w", ctx.Err()))
	}
	return errors.Join(errs...)
}

// start runs f on a goroutine that Close waits for. It returns false after Close.
func (d *Driver) start(f func()) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return false
	}
	d.wg.Go(f)
	return true
}

// withBatch calls f with a pooled batch and then flushes the batch.
func (d *Driver) withBatch(f func(b *engine.Batch)) {
	b := d.batchOf.Get().(*engine.Batch)
	f(b)
	b.Flush()
	d.batchOf.Put(b)
}

// files tracks how many file descriptors connections may use.
type files struct {
	reserve atomic.Int64
}

func (f *files) setReserve(n int) {
	if n == 0 {
		n = min(defaultReserve, fileLimit()/4)
	}
	f.reserve.Store(int64(n))
}

func (f *files) limits() (limit, usable int) {
	limit = fileLimit()
	return limit, max(0, limit-int(f.reserve.Load()))
}

// SetReserveFiles changes Options.ReserveFiles for future connections.
func (d *Driver) SetReserveFiles(n int) error {
	if n < 0 {
		return errors.New("the number of reserved file descriptors must not be negative")
	}
	d.files.setReserve(n)
	if d.loops != nil {
		d.loops.limitFiles()
	}
	return nil
}

// isTimeout reports whether err was caused by a deadline.
func isTimeout(err error) bool {
	var ne net.Error
	return errors.As(err, &ne) && ne.Timeout()
}
