package node

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"math"
	"os"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/logbuf"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// levels maps the values of log.level to slog levels. slog defines only four of them.
var levels = map[string]slog.Level{
	"debug": slog.LevelDebug, "info": slog.LevelInfo, "notice": slog.LevelInfo + 2, "warning": slog.LevelWarn,
	"error": slog.LevelError, "critical": slog.LevelError + 4, "alert": slog.LevelError + 6,
	"emergency": slog.LevelError + 8, "none": slog.Level(math.MaxInt32),
}

// logging holds the loggers of a node.
type logging struct {
	level  *slog.LevelVar
	log    *slog.Logger   // subject to log.level
	always *slog.Logger   // ignores log.level; for the start, the shutdown and security warnings
	buffer *logbuf.Writer // nil if the program has supplied its own logger
	file   *logFile       // nil unless the node runs a mosquitto.conf

	logsConnections atomic.Bool
	connections     loglimit.Keyed[string] // by client ID
}

func newLogging(o Options) *logging {
	l := &logging{level: new(slog.LevelVar), always: o.Logger}
	if o.Logger == nil {
		out := o.Output
		if out == nil {
			out = os.Stdout
		}
		logger := func(w io.Writer) *slog.Logger { return newLogger(w, o.Config) }
		if logbuf.IsJournal(out) {
			logger = func(w io.Writer) *slog.Logger { return newLogger(priorityWriter{w}, o.Config) }
		}
		if m := o.Config.Mosquitto(); m != nil {
			if l.file = (&logFile{output: out}); m.LogFile != "" {
				logger = func(w io.Writer) *slog.Logger { return newLogger(w, o.Config) }
			}
			out = l.file
		}
		l.buffer = logbuf.New(out, func(dropped int64) []byte {
			var line bytes.Buffer
			logger(&line).Warn("log lines dropped: the log output was blocked, too slow or failing",
				"node", o.Config.String("node.name"), "dropped", dropped)
			return line.Bytes()
		})
		l.always = logger(l.buffer)
	}
	l.log = slog.New(leveled{l.always.Handler(), l.level})
	l.configure(o.Config)
	l.reopen(o.Config)
	return l
}

// newLogger returns a logger that writes all levels to w in the configured format.
func newLogger(w io.Writer, cfg *config.Config) *slog.Logger {
	opts := &slog.HandlerOptions{Level: slog.LevelDebug, ReplaceAttr: formatAttr}
	if cfg.String("log.format") == "json" {
		return slog.New(slog.NewJSONHandler(w, opts))
	}
	return slog.New(slog.NewTextHandler(w, opts))
}

// levelNames has the name and the syslog priority of each level, in ascending order.
var levelNames = []struct {
	from           slog.Level
	name, priority string
}{
	{math.MinInt32, "DEBUG", "<7>"}, {slog.LevelInfo, "INFO", "<6>"}, {slog.LevelInfo + 2, "NOTICE", "<5>"},
	{slog.LevelWarn, "WARNING", "<4>"}, {slog.LevelError, "ERROR", "<3>"}, {slog.LevelError + 4, "CRITICAL", "<2>"},
	{slog.LevelError + 6, "ALERT", "<1>"}, {slog.LevelError + 8, "EMERGENCY", "<0>"},
}

// priorityWriter prefixes each log line with the priority of its level, for the systemd journal. It relies on slog's
// handlers, which write one line per call, with only the time before the level.
type priorityWriter struct{ w io.Writer }

func (p priorityWriter) Write(line []byte) (int, error) {
	_, rest, _ := bytes.Cut(line, []byte(slog.LevelKey))
	rest = bytes.TrimLeft(rest, `=":`)
	priority := ""
	for _, l := range levelNames {
		if bytes.HasPrefix(rest, []byte(l.name)) {
			priority = l.priority
		}
	}
	_, err := p.w.Write(append([]byte(priority), line...))
	return len(line), err
}

// flush waits a limited time for buffered lines to be written.
func (l *logging) flush() {
	if l.buffer != nil {
		l.buffer.Flush()
	}
}

// dropped returns the number of lines that were lost.
func (l *logging) dropped() int64 {
	if l.buffer == nil {
		return 0
	}
	return l.buffer.Dropped()
}

func (l *logging) configure(cfg *config.Config) {
	l.level.Set(levels[cfg.String("log.level")])
	l.logsConnections.Store(cfg.Bool("log.connections"))
}

// leveled filters a handler by a level that can change at run time.
type leveled struct {
	slog.Handler
	level *slog.LevelVar
}

func (h leveled) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= h.level.Level() && h.Handler.Enabled(ctx, level)
}

func (h leveled) WithAttrs(attrs []slog.Attr) slog.Handler {
	return leveled{h.Handler.WithAttrs(attrs), h.level}
}

func (h leveled) WithGroup(name string) slog.Handler {
	return leveled{h.Handler.WithGroup(name), h.level}
}

// formatAttr writes the time in UTC with millisecond precision, names the levels that slog does not define, and
// rounds durations.
func formatAttr(groups []string, a slog.Attr) slog.Attr {
	if len(groups) > 0 {
		return a
	}
	switch a.Key {
	case slog.TimeKey:
		if a.Value.Kind() != slog.KindTime {
			return a // an ordinary attribute with the same key
		}
		return slog.String(slog.TimeKey, a.Value.Time().UTC().Format("2006-01-02T15:04:05.000Z"))
	case slog.LevelKey:
		level, ok := a.Value.Any().(slog.Level)
		if !ok {
			return a // as above
		}
		name := ""
		for _, l := range levelNames {
			if level >= l.from {
				name = l.name
			}
		}
		return slog.String(slog.LevelKey, name)
	}
	if a.Value.Kind() == slog.KindDuration {
		return slog.String(a.Key, a.Value.Duration().Round(time.Microsecond).String())
	}
	return a
}

// A retryLog logs the failures of an operation that is retried. It leaves out an error that repeats the previous one.
type retryLog struct{ last string }

func (r *retryLog) warn(log *slog.Logger, message string, err error) {
	if err.Error() != r.last {
		r.last = err.Error()
		log.Warn(message, "err", err)
	}
}
