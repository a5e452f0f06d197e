package features

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// mosquitto is a process of that broker.
type mosquitto struct {
	t                     testing.TB
	program, dir, address string
	process               *testkit.Process
}

// startMosquitto takes further lines of its configuration.
func startMosquitto(t testing.TB, lines ...string) *mosquitto {
	t.Helper()
	program := testkit.Program(t, "mosquitto")
	me, err := user.Current()
	testkit.Must(t, err)
	m := &mosquitto{t: t, program: program, dir: t.TempDir(), address: testkit.Address(t)}
	_, port, _ := net.SplitHostPort(m.address)
	testkit.Must(t, os.WriteFile(filepath.Join(m.dir, "conf"), fmt.Appendf(nil,
		"user %s\nlistener %s 127.0.0.1\nallow_anonymous true\npersistence true\nmax_queued_messages 1000000\nset_tcp_nodelay true\nlog_type error\n%s\n",
		me.Username, port, strings.Join(lines, "\n")), 0o600))
	m.start()
	return m
}

func (m *mosquitto) start() {
	m.t.Helper()
	cmd := exec.Command(m.program, "-c", "conf")
	cmd.Dir, cmd.Stderr = m.dir, m.t.Output()
	m.process = testkit.Serve(m.t, cmd, func() error {
		c, err := testclient.Open(m.address, packet.Connect{CleanStart: true})
		if err != nil {
			return err
		}
		return c.Close()
	})
}

func (m *mosquitto) end(s syscall.Signal) {
	_ = m.process.Cmd.Process.Signal(s) // it may have exited
	_, err := m.process.Wait()
	testkit.Must(m.t, err)
}

// save has it write what it has. It acknowledges from memory: a kill without this loses and repeats by itself.
func (m *mosquitto) save() {
	m.t.Helper()
	file := filepath.Join(m.dir, "mosquitto.db")
	testkit.Must(m.t, os.RemoveAll(file))
	testkit.Must(m.t, m.process.Cmd.Process.Signal(syscall.SIGUSR1))
	testkit.Eventually(m.t, "mosquitto has saved", func() bool { _, err := os.Stat(file); return err == nil })
}

// line is the network to a remote broker.
type line struct {
	address string
	slow    atomic.Int64 // so many pieces are delayed

	mu    sync.Mutex
	down  bool
	conns []net.Conn
}

func newLine(t testing.TB, to string) *line {
	t.Helper()
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	l := &line{address: socket.Addr().String()}
	t.Cleanup(func() { socket.Close(); l.set(false) })
	go func() {
		for {
			near, err := socket.Accept()
			if err != nil {
				return
			}
			l.join(near, to)
		}
	}()
	return l
}

func (l *line) join(near net.Conn, to string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.down {
		if far, err := net.Dial("tcp", to); err == nil {
			l.conns = append(l.conns, near, far)
			go l.carry(near, far)
			go l.carry(far, near)
			return
		}
	}
	near.Close()
}

func (l *line) carry(from, to net.Conn) {
	defer to.Close()
	for buf := make([]byte, 4000); ; { // so that a cut falls into packets
		n, err := from.Read(buf)
		if l.slow.Add(-1) >= 0 {
			time.Sleep(50 * time.Millisecond)
		}
		if _, werr := to.Write(buf[:n]); err != nil || werr != nil {
			return
		}
	}
}

// set cuts all connections, and says whether new ones get through.
func (l *line) set(up bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.conns {
		c.Close()
	}
	l.down, l.conns = !up, nil
}
