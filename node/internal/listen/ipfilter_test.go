package listen

import (
	"log/slog"
	"net"
	"net/http"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
)

// forbidding is a listener whose first connections a firewall forbids.
type forbidding struct {
	net.Listener
	left atomic.Int32
}

func (l *forbidding) Accept() (net.Conn, error) {
	if l.left.Add(-1) >= 0 {
		return nil, &net.OpError{Op: "accept", Err: os.NewSyscallError("accept4", syscall.EPERM)}
	}
	return l.Listener.Accept()
}

// TestForbiddenConnection serves others after a connection that could not be taken.
func TestForbiddenConnection(t *testing.T) {
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	forbids := &forbidding{Listener: socket}
	forbids.left.Store(2)
	server := &http.Server{Handler: http.NotFoundHandler(), ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug)}
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(&ipFilter{Listener: forbids, log: slog.New(slog.DiscardHandler)}) }()
	answer, err := http.Get("http://" + socket.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	answer.Body.Close()
	if err := server.Close(); err != nil {
		t.Error(err)
	}
	if err := <-ended; err != http.ErrServerClosed {
		t.Errorf("got %v", err)
	}
}
