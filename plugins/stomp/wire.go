package stomp

import (
	"errors"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
)

const (
	// sendTimeout is how long a write may make no progress before the client is disconnected.
	sendTimeout = 30 * time.Second
	// finalFrameTimeout is the time limit for writing the last frame.
	finalFrameTimeout = 2 * time.Second
)

// chanMutex is a mutex that may be held during blocking I/O. Unlike a sync.Mutex, waiting for it lets the clock of
// testing/synctest advance.
type chanMutex chan struct{}

func (t chanMutex) lock()   { t <- struct{}{} }
func (t chanMutex) unlock() { <-t }

// wire is the network side of a connection, including the heart-beats in both directions. One goroutine reads from it,
// and any goroutine may write.
type wire struct {
	nc          net.Conn
	readTimeout time.Duration // 0 means no timeout
	stalled     atomic.Bool   // nc was closed because of sendTimeout

	mu          chanMutex
	version     version       // guarded by mu, as are the fields below
	every       time.Duration // the interval of outgoing heart-beats
	beat        *time.Timer   // nil without outgoing heart-beats
	writeClosed bool          // further writes are discarded
}

// Read implements io.Reader. The heart-beat timeout covers only the time spent in Read, so a client that is being
// throttled does not time out.
func (w *wire) Read(p []byte) (int, error) {
	if w.readTimeout > 0 {
		_ = w.nc.SetReadDeadline(time.Now().Add(w.readTimeout)) // if it fails, so does Read
	}
	n, err := w.nc.Read(p)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = faultf(engine.ReasonKeepAlive, "Heart-beat missed")
	}
	return n, err
}

// open writes the first frame and starts the negotiated heart-beats. Only the reading goroutine may call it.
func (w *wire) open(f *frame, v version, h heartBeat) {
	w.mu.lock()
	defer w.mu.unlock()
	w.version, w.every, w.readTimeout = v, h.out, 2*h.in
	w.put(f.encode(v))
	if w.every > 0 && !w.writeClosed {
		w.beat = time.AfterFunc(w.every, func() {
			w.mu.lock()
			defer w.mu.unlock()
			w.put([]byte{'\n'})
		})
	}
}

// write writes f unless it is nil. It does not report errors: the reader detects a broken connection after it has
// handled the client's earlier frames.
func (w *wire) write(f *frame) {
	if f == nil {
		return
	}
	w.mu.lock()
	defer w.mu.unlock()
	if !w.writeClosed {
		w.put(f.encode(w.version))
	}
}

// finish writes the last frame, which may be nil.
func (w *wire) finish(f *frame) {
	defer time.AfterFunc(finalFrameTimeout, w.closeConn).Stop()
	w.mu.lock()
	defer w.mu.unlock()
	if f != nil {
		w.put(f.encode(w.version))
	}
	w.writeClosed = true
	if w.beat != nil {
		w.beat.Stop()
	}
}

// put writes bytes to the connection. mu is held.
func (w *wire) put(p []byte) {
	for len(p) > 0 && !w.writeClosed {
		_ = w.nc.SetWriteDeadline(time.Now().Add(sendTimeout)) // if it fails, so does Write
		n, err := w.nc.Write(p)
		p = p[n:]
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			w.writeClosed = err != nil
		} else if n == 0 {
			w.writeClosed = true
			w.stalled.Store(true)
			w.closeConn()
		}
	}
	if w.beat != nil && !w.writeClosed {
		w.beat.Reset(w.every)
	}
}

// closeConn closes the network connection, which interrupts reads and writes.
func (w *wire) closeConn() { _ = w.nc.Close() } // the connection is abandoned even if Close fails
