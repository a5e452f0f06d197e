package sink

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/mqttclient"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/httpsender"
)

// httpTarget is a target that sends one request for each row, as the web hook does for events.
type httpTarget struct {
	settings    *settings
	method      string
	path, query template
	headers     map[string]template // by canonical name
	body        *document           // nil for none
	contentType string              // as configured
	keepSlashes bool
	likeEMQX    bool
}

func compileHTTP(s *settings) (target, error) {
	path, query, _ := strings.Cut(strings.TrimSpace(s.raw["path"]), "?")
	t := &httpTarget{
		settings: s, method: strings.ToUpper(s.config.String(prefix + "method")),
		path: parseTemplate(strings.TrimPrefix(path, "/")), query: parseTemplate(query), headers: map[string]template{},
		keepSlashes: s.config.Bool(prefix + KeepSlashes), likeEMQX: s.config.Bool(prefix + LikeEMQX),
	}
	if strings.Contains(s.raw["url"], "${") {
		return nil, errors.New("url cannot have placeholders; put them into path")
	}
	for _, text := range s.headers {
		h, err := parseHeader(text)
		if err != nil {
			return nil, err
		}
		name := http.CanonicalHeaderKey(h.name)
		t.headers[name] = h.value
		if name == "Content-Type" {
			t.contentType = string(h.value.append(nil, exampleRow(), nil))
		}
	}
	hasBody := t.method != http.MethodGet || s.raw["body"] != ""
	if t.likeEMQX {
		hasBody = t.method != http.MethodGet && t.method != http.MethodDelete
	}
	if hasBody {
		t.body = new(parseDocument(s.raw["body"], t.contentType))
	}
	if _, err := t.request(context.Background(), exampleRow()); err != nil {
		return nil, err
	}
	return t, nil
}

// header is a header of an HTTP request or a Kafka record.
type header struct {
	name  string
	value template
}

func parseHeader(text string) (header, error) {
	name, value, ok := strings.Cut(text, ":")
	name, value = strings.TrimSpace(name), strings.TrimSpace(value)
	if !ok || !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value) {
		return header{}, errors.New("a header must have the form Name: value, without control characters")
	}
	return header{name, parseTemplate(value)}, nil
}

// suffix returns the path and the query that a row adds to the URL.
func (t *httpTarget) suffix(r *queuedRow) (path, query string) {
	escape := escapeURL
	if t.keepSlashes {
		escape = escapeSegments
	}
	return string(t.path.append(nil, r, escape)), string(t.query.append(nil, r, escapeURL))
}

// bodyOf returns the template for the body of a row, or nil.
func (t *httpTarget) bodyOf(r *queuedRow) *document {
	if r.body == "" {
		return t.body
	}
	return new(parseDocument(r.body, t.contentType))
}

func (t *httpTarget) request(ctx context.Context, r *queuedRow) (*http.Request, error) {
	s, u := t.settings, *t.settings.url
	for _, p := range t.path { // the request would address something else, such as the whole collection
		v := r.value(p)
		text := r.Format(v)
		if t.keepSlashes {
			text = strings.Trim(text, "/")
		}
		if p.Name != "" && (isMissing(v) || text == "") {
			return nil, fmt.Errorf("${%s} in path is empty or has no value", p.Name)
		}
	}
	document := t.bodyOf(r)
	if !t.likeEMQX && !r.UndefinedAsText {
		err := t.path.checkValues(r, "the path")
		if err == nil && document != nil {
			err = document.checkWhole(r)
		}
		if err != nil {
			return nil, err
		}
	}
	path, query := t.suffix(r)
	if path != "" {
		if slices.ContainsFunc(strings.Split(path, "/"), func(segment string) bool { return segment == "." || segment == ".." }) {
			return nil, errors.New(`path has a segment "." or ".."`)
		}
		// The reference is parsed to escape the literal text of the template, and to check it.
		full, err := url.Parse("//host" + strings.TrimSuffix(u.EscapedPath(), "/") + "/" + strings.ReplaceAll(path, " ", "%20"))
		if err != nil || full.Fragment != "" {
			return nil, errors.New("path is not a valid part of a URL")
		}
		u.Path, u.RawPath = full.Path, full.RawPath
	}
	if query != "" {
		u.RawQuery = strings.TrimPrefix(u.RawQuery+"&"+strings.ReplaceAll(query, " ", "%20"), "&")
	}
	var body []byte
	if document != nil {
		if err := document.check(r); err != nil {
			return nil, err
		}
		body = document.render(r)
	}
	q, err := http.NewRequestWithContext(ctx, t.method, u.String(), bytes.NewReader(body))
	if err != nil { // its text contains the URL
		return nil, errors.New("path is not a valid part of a URL")
	}
	q.Header.Set("X-Lacewing-Event", r.id)
	switch {
	case document == nil:
	case document.isXML:
		q.Header.Set("Content-Type", "application/xml")
	default:
		q.Header.Set("Content-Type", "application/json")
	}
	if s.username != "" {
		q.SetBasicAuth(s.username, s.password)
	}
	for name, value := range t.headers {
		text := string(value.append(nil, r, nil))
		if !httpguts.ValidHeaderFieldValue(text) {
			return nil, fmt.Errorf("the value of the header %s contains a control character", name)
		}
		q.Header.Set(name, text)
	}
	q.Host = q.Header.Get("Host")
	return q, nil
}

func (t *httpTarget) preview(r *queuedRow) (string, error) {
	if _, err := t.request(context.Background(), r); err != nil {
		return "", err
	}
	var b strings.Builder
	base, _, _ := strings.Cut(t.settings.url.String(), "?")
	path, query := t.suffix(r)
	if path != "" {
		base = strings.TrimSuffix(base, "/") + "/" + path
	}
	fmt.Fprintf(&b, "%s %s\n", t.method, strings.TrimSuffix(base+"?"+query, "?"))
	for _, name := range slices.Sorted(maps.Keys(t.headers)) {
		fmt.Fprintf(&b, "%s: %s\n", name, config.Stars)
	}
	if document := t.bodyOf(r); document != nil {
		fmt.Fprintf(&b, "\n%s", document.render(r))
	}
	return b.String(), nil
}

// probe opens a connection and sends no request, which the service might take for a row.
func (t *httpTarget) probe(ctx context.Context, _ plugins.Env, _ []*queuedRow) error {
	s := t.settings
	secure, err := s.tls()
	if err != nil {
		return err
	}
	proxy, err := http.ProxyFromEnvironment(&http.Request{URL: s.url})
	if err != nil {
		return err
	} else if proxy != nil {
		secure = nil
	}
	u := cmp.Or(proxy, s.url)
	conn, err := mqttclient.Dial(ctx, net.JoinHostPort(u.Hostname(), backend.Port(u)), secure, s.timeout)
	if err != nil {
		return err
	}
	return conn.Close()
}

func (t *httpTarget) start(k *Sink) (consumer, error) {
	s := t.settings
	secure, err := s.tls()
	if err != nil {
		return nil, err
	}
	return httpConsumer{k, s, httpsender.Start(k.queue, httpsender.Options{
		Config: s.config, TLS: secure, Batch: 1, Pool: s.config.Int(prefix + "pool_size"), Timeout: s.timeout, MaxPause: maxPause,
		QuoteFailures: true,
		Identify: func(p *packet.Publish) (client, id string) {
			var r queuedRow
			r.readProperties(p.Properties)
			return r.client, r.id
		},
		Request: func(ctx context.Context, batch []*httpsender.Event) (*http.Request, error) {
			var r queuedRow
			if err := k.decode(s, &r, batch[0].Properties, batch[0].Body); err != nil {
				return nil, err
			}
			return t.request(ctx, &r)
		},
	})}, nil
}

type httpConsumer struct {
	sink     *Sink
	settings *settings
	*httpsender.Sender
}

// State implements consumer.
func (c httpConsumer) State() string {
	if c.Outage() != nil {
		return plugins.StateAway
	}
	return plugins.StateRunning
}

// Health implements consumer.
func (c httpConsumer) Health() []plugins.Outage {
	return c.sink.outageOf(c.settings, httpsender.WithoutQuote(c.Outage()))
}
