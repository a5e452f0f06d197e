package sink

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/httpsender"
)

// precisions has the values of the write URL's parameter precision, in the spellings of all versions. The sink only rounds
// to that unit, and sends nanoseconds: versions 1 and 2 serve the same path, and spell microseconds differently.
var precisions = map[string]time.Duration{
	"": time.Nanosecond, "auto": time.Nanosecond, "n": time.Nanosecond, "ns": time.Nanosecond, "nanosecond": time.Nanosecond,
	"u": time.Microsecond, "us": time.Microsecond, "microsecond": time.Microsecond,
	"ms": time.Millisecond, "millisecond": time.Millisecond, "s": time.Second, "second": time.Second,
}

// influxDB is a target. Every point has a timestamp that is stored with its row, so a repeated point replaces itself.
type influxDB struct {
	settings *settings
	url      string // for timestamps in nanoseconds
	scheme   string // of the Authorization header for a token
	line     *lineTemplate
	unit     int64
}

func compileInfluxDB(s *settings) (_ target, err error) {
	u, query := *s.url, s.url.Query()
	unit, ok := precisions[query.Get("precision")]
	if !ok {
		return nil, errors.New("the precision in url must be ns, us, ms or s")
	}
	t := &influxDB{settings: s, scheme: "Token ", unit: int64(unit)}
	switch {
	case strings.HasSuffix(u.Path, "/api/v3/write_lp"):
		t.scheme = "Bearer "
		query.Set("precision", "nanosecond") // the default is to guess
	case !strings.HasSuffix(u.Path, "/write"):
		return nil, errors.New("url must be a write URL: http://HOST:PORT followed by /write?db=NAME, /api/v2/write?org=NAME&bucket=NAME or /api/v3/write_lp?db=NAME")
	default:
		query.Del("precision")
	}
	if query.Get("precision") != s.url.Query().Get("precision") {
		u.RawQuery = query.Encode()
	}
	t.url = u.String()
	t.line, err = parseLine(s.raw["line"])
	return t, err
}

func (t *influxDB) preview(r *queuedRow) (string, error) {
	line, err := t.line.append(nil, r, t.unit)
	return strings.TrimSuffix(string(line), "\n"), err
}

func (t *influxDB) probe(ctx context.Context, _ plugins.Env, _ []*queuedRow) error {
	w, err := t.connect(ctx, false)
	if err == nil {
		w.close()
	}
	return err
}

func (t *influxDB) start(k *Sink) (consumer, error) {
	// An unknown objection to the empty request must not stop a sink whose points would be accepted.
	query := t.settings.url.Query()
	lenient := query.Get("db")+query.Get("bucket") != ""
	return startBatcher(k, t.settings, func(ctx context.Context) (writer, error) { return t.connect(ctx, lenient) }), nil
}

// noPoints matches the objections of versions 2 and 3 to a request without points.
var noPoints = lazyregexp.New(`(?i)requires points|(write|body|payload|request) (was|is) empty|empty (write|body|payload|request)|no (data|points)`)

// connect writes no points, which checks the credentials and the database. If lenient is set, a rejection is no error.
func (t *influxDB) connect(ctx context.Context, lenient bool) (writer, error) {
	secure, err := t.settings.tls()
	if err != nil {
		return nil, err
	}
	w := &influxWriter{t, httpsender.NewClient(secure, t.settings.timeout, 1)}
	if err = w.write(ctx, nil); err == nil || is[rejection](err) && (lenient || noPoints().MatchString(err.Error())) {
		return w, nil
	}
	w.close()
	return nil, err
}

type influxWriter struct {
	*influxDB
	client *http.Client
}

func (w *influxWriter) close() { w.client.CloseIdleConnections() }

// influxError is a response other than 204, with the server's explanation.
type influxError struct {
	status error
	text   string
}

func (e influxError) Error() string { return e.text }
func (e influxError) Unwrap() error { return e.status }

func (w *influxWriter) write(ctx context.Context, rows []*queuedRow) (err error) {
	var body []byte
	var sent []*queuedRow
	for _, r := range rows {
		if longer, err := w.line.append(body, r, w.unit); err != nil {
			r.fault = unfit{err}
		} else {
			body, sent = longer, append(sent, r)
		}
	}
	if len(rows) > 0 && len(sent) == 0 {
		return nil
	}
	s := w.settings
	q, err := http.NewRequestWithContext(ctx, http.MethodPost, w.url, bytes.NewReader(body))
	if err != nil {
		return outage{err}
	}
	q.Header.Set("Content-Type", "text/plain; charset=utf-8")
	if token := s.config.Secret(prefix + "token").Reveal(); token != "" {
		q.Header.Set("Authorization", w.scheme+token)
	} else if s.username != "" {
		q.SetBasicAuth(s.username, s.password)
	}
	var detail []byte
	a, err := httpsender.Do(w.client, q)
	if err == nil {
		defer a.Body.Close()
		if a.StatusCode == http.StatusNoContent { // a 200 would come from something else, such as a sign-in page
			return nil
		}
		detail, _ = io.ReadAll(io.LimitReader(a.Body, maxBatchBytes)) // the status decides
		err = influxError{httpsender.StatusError(a, maxPause), describeResponse(a, detail)}
	}
	switch httpsender.CauseOf(err) {
	case httpsender.Rejection:
		// A line break in a string would make the numbers of the lines ambiguous.
		if bytes.Count(body, []byte("\n")) == len(sent) && blameLines(detail, sent) || w.blameOldest(detail, sent) || invalidPoint().Match(detail) {
			err = invalid{err}
		}
		return rejection{err}
	case httpsender.Outage:
		return outage{err}
	}
	return err
}

// describeResponse returns the status of a response with its explanation. An HTML page comes from a proxy, and is left out.
func describeResponse(a *http.Response, body []byte) string {
	if body = bytes.TrimSpace(body); len(body) == 0 || body[0] == '<' {
		return "the server answered " + a.Status
	}
	return fmt.Sprintf("the server answered %s: %.500s", a.Status, body)
}

// invalidPoint matches the objections to the content of a point.
var invalidPoint = lazyregexp.New(`field type conflict|unable to parse '|points (beyond|outside) retention policy|"line_number"`)

// expiredPoints matches the number of points that are older than the retention period. It is anchored, because the rest of a
// message can quote a point.
var expiredPoints = lazyregexp.New(`^(?:failure writing points to database: )?partial write: ` +
	`(?:points beyond retention policy dropped=(\d+)|dropped (\d+) points outside retention policy(?: of duration \w+)?)`)

// blameOldest sets the fault of as many of the oldest rows as the response calls too old, and reports whether it did. The
// other rows are sent again, so that none depends on this inference for being stored.
func (t *influxDB) blameOldest(response []byte, rows []*queuedRow) bool {
	var answer struct{ Error, Message string }
	_ = json.Unmarshal(response, &answer) // any other response does not match
	match := expiredPoints().FindStringSubmatch(cmp.Or(answer.Error, answer.Message))
	if match == nil {
		return false
	}
	byAge := func(a, b *queuedRow) int {
		x, _ := t.line.timeOf(a) // the rows have been sent, so their times are valid
		y, _ := t.line.timeOf(b)
		return cmp.Compare(x/t.unit, y/t.unit)
	}
	rows = slices.SortedFunc(slices.Values(rows), byAge)
	n, err := strconv.Atoi(match[1] + match[2])
	if err != nil || n == 0 || n > len(rows) || n < len(rows) && byAge(rows[n-1], rows[n]) == 0 {
		return false
	}
	for _, r := range rows[:n] {
		r.fault = invalid{errors.New("the server rejected the point: " + match[0])}
	}
	return true
}

// maxListedLines is the length from which a list of rejected lines might have been cut short.
const maxListedLines = 100

// blameLines sets the fault of the rows that a response of InfluxDB 3 names, and reports whether it names any. After a
// partial write, the response has a list, and the other rows are stored. Otherwise it has the first bad line, and none is.
func blameLines(response []byte, rows []*queuedRow) bool {
	type line struct {
		Number  int    `json:"line_number"`
		Message string `json:"error_message"`
	}
	var answer struct {
		Error string
		Data  json.RawMessage
	}
	if json.Unmarshal(response, &answer) != nil {
		return false
	}
	var lines []line
	partial := json.Unmarshal(answer.Data, &lines) == nil
	if !partial {
		if lines = make([]line, 1); json.Unmarshal(answer.Data, &lines[0]) != nil {
			return false
		}
	}
	if len(lines) == 0 || slices.ContainsFunc(lines, func(l line) bool { return l.Number < 1 || l.Number > len(rows) }) {
		return false
	}
	for _, l := range lines {
		rows[l.Number-1].fault = invalid{fmt.Errorf("the server rejected the point: %.500s", l.Message)}
	}
	for _, r := range rows {
		r.written = r.fault == nil && partial && len(lines) < maxListedLines && strings.HasPrefix(answer.Error, "partial write")
	}
	return true
}
