// Package logbuf keeps a slow, blocked or broken log destination from stopping the program that writes to it.
package logbuf

import (
	"bytes"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// MaxBytes is the most that a Writer buffers.
	MaxBytes = 4 << 20
	// FlushTimeout is how long [Writer.Flush] waits.
	FlushTimeout = 2 * time.Second
	// batchBytes limits how many bytes of lines are combined into one write. Linux does not interleave writes of up to
	// this size with those of other processes on the same pipe.
	batchBytes = 4096
)

// A Writer buffers lines and writes them to a destination from another goroutine, which runs only while lines are
// buffered. Lines that do not fit in the buffer, or that the destination rejects, are dropped and counted. When
// output resumes, a line in their place reports how many are missing.
type Writer struct {
	dest    io.Writer
	gapLine func(dropped int64) []byte
	dropped atomic.Int64

	mu       sync.Mutex
	queue    []batch
	size     int           // bytes in queue
	overflow int64         // lines dropped since the last one that was queued
	drained  chan struct{} // closed when the goroutine exits; nil if none is running
	stalled  bool          // a Flush has timed out, and no write has returned since

	// These fields belong to the goroutine.
	unreported int64 // dropped lines that no gap line has reported yet
	midLine    bool  // a failed write left part of a line at the destination
}

// batch is a run of whole lines.
type batch struct {
	droppedBefore int64
	text          []byte
}

// New returns a Writer for dest. gapLine formats the line that reports dropped lines, including its newline.
func New(dest io.Writer, gapLine func(dropped int64) []byte) *Writer {
	return &Writer{dest: dest, gapLine: gapLine}
}

// Write buffers or drops p, which must consist of whole lines. It never blocks and never fails.
func (w *Writer) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch last := len(w.queue) - 1; {
	case w.size+len(p) > MaxBytes:
		w.overflow += countLines(p)
		w.dropped.Add(countLines(p))
	case last >= 0 && w.overflow == 0 && len(w.queue[last].text)+len(p) <= batchBytes:
		w.queue[last].text = append(w.queue[last].text, p...)
		w.size += len(p)
	default:
		w.queue = append(w.queue, batch{w.overflow, bytes.Clone(p)})
		w.size, w.overflow = w.size+len(p), 0
	}
	if w.drained == nil {
		w.drained = make(chan struct{})
		go w.drain()
	}
	return len(p), nil
}

// Dropped returns the total number of dropped lines.
func (w *Writer) Dropped() int64 { return w.dropped.Load() }

// Flush waits until the buffer is empty, but at most for [FlushTimeout]. It does not wait again for a destination
// that has been blocked since an earlier Flush timed out.
func (w *Writer) Flush() {
	w.mu.Lock()
	drained, stalled := w.drained, w.stalled
	w.mu.Unlock()
	if drained == nil || stalled {
		return
	}
	select {
	case <-drained:
	case <-time.After(FlushTimeout):
		w.mu.Lock()
		w.stalled = w.drained == drained
		w.mu.Unlock()
	}
}

func (w *Writer) drain() {
	for {
		b, ok := w.next()
		if !ok {
			return
		}
		if w.unreported += b.droppedBefore; w.unreported > 0 {
			if w.write(w.gapLine(w.unreported)) == 0 {
				w.unreported = 0
			}
		}
		lost := w.write(b.text)
		w.unreported += lost
		w.dropped.Add(lost)
	}
}

// next removes the oldest batch from the queue. If there is nothing left to write, the goroutine must exit.
func (w *Writer) next() (b batch, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stalled = false
	switch {
	case len(w.queue) > 0:
		b, w.queue[0] = w.queue[0], batch{}
		w.queue, w.size = w.queue[1:], w.size-len(b.text)
	case w.overflow > 0: // report the gap now, because another line may never come
		b.droppedBefore, w.overflow = w.overflow, 0
	default:
		close(w.drained)
		w.queue, w.drained = nil, nil
		return b, false
	}
	return b, true
}

// write sends text to the destination and returns the number of lines that did not arrive completely.
func (w *Writer) write(text []byte) (lost int64) {
	if len(text) == 0 {
		return 0
	}
	if w.midLine {
		if n, _ := w.dest.Write([]byte{'\n'}); n < 1 {
			return countLines(text)
		}
	}
	n, _ := w.dest.Write(text) // the count of lost lines is the only possible report
	n = max(n, 0)
	w.midLine = n > 0 && n < len(text) && text[n-1] != '\n'
	return countLines(text[n:])
}

func countLines(p []byte) int64 { return int64(bytes.Count(p, []byte{'\n'})) }
