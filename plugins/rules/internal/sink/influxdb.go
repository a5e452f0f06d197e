package sink

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/httpsender"
)

// A precision is a value of the write URL's parameter precision. Each version of the API spells it differently, and
// version 1 takes an unknown spelling for nanoseconds.
type precision struct {
	unit       time.Duration
	v1, v2, v3 string
}

var precisions = []precision{
	{time.Nanosecond, "n", "ns", "nanosecond"}, {time.Microsecond, "u", "us", "microsecond"},
	{time.Millisecond, "ms", "ms", "millisecond"}, {time.Second, "s", "s", "second"},
}

func parsePrecision(text string) (precision, bool) {
	for _, p := range precisions {
		if text == "" || text == "auto" || text == p.v1 || text == p.v2 || text == p.v3 {
			return p, true
		}
	}
	return precision{}, false
}

// influxDB is a target. Every point has a timestamp that is stored with its row, so a repeated point replaces itself.
type influxDB struct {
	settings *settings
	url      string // with the precision as the server spells it
	scheme   string // of the Authorization header for a token
	line     *lineTemplate
	unit     int64
}

func compileInfluxDB(s *settings) (_ target, err error) {
	u, query := *s.url, s.url.Query()
	p, ok := parsePrecision(query.Get("precision"))
	if !ok {
		return nil, errors.New("the precision in url must be ns, us, ms or s")
	}
	t := &influxDB{settings: s, scheme: "Token ", unit: int64(p.unit)}
	switch {
	case strings.HasSuffix(u.Path, "/api/v3/write_lp"):
		t.scheme = "Bearer "
		query.Set("precision", p.v3) // the default is to guess
	case !strings.HasSuffix(u.Path, "/write"):
		return nil, errors.New("url must be a write URL: http://HOST:PORT followed by /write?db=NAME, /api/v2/write?org=NAME&bucket=NAME or /api/v3/write_lp?db=NAME")
	case p.unit == time.Nanosecond:
		query.Del("precision")
	case strings.HasSuffix(u.Path, "/api/v2/write"):
		query.Set("precision", p.v2)
	default:
		query.Set("precision", p.v1)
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
	for _, r := range rows {
		if body, err = w.line.append(body, r, w.unit); err != nil {
			return err
		}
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
	a, err := httpsender.Do(w.client, q)
	if err == nil {
		defer a.Body.Close()
		if a.StatusCode == http.StatusNoContent { // a 200 would come from something else, such as a sign-in page
			return nil
		}
		detail, _ := io.ReadAll(io.LimitReader(a.Body, 500)) // the status decides
		err = influxError{httpsender.StatusError(a, maxPause), fmt.Sprintf("the server answered %s: %s", a.Status, bytes.TrimSpace(detail))}
	}
	switch httpsender.CauseOf(err) {
	case httpsender.Rejection:
		return rejection{err}
	case httpsender.Outage:
		return outage{err}
	}
	return err
}
