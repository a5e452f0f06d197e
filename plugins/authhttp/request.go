package authhttp

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"unicode/utf8"

	"golang.org/x/sync/singleflight"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

type requestKind uint8

const (
	loginRequest requestKind = iota
	superuserRequest
	topicRequest
)

var requestKeys = [...]string{loginRequest: "auth.http.auth_req", superuserRequest: "auth.http.super_req", topicRequest: "auth.http.acl_req"}

// request is one of the three configured requests.
type request struct {
	service    *service
	kind       requestKind
	key        string
	method     string
	url        *url.URL
	proxy      *url.URL // nil: direct
	shown      string   // url without the parts that may be secret
	jsonBody   bool
	jsonAnswer bool
	needsYes   bool    // answer = auto
	emqx5      bool    // implies jsonAnswer
	format5    bool    // see backend.FormatKey; implies emqx5
	target     *target // nil unless the URL has placeholders
	params     []field
	headers    []field
	breaker    breaker

	isExample   bool        // see isExample
	hasAnswered atomic.Bool // since the plugin started

	// These are for checkRefusesOthers.
	madeUp       singleflight.Group
	allowsMadeUp atomic.Bool // the last clear answer about the made-up client was a yes
}

// field is a parameter or a header.
type field struct {
	name  string
	value placeholder.Text
}

// newRequest reads the keys of one request. It returns nil if the request is turned off.
func newRequest(s *service, cfg *config.Config, kind requestKind) (*request, error) {
	key := requestKeys[kind]
	if cfg.String(key) == "" {
		return nil, nil
	}
	u, err := parseURL(cfg.String(key))
	if err != nil {
		return nil, fmt.Errorf("%s %w", key, err)
	}
	method := strings.ToUpper(cmp.Or(cfg.String(key+".method"), "post"))
	answer := cmp.Or(cfg.String(key+".answer"), cfg.String("auth.http.auth_req.answer"))
	format5 := backend.IsEMQX5(cfg, "auth.http")
	if format5 {
		answer = "emqx5"
	}
	r := &request{
		service: s, kind: kind, key: key, method: method, url: u, shown: backend.PublicURL(u),
		jsonBody: method != http.MethodGet && cfg.String(key+".content_type") == "json",
		needsYes: answer == "auto", jsonAnswer: answer == "json" || answer == "emqx5", emqx5: answer == "emqx5", format5: format5,
		breaker: breaker{limit: s.maxFailures}, isExample: isExample(cfg, key, u),
	}
	if r.proxy, err = s.network.proxy(&http.Request{URL: u}); err != nil {
		return nil, fmt.Errorf("proxy for %s: %w", key, err)
	}
	known := placeholder.WithAttributes(placeholder.Login)
	if kind == topicRequest {
		known = placeholder.Topic
	}
	if r.params, err = parseParams(cfg.String(key+".params"), known); err != nil {
		return nil, fmt.Errorf("%s.params: %w", key, err)
	}
	if r.target, err = parseTarget(cfg.String(key), known); err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	for _, prefix := range []string{"auth.http", key} { // a later header replaces an earlier one
		headers, err := readHeaders(cfg, prefix+".header.")
		if err != nil {
			return nil, err
		}
		r.headers = append(r.headers, headers...)
	}
	s.requests = append(s.requests, r)
	return r, nil
}

// isExample reports whether a request still has the sample URL of EMQ's file while logins go to
// another server. The environment variables of EMQ's images leave that URL unchanged, and usually nothing
// listens there.
func isExample(cfg *config.Config, key string, u *url.URL) bool {
	if origin, _ := cfg.Origin(key); origin != config.OriginDefault {
		return false
	}
	login, err := parseURL(cfg.String(requestKeys[loginRequest]))
	if err != nil {
		return true // logins are turned off
	}
	isLocal := login.Hostname() == "localhost" || net.ParseIP(login.Hostname()).IsLoopback()
	return !isLocal || login.Port() != u.Port()
}

// isSkipped reports whether r has the sample URL, and no service has answered there yet.
func (r *request) isSkipped() bool { return r.isExample && !r.hasAnswered.Load() }

// HasSampleTopicURL reports whether the request about topics is skipped until a service answers at its URL.
func HasSampleTopicURL(cfg *config.Config) bool {
	key := requestKeys[topicRequest]
	u, err := parseURL(cfg.String(key))
	return err == nil && isExample(cfg, key, u)
}

func parseParams(text string, known []string) (params []field, err error) {
	const comma = "\xff" // it is not valid UTF-8, so no setting has it
	for pair := range strings.SplitSeq(strings.ReplaceAll(text, "${,}", comma), ",") {
		name, value, _ := strings.Cut(strings.ReplaceAll(pair, comma, ","), "=")
		name, value = strings.TrimSpace(name), strings.TrimSpace(value)
		if name == "" && value == "" {
			continue
		}
		if name == "" || placeholderStart.MatchString(name) {
			return nil, errors.New("every parameter needs a name without placeholders, as in username=%u")
		}
		compiled, err := placeholder.Compile(value, known)
		if err != nil {
			return nil, fmt.Errorf("parameter %s: %w", name, err)
		}
		params = append(params, field{name, compiled})
	}
	return params, nil
}

// readHeaders reads the headers whose keys begin with prefix. They may use the placeholders of any request.
func readHeaders(cfg *config.Config, prefix string) (headers []field, err error) {
	for _, name := range cfg.Instances(prefix + "$name") {
		key := prefix + name
		text := cfg.Secret(key).Reveal()
		// The transport decompresses a response only if it has set Accept-Encoding itself.
		if text == "" || strings.EqualFold(name, "Accept-Encoding") {
			continue
		}
		value, err := placeholder.Compile(text, slices.Concat(placeholder.Login, placeholder.Topic))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", key, err)
		}
		headers = append(headers, field{name, value})
	}
	return headers, nil
}

// placeholderStart matches the start of a placeholder, and no percent-encoded byte.
var placeholderStart = regexp.MustCompile(`[$%]\{|%[g-zG-Z]|%[a-fA-F]([^0-9a-fA-F]|$)`)

// parseURL returns errors that do not quote the URL, because it may hold a password.
func parseURL(text string) (*url.URL, error) {
	server, rest := splitURL(text)
	if placeholderStart.MatchString(server) || placeholderStart.MatchString(strings.ReplaceAll(rest, "${", "")) {
		return nil, errors.New("has a placeholder that a URL cannot have: use a long form such as ${username} in the path or the query, or percent-encode a literal $ or %")
	}
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" {
		return nil, errors.New("is not an HTTP URL such as http://127.0.0.1:8991/mqtt/auth")
	}
	u.Fragment = ""
	return u, nil
}

// uses reports whether the request sends the value of a placeholder.
func (r *request) uses(name string) bool {
	has := func(f field) bool { return f.value.Uses(name) }
	return r.target.uses(name) || slices.ContainsFunc(r.params, has) || slices.ContainsFunc(r.headers, has)
}

// ask returns the service's decision about one client. An error means that there is none.
func (r *request) ask(ctx context.Context, values placeholder.Values) (engine.Decision, error) {
	q, body, err := r.build(values)
	if err != nil {
		r.service.log.Error("client denied: its data cannot be sent to the HTTP service", "key", r.key, "err", err)
		return backend.Refused(err.Error()), nil
	}
	cache := r.service.cache
	var id requestID
	if cache != nil {
		id = cache.id(r.kind, q, body)
		if d, ok := cache.get(id); ok {
			return d, nil
		}
	}
	a, err := r.send(ctx, q)
	if err != nil {
		if r.isSkipped() && backend.IsUnreachable(err) {
			return engine.Decision{}, nil
		}
		return engine.Decision{}, err
	}
	d, err := r.interpret(a)
	if err == nil && cache != nil && (len(a.body) <= maxCachedBody || d.Rules == nil && d.Attributes == nil) {
		cache.put(id, d)
	}
	return d, err
}

// send returns the response to q. A status that says nothing about the client is an error.
func (r *request) send(ctx context.Context, q *http.Request) (response, error) {
	if ctx.Value(madeUpKey{}) != nil { // its failures must not hold back the requests for real clients
		return r.service.send(ctx, q)
	}
	// The engine limits its checks itself. They are always sent, and their timeouts do not open the breaker, so that one client's
	// timeout decides nothing for another.
	isCheck := engine.IsBackgroundCheck(ctx)
	if !isCheck {
		if err := r.breaker.allow(); err != nil {
			return response{}, err
		}
	}
	a, err := r.service.send(ctx, q)
	switch {
	case a.status >= http.StatusBadGateway && a.status <= http.StatusGatewayTimeout:
		r.breaker.record(err)
	case a.status != 0: // one client's 500 must not hold back the requests of the others
		r.breaker.record(nil)
	case !isCheck && !errors.Is(context.Cause(ctx), context.Canceled):
		r.breaker.record(err)
	}
	if a.status != 0 && r.isExample {
		r.hasAnswered.Store(true)
	}
	return a, err
}

// build makes the HTTP request for one client, and returns its body too.
func (r *request) build(values placeholder.Values) (*http.Request, []byte, error) {
	body, err := r.encodeParams(values)
	if err != nil {
		return nil, nil, err
	}
	u := *r.url
	if err := r.target.fill(&u, values); err != nil {
		return nil, nil, err
	}
	if r.format5 {
		values = values.AsInEMQX5()
	}
	q := &http.Request{
		Method: r.method, URL: &u, Host: u.Host,
		// This header is not sent. It lets the transport repeat the request if an idle connection turns out to be closed.
		Header: http.Header{"Idempotency-Key": nil},
	}
	if r.method == http.MethodGet {
		if u.RawQuery != "" && len(body) > 0 {
			u.RawQuery += "&"
		}
		u.RawQuery += string(body)
		body = nil
	} else {
		q.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		if r.jsonBody {
			q.Header.Set("Content-Type", "application/json")
		}
		q.ContentLength = int64(len(body))
		q.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(body)), nil }
		q.Body, _ = q.GetBody() // never fails
	}
	for _, h := range r.headers {
		if value, ok := h.value.Fill(values, escapeControls); ok {
			q.Header.Set(h.name, value)
			if http.CanonicalHeaderKey(h.name) == "Host" {
				q.Host = value
			}
		}
	}
	return q, body, nil
}

// encodeParams returns the parameters as a form or a JSON object. A value that the client lacks is
// empty.
func (r *request) encodeParams(values placeholder.Values) ([]byte, error) {
	pairs := make([]string, len(r.params))
	for i, p := range r.params {
		switch value := p.value.FillMissing(values, nil, ""); {
		case !r.jsonBody:
			pairs[i] = url.QueryEscape(p.name) + "=" + url.QueryEscape(value)
		case utf8.ValidString(value):
			pairs[i] = quote(p.name) + ":" + quote(value)
		default: // JSON would turn different passwords into the same text
			return nil, fmt.Errorf("parameter %s is not valid UTF-8, which JSON requires: content_type = x-www-form-urlencoded can carry any bytes", p.name)
		}
	}
	if r.jsonBody {
		return []byte("{" + strings.Join(pairs, ",") + "}"), nil
	}
	return []byte(strings.Join(pairs, "&")), nil
}

func quote(s string) string {
	b, _ := json.Marshal(s) // never fails for a string
	return string(b)
}

// escapeControls percent-encodes control characters, so that a value cannot end its header.
func escapeControls(s string) string {
	var b strings.Builder
	for i := range len(s) {
		if s[i] < ' ' || s[i] == 0x7F {
			fmt.Fprintf(&b, "%%%02X", s[i])
		} else {
			b.WriteByte(s[i])
		}
	}
	return b.String()
}
