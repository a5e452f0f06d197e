package backend

import (
	"log/slog"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
)

// Seldom writes about faults that each login may find again: one line a minute for each
// message.
type Seldom struct {
	log *slog.Logger
	cfg *config.Config

	mu   sync.Mutex
	told map[string]*told // guarded by mu
}

type told struct {
	at      time.Time
	dropped int
}

// NewSeldom gives a Seldom that takes the secrets of cfg out of what it writes.
func NewSeldom(log *slog.Logger, cfg *config.Config) *Seldom {
	return &Seldom{log: log, cfg: cfg, told: map[string]*told{}}
}

// Error writes a line about err, unless it has just written one with that message. The
// messages of a plugin are few.
func (s *Seldom) Error(message string, err error, args ...any) {
	s.mu.Lock()
	t, now := s.told[message], time.Now()
	if t != nil && now.Sub(t.at) < time.Minute {
		t.dropped++
		s.mu.Unlock()
		return
	}
	dropped := 0
	if t != nil {
		dropped = t.dropped
	}
	s.told[message] = &told{at: now}
	s.mu.Unlock()
	s.log.Error(message, append(args, "err", s.cfg.Hide(err.Error()), "dropped", dropped)...)
}
