package streams

import (
	"bufio"
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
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

// Export writes the selected messages that a stream has at the time of the call. It calls open for the destination once the
// request is known to be valid. An error after that means that the output is incomplete.
func (s *Service) Export(ctx context.Context, name string, p api.ExportStreamParams, open func() io.Writer) error {
	audit.Target(ctx, "stream "+name)
	q, err := Select(p.Filter, p.Since, p.Until, p.Offset).Query()
	if err != nil {
		return err
	}
	release, err := s.acquire(s.queries)
	if err != nil {
		return err
	}
	defer release()
	info, err := s.info(ctx, name)
	if err != nil {
		return Translate(name, err)
	}

	if err = s.export(ctx, info, q, conv.Deref(p.Format), open()); err != nil && ctx.Err() == nil {
		s.cluster.Log.Warn("export of a stream failed", "stream", name, "err", err) // the caller sees only an aborted connection
	}
	return err
}

func (s *Service) export(ctx context.Context, info engine.StreamInfo, q engine.StreamQuery, format api.ExportStreamParamsFormat, w io.Writer) (err error) {
	name, out := info.Name, bufio.NewWriterSize(w, 64<<10)
	lines := json.NewEncoder(out)
	write := func(m *engine.StreamMessage) error { return lines.Encode(messageToAPI(m)) }
	if format == api.StreamFormatCSV {
		write = func(m *engine.StreamMessage) error { return writeCSV(out, m) }
		_, _ = out.WriteString(csvHeader) // Flush reports the first error
	}
	q.To, q.MaxBytes = info.LastOffset+1, scanBytes
	for b, first := (engine.StreamBatch{End: info.Messages == 0}), true; !b.End; first = false {
		from, removed := q.From, b.Removed
		switch b, err = s.readWithRetry(ctx, name, &q); {
		case err != nil:
			return err
		case b.ID != info.ID:
			return errReplaced(name)
		case !first && b.Removed > removed && b.Removed >= from:
			return refuse("stream %s has removed messages that the export had not reached", name)
		}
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
