package sink

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// A placeholder without a column gives NULL or an omitted field, which no server reports. This file finds such
// placeholders. A column whose value is undefined does not count, because devices may leave out values.

// Placeholders returns the sorted names of the placeholders that a sink takes from its rows, such as "payload.temp".
func Placeholders(s Settings) (names []string) {
	for key, text := range s {
		if !slices.Contains(templateKeys, key) && !strings.HasPrefix(key, "header") {
			continue
		}
		for _, p := range parseTemplate(text) {
			if p.Name != "" && p.Name != "." && p.Name != idPlaceholder {
				names = append(names, p.Name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// columnsOf returns the first names of sorted placeholders.
func columnsOf(placeholders []string) (columns []string) {
	for _, name := range placeholders {
		column, _, _ := strings.Cut(name, ".")
		columns = append(columns, column)
	}
	return slices.Compact(columns)
}

// lackedBy returns a column that the templates use and r does not have, or "".
func (s *settings) lackedBy(r *queuedRow) string {
	if r.body != "" { // the columns may be those of the body that it replaces
		return ""
	}
	for _, column := range s.columns {
		if !r.Has(column) {
			return column
		}
	}
	return ""
}

// lack is a column that a row did not have when it was sent with the given settings.
type lack struct {
	settings *settings
	column   string
	at       time.Time
}

// lackHold is how long a sink reports a lack.
const lackHold = 10 * time.Minute

// decode reads a queued row that is about to be sent with the settings s.
func (k *Sink) decode(s *settings, r *queuedRow, properties packet.Properties, payload []byte) error {
	if err := r.decode(properties, payload); err != nil {
		return err
	}
	if column := s.lackedBy(r); column != "" {
		k.lacked.Store(&lack{s, column, time.Now()})
	}
	return nil
}

// Lacks describes a column that the sink uses and that its first queued row or a recently sent row does not have. It
// returns "" if there is none.
func (k *Sink) Lacks() string {
	s := k.status.Load().settings
	if s == nil || len(s.columns) == 0 {
		return ""
	}
	for _, r := range firstRows(k.queue.Outbox, 1) {
		if column := s.lackedBy(r); column != "" {
			return fmt.Sprintf("queued rows have no column %s, so its placeholder has no value", column)
		}
	}
	if l := k.lacked.Load(); l != nil && l.settings == s && time.Since(l.at) < lackHold {
		return fmt.Sprintf("rows without the column %s were sent, so its placeholder had no value", l.column)
	}
	return ""
}

// firstRows returns up to n of the oldest rows of a queue, which may be nil.
func firstRows(queue *engine.Outbox, n int) (rows []*queuedRow) {
	if queue == nil {
		return nil
	}
	var messages []*engine.Message
	size := 0
	queue.Scan(func(x engine.OutboxEntry, _ bool) bool {
		if size += len(x.Payload); size <= maxBatchBytes {
			messages = append(messages, x.Clone())
		}
		return len(messages) < n && size < maxBatchBytes
	})
	for _, m := range messages {
		if r := new(queuedRow); r.decode(m.Properties, m.Payload) == nil {
			rows = append(rows, r)
		}
	}
	return rows
}
