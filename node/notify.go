package node

import (
	"fmt"
	"net"
	"os"
	"strconv"
	"time"
)

// notifier speaks the readiness protocol of service supervisors: datagrams of
// KEY=VALUE lines to the socket that NOTIFY_SOCKET names. Without the variable it
// does nothing.
type notifier struct{ conn net.Conn }

// A start or a stop that takes longer than the supervisor allows is not ended while the node says in time that it goes on.
const (
	extendBy    = 60 * time.Second // until it has to say so again
	extendEvery = 15 * time.Second
	// worksAt is the share of a processor that a start takes at least while it gets on: it reads what is stored. One that hangs takes less.
	worksAt = 0.01
)

func newNotifier() *notifier {
	name := os.Getenv("NOTIFY_SOCKET") // a leading @ is the abstract name space, which net understands
	if name == "" {
		return &notifier{}
	}
	conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: name, Net: "unixgram"})
	if err != nil {
		return &notifier{} // nobody listens: the node runs all the same
	}
	return &notifier{conn}
}

func (n *notifier) send(format string, args ...any) {
	if n.conn != nil {
		fmt.Fprintf(n.conn, format, args...) // a supervisor that is gone cannot be told
	}
}

func (n *notifier) ready(status string) { n.send("READY=1\nSTATUS=%s\n", status) }
func (n *notifier) alive()              { n.send("WATCHDOG=1\n") }

// stopping says how long the stop may take.
func (n *notifier) stopping(most time.Duration) {
	n.send("STOPPING=1\nSTATUS=stopping\nEXTEND_TIMEOUT_USEC=%d\n", (most + extendBy).Microseconds())
}

// extend has the supervisor wait for so long.
func (n *notifier) extend(by time.Duration) { n.send("EXTEND_TIMEOUT_USEC=%d\n", by.Microseconds()) }

// starting has the supervisor wait for a start for as long as it gets on, until end is called. used is the processor time of this process.
func (n *notifier) starting(used func() time.Duration) (end func()) {
	if n.conn == nil {
		return func() {}
	}
	n.send("STATUS=starting\n")
	n.extend(extendBy)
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
			if (now - last).Seconds() >= worksAt*extendEvery.Seconds() {
				n.extend(extendBy)
			}
			last = now
		}
	}()
	return func() { close(stop); <-stopped }
}

// watchdog is how often the supervisor wants to hear alive; 0: never.
func (n *notifier) watchdog() time.Duration {
	us, err := strconv.ParseInt(os.Getenv("WATCHDOG_USEC"), 10, 64)
	if n.conn == nil || err != nil || us <= 0 {
		return 0
	}
	if pid := os.Getenv("WATCHDOG_PID"); pid != "" && pid != strconv.Itoa(os.Getpid()) {
		return 0
	}
	return time.Duration(us) * time.Microsecond / 2
}

func (n *notifier) close() {
	if n.conn != nil {
		n.conn.Close() // datagrams: nothing is lost
	}
}
