package backend

import (
	"context"
	"log/slog"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// LimitedLogger returns a logger for failures that every login or message can repeat. It writes each message at most
// once per minute. It also removes the secrets of cfg from the errors among a line's attributes, because drivers quote
// addresses and credentials in them.
func LimitedLogger(log *slog.Logger, cfg *config.Config) *slog.Logger {
	return loglimit.Logger(slog.New(redactor{log.Handler(), cfg}), 1, time.Minute)
}

// redactor is a handler that removes secrets from attributes whose value is an error.
type redactor struct {
	next slog.Handler
	cfg  *config.Config
}

func (h redactor) redact(a slog.Attr) slog.Attr {
	if err, ok := a.Value.Any().(error); ok {
		return slog.String(a.Key, h.cfg.Hide(err.Error()))
	}
	return a
}

func (h redactor) Enabled(ctx context.Context, level slog.Level) bool {
	return h.next.Enabled(ctx, level)
}

func (h redactor) Handle(ctx context.Context, r slog.Record) error {
	redacted := slog.NewRecord(r.Time, r.Level, r.Message, r.PC)
	for a := range r.Attrs {
		redacted.AddAttrs(h.redact(a))
	}
	return h.next.Handle(ctx, redacted)
}

func (h redactor) WithAttrs(attrs []slog.Attr) slog.Handler {
	redacted := make([]slog.Attr, len(attrs))
	for i, a := range attrs {
		redacted[i] = h.redact(a)
	}
	return redactor{h.next.WithAttrs(redacted), h.cfg}
}

func (h redactor) WithGroup(name string) slog.Handler {
	return redactor{h.next.WithGroup(name), h.cfg}
}
