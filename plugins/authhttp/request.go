package authhttp

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// request is one of the questions of the configuration.
type request struct {
	s       *service
	method  string
	url     *url.URL
	shown   string // url without what may be secret
	json    bool   // the body is JSON, and not a form
	params  []param
	headers []header
	example bool // its address is the one of EMQ's file: nobody may be there, and that is no trouble
	grants  bool // the answer is an object that says more than yes or no
	fuse    fuse
}

type param struct {
	name, value string
	filled      bool // value is a placeholder
}

type header struct {
	name  string
	value placeholder.Text
}

// newRequest reads the keys that begin with key; known are the placeholders. It gives nil where
// nobody is to be asked.
func newRequest(s *service, cfg *config.Config, key string, known []string) (*request, error) {
	if cfg.String(key) == "" {
		return nil, nil
	}
	u, err := parseAddress(cfg.String(key))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	bare := *u
	bare.RawQuery = ""
	r := &request{
		s: s, url: u, shown: bare.Redacted(), json: cfg.String(key+".content_type") == "json",
		method: strings.ToUpper(cmp.Or(cfg.String(key+".method"), "post")), fuse: fuse{most: s.maxFailures}, example: example(cfg, key),
	}
	for pair := range strings.SplitSeq(cfg.String(key+".params"), ",") {
		name, value, _ := strings.Cut(pair, "=")
		if name, value = strings.TrimSpace(name), strings.TrimSpace(value); name != "" {
			r.params = append(r.params, param{name, value, isPlaceholder(value, known)})
		}
	}
	for _, name := range cfg.Instances("auth.http.header.$name") {
		if text := cfg.Secret("auth.http.header." + name).Reveal(); text != "" {
			r.headers = append(r.headers, header{name, placeholder.Parse(text, known)})
		}
	}
	s.requests = append(s.requests, r)
	return r, nil
}

// example reports whether somebody has set the address for logins and left that of key as EMQ's file has it. Variables of
// its images do so.
func example(cfg *config.Config, key string) bool {
	login, _ := cfg.Origin("auth.http.auth_req")
	this, _ := cfg.Origin(key)
	return login != config.OriginDefault && this == config.OriginDefault
}

// isPlaceholder reports whether all of a value is one: 100%c is a text.
func isPlaceholder(value string, known []string) bool {
	return slices.Contains(known, value) || slices.Contains(known, "%{") && strings.HasPrefix(value, "%{") && strings.IndexByte(value, '}') == len(value)-1
}

func parseAddress(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" {
		return nil, errors.New("that is no address of a web service") // the error of url has the address, which may have a password
	}
	u.Fragment = ""
	return u, nil
}

// answer is what a service says.
type answer struct {
	status int    // of HTTP, or ignores
	body   []byte // for a request that grants; nil for the others
}

// ignores stands for the answer 200 that leaves the decision to others.
const ignores = -1

// maxAnswer is the most that is read of an answer, bytes, so that its connection can be used again.
const maxAnswer = 64 << 10

// ask gives the answer for one client. An error says that there is none.
func (r *request) ask(ctx context.Context, values placeholder.Values) (a answer, err error) {
	q, body := r.fill(values)
	var id answerID
	if r.s.cache != nil {
		id = r.s.cache.id(q, body, r.grants)
		if a, ok := r.s.cache.get(id); ok {
			return a, nil
		}
	}
	if err := r.fuse.enter(); err != nil {
		return a, err
	}
	a, err = r.s.send(ctx, q)
	if !r.grants {
		a.body = nil
	}
	if err == nil || !left(ctx) {
		r.fuse.leave(err)
	}
	if err == nil && r.s.cache != nil {
		r.s.cache.put(id, a)
	}
	return a, err
}

// fill makes the request for one client. Names are values in it, whatever is in them.
func (r *request) fill(values placeholder.Values) (*http.Request, []byte) {
	var text bytes.Buffer
	for i, p := range r.params {
		value := p.value
		if p.filled {
			value, _ = values(p.value)
		}
		switch {
		case r.json && r.method != http.MethodGet:
			text.WriteString(map[bool]string{true: "{", false: ","}[i == 0])
			text.Write(quote(p.name))
			text.WriteByte(':')
			text.Write(quote(value))
		default:
			if i > 0 {
				text.WriteByte('&')
			}
			text.WriteString(url.QueryEscape(p.name) + "=" + url.QueryEscape(value))
		}
	}
	u := *r.url
	q := &http.Request{
		Method: r.method, URL: &u, Host: u.Host,
		// An empty one has a request repeated whose connection turns out to be closed already, and is not sent.
		Header: http.Header{"Idempotency-Key": nil},
	}
	if r.method == http.MethodGet {
		if u.RawQuery != "" && text.Len() > 0 {
			u.RawQuery += "&"
		}
		u.RawQuery += text.String()
		text.Reset()
	} else {
		q.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		if r.json {
			q.Header.Set("Content-Type", "application/json")
			text.WriteString(map[bool]string{true: "{}", false: "}"}[len(r.params) == 0])
		}
		q.ContentLength = int64(text.Len())
		q.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(text.Bytes())), nil }
		q.Body, _ = q.GetBody() // it has no error
	}
	for _, h := range r.headers {
		if value, ok := h.value.Fill(values, visible); ok {
			q.Header.Set(h.name, value)
			if http.CanonicalHeaderKey(h.name) == "Host" {
				q.Host = value
			}
		}
	}
	return q, text.Bytes()
}

func quote(s string) []byte {
	b, _ := json.Marshal(s) // a string has no error
	return b
}

// visible writes what no header may have as %0A: a name never ends a header.
func visible(s string) string {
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

// left reports whether nobody wants an answer any more: the client has gone.
func left(ctx context.Context) bool {
	return ctx.Err() != nil && context.Cause(ctx) == context.Canceled
}
