package sink

import (
	"context"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// warning is [Sink.Warning] for settings that may be nil.
func (s *settings) warning() string {
	if s == nil {
		return ""
	}
	if t, isSQL := s.target.(*sqlTarget); isSQL {
		return t.warning()
	}
	return ""
}

// Warning says why the statement of a database sink may not store what the device sent, or returns "". It includes what the sink has
// read from the server's catalog.
func (k *Sink) Warning() string { return k.status.Load().settings.warning() }

// How long AwaitCatalog waits at most, and between two checks.
const catalogWait, catalogPoll = 2 * time.Second, 10 * time.Millisecond

// AwaitCatalog waits briefly until a database sink that is connecting has read the server's catalog, or has failed.
func (k *Sink) AwaitCatalog(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, catalogWait)
	defer cancel()
	s := k.status.Load()
	if s.consumer == nil {
		return
	}
	t, isSQL := s.settings.target.(*sqlTarget)
	for isSQL && t.risk.Load() == nil && s.consumer.State() == plugins.StateConnecting && periodic.Sleep(ctx, catalogPoll) {
	}
}

// OfflineWarning is [Sink.Warning] for a program that cannot connect to the server. It also names a risk that only the catalog could
// rule out.
func OfflineWarning(raw Settings) string {
	s, err := parse(standalone(), raw)
	if err != nil {
		return ""
	}
	if t, isSQL := s.target.(*sqlTarget); isSQL && t.warning() == "" && t.parseInsert().mayConflictOnDefault() {
		return "if a column of the table's key has the default now(), each row needs its own transaction, which is slow; " + t.parseInsert().timestampAdvice()
	}
	return s.warning()
}
