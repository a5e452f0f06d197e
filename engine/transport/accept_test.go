package transport

import (
	"log/slog"
	"os"
	"syscall"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// TestAcceptErrors: what concerns one connection does not keep the others waiting, unless
// there is no end to it.
func TestAcceptErrors(t *testing.T) {
	for _, c := range []struct {
		errno syscall.Errno
		goes  int   // how often it goes on at once
		other int64 // refusals counted until then
	}{
		{syscall.EPERM, maxAcceptFailures - 1, maxAcceptFailures}, // a firewall
		{syscall.EPROTO, maxAcceptFailures - 1, maxAcceptFailures},
		{syscall.ENETDOWN, maxAcceptFailures - 1, maxAcceptFailures},
		{syscall.EHOSTUNREACH, maxAcceptFailures - 1, maxAcceptFailures},
		{syscall.EMFILE, 0, 1},
		{syscall.ENFILE, 0, 1},
		{syscall.ENOBUFS, 0, 1},
		{syscall.ENOMEM, 0, 1},
	} {
		l := &Listener{d: &Driver{log: slog.New(slog.DiscardHandler)}, logLimits: map[error]*loglimit.Limiter{errOther: {}}}
		l.set.Store(&setup{})
		fails, goes := 0, 0
		for l.handleAcceptError(os.NewSyscallError("accept", c.errno), &fails) {
			goes++
		}
		if goes != c.goes || l.Refused().Other != c.other || fails != 0 {
			t.Errorf("%v: went on %d times, want %d; %d refusals counted, want %d", c.errno, goes, c.goes, l.Refused().Other, c.other)
		}
	}
}
