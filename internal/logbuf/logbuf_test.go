package logbuf_test

import (
	"fmt"
	"io"
	"math"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/logbuf"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// output is a destination that can block, or accept only a limited number of bytes.
type output struct {
	testkit.Log
	open chan struct{} // writes block until it is closed
	room int
}

func newOutput() (*output, *logbuf.Writer) {
	o := &output{open: make(chan struct{}), room: math.MaxInt}
	return o, logbuf.New(o, func(dropped int64) []byte { return fmt.Appendf(nil, "gap %d\n", dropped) })
}

func (o *output) Write(p []byte) (int, error) {
	<-o.open
	n, _ := o.Log.Write(p[:min(len(p), o.room)])
	o.room -= n
	if n < len(p) {
		return n, syscall.ENOSPC
	}
	return n, nil
}

func TestFlushWritesAllLinesInOrder(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		o, w := newOutput()
		close(o.open)
		var want strings.Builder
		for i := range 5000 {
			fmt.Fprintln(io.MultiWriter(w, &want), "line", i)
		}
		w.Flush()
		if o.String() != want.String() || w.Dropped() != 0 {
			t.Errorf("got %d bytes and %d dropped lines, want %d bytes", len(o.String()), w.Dropped(), want.Len())
		}
	})
}

func TestBlockedOutputDropsAndReportsTheGap(t *testing.T) {
	for name, after := range map[string]string{"no further line": "", "a line that still fits": "x\n"} {
		t.Run(name, func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) {
				o, w := newOutput()
				fmt.Fprintln(w, "first")
				synctest.Wait()
				line := strings.Repeat("a", logbuf.MaxBytes/4-2) + "\n"
				for range 7 {
					io.WriteString(w, line)
				}
				if after != "" {
					io.WriteString(w, after)
				}
				began := time.Now()
				w.Flush()
				w.Flush()
				if took := time.Since(began); took != logbuf.FlushTimeout || w.Dropped() != 3 {
					t.Errorf("two flushes took %v with %d dropped lines, want %v and 3", took, w.Dropped(), logbuf.FlushTimeout)
				}
				close(o.open)
				synctest.Wait()
				fmt.Fprintln(w, "last")
				w.Flush()
				if got, want := strings.ReplaceAll(o.String(), line, "L\n"), "first\nL\nL\nL\nL\ngap 3\n"+after+"last\n"; got != want {
					t.Errorf("got %.100q, want %q", got, want)
				}
			})
		})
	}
}

func TestFailingOutputCostsOnlyLines(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		o, w := newOutput()
		close(o.open)
		o.room = len("one\ntw")
		for _, lines := range []string{"one\ntwo\nthree\n", "four\n"} {
			io.WriteString(w, lines)
			w.Flush()
		}
		o.room = math.MaxInt
		fmt.Fprintln(w, "five")
		w.Flush()
		if got, want := o.String(), "one\ntw\ngap 3\nfive\n"; got != want || w.Dropped() != 3 {
			t.Errorf("got %q and %d dropped lines, want %q and 3", got, w.Dropped(), want)
		}
	})
}
