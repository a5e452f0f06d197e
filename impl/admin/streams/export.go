package streams

import (
	"bufio"
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/internal/userfile"
)

// exportRetryTime is how long an export waits for a stream that is moving or being adopted.
const exportRetryTime = 30 * time.Second

// LostHeader is the response header of an export that lacks messages. Its value is the last offset that is missing.
const LostHeader = "X-Stream-Lost"

// GapsHeader is the response header that lists the offsets of an export's first MaxListedGaps gaps, separated by commas.
const GapsHeader, MaxListedGaps = "X-Stream-Gaps", 20

// Export writes the selected messages that a stream has at the time of the call. It calls open for the destination once the
// request is known to be valid, with the last offset that damage has taken out of the selection, or 0, and its other gaps.
// An error after that means that the output is incomplete.
func (s *Service) Export(ctx context.Context, name string, p api.ExportStreamParams, open func(lost uint64, gaps []uint64) io.Writer) error {
	audit.Target(ctx, "stream "+name)
	q, err := Select(p.Filter, p.Since, p.Until, p.Offset).queryAsCaller(ctx)
	if err != nil {
		return err
	}
	release, err := s.acquire(ctx, s.queries)
	if err != nil {
		return err
	}
	defer release()
	info, err := s.info(ctx, name)
	if err != nil {
		return Translate(name, err)
	}
	removed, lost, err := s.findLoss(ctx, name, q.From)
	if err != nil {
		return err
	}
	gaps := slices.DeleteFunc(info.Gaps, func(at uint64) bool { return at < q.From || at > info.LastOffset || at == lost })
	if gaps, err = s.selectGaps(ctx, name, q, gaps, removed); err != nil {
		return err
	}
	if err = s.export(ctx, info, removed, q, conv.Deref(p.Format), open(lost, gaps)); err != nil && ctx.Err() == nil {
		s.cluster.Log.Warn("export of a stream failed", "stream", name, "err", err)
	}
	return err
}

// findLoss returns the highest offset that a stream has removed. lost is the same offset if it is not below from, and older messages
// are left. Only damage does that, because limits and purges remove the oldest messages.
func (s *Service) findLoss(ctx context.Context, name string, from uint64) (removed, lost uint64, err error) {
	b, err := s.readWithRetry(ctx, name, &engine.StreamQuery{Limit: 1, MaxPayload: 1})
	if err == nil && len(b.Messages) > 0 && b.Messages[0].Offset < b.Removed && b.Removed >= from {
		lost = b.Removed
	}
	return b.Removed, lost, err
}

func (s *Service) export(ctx context.Context, info engine.StreamInfo, removed uint64, q engine.StreamQuery, format api.ExportStreamParamsFormat, w io.Writer) (err error) {
	name, out := info.Name, bufio.NewWriterSize(w, 64<<10)
	lines := json.NewEncoder(out)
	write := func(m *engine.StreamMessage) error { return lines.Encode(messageToAPI(m)) }
	if format == api.StreamFormatCSV {
		write = func(m *engine.StreamMessage) error { return writeCSV(out, m) }
		_, _ = out.WriteString(csvHeader) // Flush reports the first error
	}
	q.To, q.MaxBytes = info.LastOffset+1, scanBytes
	for b, first := (engine.StreamBatch{End: info.Messages == 0}), true; !b.End; first = false {
		from := q.From
		switch b, err = s.readWithRetry(ctx, name, &q); {
		case err != nil:
			return err
		case b.ID != info.ID:
			return errReplaced(name)
		case b.Removed > removed && b.Removed >= from:
			if _, lost, err := s.findLoss(ctx, name, from); err != nil {
				return err
			} else if lost > 0 {
				return refuse("a page of stream %s is damaged, and its messages, which end at offset %d, are lost; repeat the export to get the rest", name, lost)
			} else if !first {
				return refuse("stream %s has removed messages that the export had not reached", name)
			}
		}
		removed = b.Removed
		for i := range b.Messages {
			if err := write(&b.Messages[i]); err != nil {
				return err
			}
		}
	}
	return out.Flush()
}

func (s *Service) readWithRetry(ctx context.Context, name string, q *engine.StreamQuery) (engine.StreamBatch, error) {
	for end := time.Now().Add(exportRetryTime); ctx.Err() == nil; {
		b, err := s.read(ctx, name, q)
		if !isUnavailable(err) || time.Now().After(end) {
			return b, err
		}
		select {
		case <-ctx.Done():
		case <-time.After(retryInterval):
		}
	}
	return engine.StreamBatch{}, ctx.Err()
}

// csvHeader begins with a byte order mark, without which Excel does not recognize UTF-8.
const csvHeader = "\ufeffoffset,time,topic,client_id,payload,encoding\r\n"

func writeCSV(w io.Writer, m *engine.StreamMessage) error {
	payload, encoding := userfile.QuoteCell(string(m.Payload)), "text"
	switch {
	case isNumber(m.Payload): // a negative number looks like a formula, but is harmless
		payload = string(m.Payload)
	case !utf8.Valid(m.Payload) || bytes.ContainsFunc(m.Payload, isBinary):
		payload, encoding = userfile.QuoteCell(base64.StdEncoding.EncodeToString(m.Payload)), "base64"
	}
	_, err := fmt.Fprintf(w, "%d,%s,%s,%s,%s,%s\r\n", m.Offset, m.At.UTC().Format("2006-01-02T15:04:05.000Z"),
		userfile.QuoteCell(m.Topic), userfile.QuoteCell(m.From), payload, encoding)
	return err
}

// maxExactDigits is the precision of a spreadsheet. A longer string of digits is an identifier, such as that of a SIM card.
const maxExactDigits = 15

func isNumber(payload []byte) bool {
	if len(payload) > maxExactDigits && !bytes.ContainsAny(payload, "-.") {
		return false
	}
	return len(payload) > 0 && len(bytes.Trim(payload, "-.0123456789")) == 0 && json.Valid(payload)
}

func isBinary(r rune) bool { return unicode.IsControl(r) && r != '\t' && r != '\n' && r != '\r' }
