// Package logging creates the loggers of a node. It implements the keys log.level, log.format and log.connections, the
// priorities of the systemd journal, and the log file of a mosquitto.conf.
package logging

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

// HidesWarnings reports whether a value of log.level keeps warnings out of the log.
func HidesWarnings(level string) bool { return levels[level] > slog.LevelWarn }

// Loggers holds the loggers of a node. It is safe for concurrent use.
type Loggers struct {
	Log    *slog.Logger // subject to log.level
	Always *slog.Logger // ignores log.level; for the start, the shutdown and security warnings

	level  *slog.LevelVar
	buffer *logbuf.Writer // nil if the program has supplied its own logger
	file   *logFile       // nil unless the node runs a mosquitto.conf

	logsConnections atomic.Bool
	connections     loglimit.Keyed[string] // by client ID
}

// New returns the loggers for a configuration. They write to out through a buffer, or to standard output if out is nil.
// If the program has its own logger, they write to that instead, without a buffer.
func New(cfg *config.Config, own *slog.Logger, out io.Writer) *Loggers {
	l := &Loggers{level: new(slog.LevelVar), Always: own}
	if own == nil {
		if out == nil {
			out = os.Stdout
		}
		logger := func(w io.Writer) *slog.Logger { return newLogger(w, cfg) }
		if logbuf.IsJournal(out) {
			logger = func(w io.Writer) *slog.Logger { return newLogger(priorityWriter{w}, cfg) }
		}
		if m := cfg.Mosquitto(); m != nil {
			if l.file = (&logFile{output: out}); m.LogFile != "" {
				logger = func(w io.Writer) *slog.Logger { return newLogger(w, cfg) }
			}
			out = l.file
		}
		l.buffer = logbuf.New(out, func(dropped int64) []byte {
			var line bytes.Buffer
			logger(&line).Warn("log lines dropped: the log output was blocked, too slow or failing",
				"node", cfg.String("node.name"), "dropped", dropped)
			return line.Bytes()
		})
		l.Always = logger(l.buffer)
	}
	l.Log = slog.New(leveled{l.Always.Handler(), l.level})
	l.Configure(cfg)
	l.Reopen(cfg)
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

// Flush waits a limited time for buffered lines to be written.
func (l *Loggers) Flush() {
	if l.buffer != nil {
		l.buffer.Flush()
	}
}

// Dropped returns the number of lines that were lost.
func (l *Loggers) Dropped() int64 {
	if l.buffer == nil {
		return 0
	}
	return l.buffer.Dropped()
}

// Configure applies log.level and log.connections.
func (l *Loggers) Configure(cfg *config.Config) {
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

// A RetryLog logs the failures of an operation that is retried. It leaves out an error that repeats the previous one.
type RetryLog struct{ last string }

// Warn logs a failure, unless the previous one had the same error.
func (r *RetryLog) Warn(log *slog.Logger, message string, err error) {
	if err.Error() != r.last {
		r.last = err.Error()
		log.Warn(message, "err", err)
	}
}

// NewWarningLogger returns a logger that writes only warnings and errors, without times.
func NewWarningLogger(w io.Writer) *slog.Logger {
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: slog.LevelWarn, ReplaceAttr: func(groups []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return formatAttr(groups, a)
	}}))
}
