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
	// sendTimeout is how long a client may take none of the bytes that wait for it.
	sendTimeout = 30 * time.Second
	// lastWords is how long it has for the last frame.
	finalFrameTimeout = 2 * time.Second
)

// chanMutex is a lock that is held while somebody is waited for. Unlike a mutex it lets time pass in testing/synctest.
type chanMutex chan struct{}

func (t chanMutex) lock()   { t <- struct{}{} }
func (t chanMutex) unlock() { <-t }

// wire is the client's side of a connection, with the heart-beats of both directions. One goroutine reads, any may write.
type wire struct {
	nc          net.Conn
	readTimeout time.Duration // after which a Read fails; 0: never
	stalled     atomic.Bool   // sendTimeout has closed nc

	mu          chanMutex
	version     version       // under turn, as those below
	every       time.Duration // between heart-beats
	beat        *time.Timer   // nil without them
	writeClosed bool          // nothing is written any more
}

// Read implements io.Reader. Only the time that it waits counts as silence, not that in which the client is held back.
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

// open writes the first frame, and begins to keep what it has agreed. The goroutine that reads calls it.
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

// write writes f unless it is nil. A failure is for the reader to find, behind what the client has sent before.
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

// put has the turn.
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

// closeConn ends all reading and writing.
func (w *wire) closeConn() { _ = w.nc.Close() } // it is given up either way
