// Package sdk is a client of the MQTT broker Lacewing. [Client] has a method for each operation of the Lacewing API, whose
// types are in the subpackage lacewing.
package sdk

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing-go/apiv2"
	"github.com/lacewing-mqtt/lacewing-go/apiv3"
	"github.com/lacewing-mqtt/lacewing-go/lacewing"
)

const apiPath = "/api/lacewing/v1"

// Client calls the APIs of a cluster. Every error of its methods is an [*Error]. It is safe for concurrent use.
type Client struct {
	// V2 and V3 call the APIs of EMQ with the same credentials, errors and retries.
	V2 *apiv2.ClientWithResponses
	V3 *apiv3.ClientWithResponses

	server    string
	transport transport
}

// Option changes a default of [New].
type Option func(*Client)

// WithTimeout limits the wait for each response. The default is 30 seconds. A download only has to begin in that time.
func WithTimeout(d time.Duration) Option { return func(c *Client) { c.transport.timeout = d } }

// WithRetries sets how often a failed request is repeated if that is safe. The default is 2.
func WithRetries(n int) Option { return func(c *Client) { c.transport.retries = n } }

// WithHTTPClient sends requests with a copy of h, for example to trust a private CA.
func WithHTTPClient(h *http.Client) Option { return func(c *Client) { c.transport.http = *h } }

// OnWarning sets the function that is told of ignored fields and of partial or stale results. The default logs them.
func OnWarning(f func(message string)) Option { return func(c *Client) { c.transport.warn = f } }

// New returns a client of the listener at baseURL, such as "http://127.0.0.1:8080". key is an API key as "ID:SECRET", an
// admin user as "NAME:PASSWORD", or a login token.
func New(baseURL, key string, options ...Option) (*Client, error) {
	baseURL = strings.TrimSuffix(strings.TrimRight(strings.TrimSpace(baseURL), "/"), apiPath)
	u, err := url.Parse(baseURL)
	isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != ""
	if !isHTTP || strings.ContainsAny(baseURL, "@?#") {
		return nil, &Error{Code: CodeInvalidArgument, Message: "the URL must have the form http://HOST:PORT"}
	}
	c := &Client{server: baseURL + apiPath + "/", transport: transport{
		authorization: Ptr(authorization(strings.TrimSpace(key))),
		timeout:       30 * time.Second,
		retries:       2,
		warn:          func(message string) { slog.Warn("warning from Lacewing", "warning", message) },
	}}
	for _, option := range options {
		option(c)
	}
	if c.transport.timeout <= 0 {
		return nil, &Error{Code: CodeInvalidArgument, Message: "the timeout must be positive"}
	}
	// A redirect can turn a change into a GET, which would then succeed.
	c.transport.http.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	c.V2 = &apiv2.ClientWithResponses{ClientInterface: &apiv2.APIClient{Server: baseURL + "/api/v2/", Client: &c.transport}}
	c.V3 = &apiv3.ClientWithResponses{ClientInterface: &apiv3.APIClient{Server: baseURL + "/api/v3/", Client: &c.transport}}
	return c, nil
}

func authorization(key string) string {
	if strings.Contains(key, ":") {
		return "Basic " + base64.StdEncoding.EncodeToString([]byte(key))
	}
	return "Bearer " + key
}

// PublishOptions are the optional parts of a message.
type PublishOptions struct {
	QoS        int
	Retain     bool
	Properties *lacewing.MessageProperties
	// RawProperties replaces Properties for binary correlation data, repeated user properties, or those of a stream's message.
	RawProperties *lacewing.StreamMessageProperties
}

// Publish publishes a payload, which may be binary. options may be nil.
func (c *Client) Publish(ctx context.Context, topic string, payload []byte, options *PublishOptions) (*lacewing.Published, error) {
	message := lacewing.NewMessage{Topic: topic, Payload: base64.StdEncoding.EncodeToString(payload), Base64: true}
	if options != nil {
		message.Qos = options.QoS
		message.Retain = options.Retain
		message.Properties = options.Properties
		message.RawProperties = options.RawProperties
	}
	return c.PublishMessage(ctx, message)
}

// Request sends a command, whose payload may be binary, and returns the device's reply. options needs at least ReplyTopic. See
// [Client.SendRequest].
func (c *Client) Request(ctx context.Context, topic string, payload []byte, options lacewing.NewRequest) (*lacewing.Reply, error) {
	options.Topic, options.Payload, options.Base64 = topic, base64.StdEncoding.EncodeToString(payload), true
	return c.SendRequest(ctx, options)
}

// replyTimeout returns how many seconds the server waits for the reply to a request.
func replyTimeout(seconds int) int { return cmp.Or(seconds, 10) }

// Condition makes a change depend on the current version of its object.
type Condition struct{ header, value string }

// IfMatch allows a change only if the object still has the ETag.
func IfMatch(etag string) Condition { return Condition{"If-Match", etag} }

// IfNoneMatch with "*" allows a change only if the object does not exist.
func IfNoneMatch(etag string) Condition { return Condition{"If-None-Match", etag} }

// Ptr returns a pointer to v, for optional fields.
func Ptr[T any](v T) *T { return &v }

// BasicAuth authenticates the requests of a generated client. Pass it to WithRequestEditorFn of a subpackage.
func BasicAuth(name, secret string) func(context.Context, *http.Request) error {
	return func(_ context.Context, r *http.Request) error {
		r.SetBasicAuth(name, secret)
		return nil
	}
}

// call is what a generated method has made of its arguments.
type call struct {
	request    *http.Request
	err        error // from building the request
	segments   []any // the path parameters
	conditions []Condition
	cursor     string // replaces that of the request
	wait       int    // how many seconds the server may wait for a device

	wholePayloads bool // max_payload defaults to 0
}

func (c *Client) send(ctx context.Context, call call) (*http.Response, error) {
	if call.err != nil {
		return nil, &Error{Code: CodeInvalidArgument, Message: call.err.Error(), cause: call.err}
	}
	for _, segment := range call.segments {
		if text := fmt.Sprint(segment); text == "" || text == "." || text == ".." {
			return nil, badSegment(text)
		}
	}
	request := call.request.Clone(ctx)
	for _, condition := range call.conditions {
		request.Header.Set(condition.header, condition.value)
	}
	query := request.URL.Query()
	if call.cursor != "" {
		query.Set("cursor", call.cursor)
	}
	if call.wholePayloads && !query.Has("max_payload") {
		query.Set("max_payload", "0")
	}
	request.URL.RawQuery = query.Encode()
	wait, _ := strconv.Atoi(query.Get("wait")) // most operations have none
	t := c.transport
	t.timeout = max(t.timeout, t.timeout+time.Duration(call.wait+wait)*time.Second) // the sum may overflow
	return t.Do(request)
}

func decode[T any](response *http.Response, err error) (*T, error) {
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	var result T
	if err := json.NewDecoder(response.Body).Decode(&result); err != nil {
		return nil, &Error{Status: response.StatusCode, Code: CodeInvalidResponse, Message: err.Error(), Header: response.Header, cause: err}
	}
	return &result, nil
}

func discard(response *http.Response, err error) error {
	if err == nil {
		response.Body.Close()
	}
	return err
}

func stream(response *http.Response, err error) (io.ReadCloser, error) {
	if err != nil {
		return nil, err
	}
	return response.Body, nil
}

type page[T any] struct {
	Items []T
	Next  string
}

// check returns an error unless p can be the page at a cursor.
func (p *page[T]) check(cursor string) error {
	e := &Error{Status: http.StatusOK, Code: CodeInvalidResponse}
	switch {
	case p.Items == nil:
		e.Message = "the response is not a page of a list; check the URL"
	case len(p.Items) > 0 && cursor != "" && p.Next == cursor:
		e.Message = "the same page was returned twice; check for a cache that ignores the query"
	default:
		return nil
	}
	return e
}

// maxPageRepeats is how often a page is requested again for a silent node. A cluster marks such a node down much sooner.
const maxPageRepeats = 30

// fetchPage repeats a request while the page lacks a node that has not been marked down. The next cursor would skip that node's items.
func (c *Client) fetchPage(ctx context.Context, page call) (*http.Response, error) {
	for attempt := 0; ; attempt++ {
		response, err := c.send(ctx, page)
		if err != nil || response.Header.Get("X-Cluster-Partial") == "" || response.Header.Get("Retry-After") == "" {
			return response, err
		}
		response.Body.Close()
		message := "no response from " + response.Header.Get("X-Cluster-Partial")
		failure := &Error{Status: response.StatusCode, Code: lacewing.CodeUnavailable, Message: message, Header: response.Header}
		if attempt >= maxPageRepeats {
			return nil, failure
		}
		select {
		case <-time.After(retryDelay(attempt, failure)):
		case <-ctx.Done():
			return nil, networkError(ctx, failure)
		}
	}
}

func paginate[T any](ctx context.Context, c *Client, first call) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for next := first; ; {
			p, err := decode[page[T]](c.fetchPage(ctx, next))
			if err == nil {
				err = p.check(next.cursor)
			}
			if err != nil {
				var zero T
				yield(zero, err)
				return
			}
			for _, item := range p.Items {
				if !yield(item, nil) {
					return
				}
			}
			if p.Next == "" {
				return
			}
			next.cursor = p.Next
		}
	}
}
