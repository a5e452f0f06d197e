package host

import (
	"fmt"
	"net"
	"os"
	"strconv"
	"time"
)

// A Notifier implements systemd's sd_notify protocol: it sends datagrams of KEY=VALUE lines to the socket that
// NOTIFY_SOCKET names. If the variable is not set, it does nothing.
type Notifier struct{ conn net.Conn }

// The supervisor does not time out a slow start or stop as long as the node keeps extending the timeout.
const (
	ExtendBy    = 60 * time.Second // length of one extension
	extendEvery = 15 * time.Second
	// minStartCPU is the share of one CPU below which a start counts as hung. A start that loads data uses more.
	minStartCPU = 0.01
)

// NewNotifier connects to the supervisor, if there is one.
func NewNotifier() *Notifier {
	name := os.Getenv("NOTIFY_SOCKET") // a leading @ is the abstract namespace, which package net supports
	if name == "" {
		return &Notifier{}
	}
	conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: name, Net: "unixgram"})
	if err != nil {
		return &Notifier{} // the node runs without a supervisor
	}
	return &Notifier{conn}
}

func (n *Notifier) send(format string, args ...any) {
	if n.conn != nil {
		fmt.Fprintf(n.conn, format, args...) // an error means that the supervisor is gone
	}
}

// Ready reports that the node has started.
func (n *Notifier) Ready(status string) { n.send("READY=1\nSTATUS=%s\n", status) }

// Alive resets the supervisor's watchdog.
func (n *Notifier) Alive() { n.send("WATCHDOG=1\n") }

// Stopping reports that the node is shutting down, which may take up to timeout.
func (n *Notifier) Stopping(timeout time.Duration) {
	n.send("STOPPING=1\nSTATUS=stopping\nEXTEND_TIMEOUT_USEC=%d\n", (timeout + ExtendBy).Microseconds())
}

// Extend asks the supervisor to wait for the given time from now.
func (n *Notifier) Extend(by time.Duration) { n.send("EXTEND_TIMEOUT_USEC=%d\n", by.Microseconds()) }

// Starting keeps extending the start timeout while the process uses CPU time, which used reports. Calling end stops it.
func (n *Notifier) Starting(used func() time.Duration) (end func()) {
	if n.conn == nil {
		return func() {}
	}
	n.send("STATUS=starting\n")
	n.Extend(ExtendBy)
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		tick := time.NewTicker(extendEvery)
		defer tick.Stop()
		for last := used(); ; {
			select {
			case <-stop:
				return
			case <-tick.C:
			}
			now := used()
			if (now - last).Seconds() >= minStartCPU*extendEvery.Seconds() {
				n.Extend(ExtendBy)
			}
			last = now
		}
	}()
	return func() { close(stop); <-stopped }
}

// WatchdogInterval returns how often to call Alive, or 0 if the supervisor has no watchdog.
func (n *Notifier) WatchdogInterval() time.Duration {
	us, err := strconv.ParseInt(os.Getenv("WATCHDOG_USEC"), 10, 64)
	if n.conn == nil || err != nil || us <= 0 {
		return 0
	}
	if pid := os.Getenv("WATCHDOG_PID"); pid != "" && pid != strconv.Itoa(os.Getpid()) {
		return 0
	}
	return time.Duration(us) * time.Microsecond / 2
}

// Close closes the connection to the supervisor.
func (n *Notifier) Close() {
	if n.conn != nil {
		n.conn.Close() // nothing is buffered
	}
}
