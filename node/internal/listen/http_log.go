package listen

import (
	"log/slog"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/internal/tlsnames"
)

// httpErrorLog is the error log of an HTTP server, which reports failed TLS handshakes nowhere else.
type httpErrorLog struct {
	log        *slog.Logger
	handshakes loglimit.Limiter
}

// Write logs one line: a failed handshake as a rate-limited warning, all else at debug level.
func (l *httpErrorLog) Write(p []byte) (int, error) {
	line := strings.TrimSpace(string(p))
	detail, handshake := strings.CutPrefix(line, "http: TLS handshake error from ")
	peer, cause, _ := strings.Cut(detail, ": ")
	healthCheck := cause == "EOF" || strings.HasSuffix(cause, "connection reset by peer")
	if handshake && !healthCheck {
		if suppressed, ok := l.handshakes.Allow(time.Minute); ok {
			l.log.Warn("TLS handshake failed", "peer", peer, "err", tlsnames.Expand(cause), loglimit.Key, suppressed)
			return len(p), nil
		}
	}
	l.log.Debug("HTTP server error", "err", line)
	return len(p), nil
}
