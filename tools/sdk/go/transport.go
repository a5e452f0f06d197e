package sdk

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing-go/lacewing"
)

// maxDelay limits the wait before a retry.
const maxDelay = 8 * time.Second

// transport sends the requests of all APIs.
type transport struct {
	http          http.Client
	authorization *string // a pointer, so that printing a client does not show it
	timeout       time.Duration
	retries       int
	warn          func(string)
}

// Do returns a successful response or an [*Error].
func (t *transport) Do(r *http.Request) (*http.Response, error) {
	// Only the index of v3 has a path that ends in a slash.
	if strings.Contains(strings.TrimSuffix(r.URL.EscapedPath(), "/api/v3/")+"/", "//") {
		return nil, badSegment("")
	}
	r.Header.Set("Authorization", *t.authorization)
	for attempt := 0; ; attempt++ {
		response, failure := t.sendOnce(r)
		if failure == nil {
			t.reportWarnings(r, response)
			return response, nil
		}
		if attempt >= t.retries || !canRetry(r.Method, failure) || !rewindBody(r) {
			return nil, failure
		}
		select {
		case <-time.After(retryDelay(attempt, failure)):
		case <-r.Context().Done():
			return nil, networkError(r.Context(), failure)
		}
	}
}

// sendOnce reads the whole response within the timeout, unless it is a download.
func (t *transport) sendOnce(r *http.Request) (*http.Response, *Error) {
	ctx, cancel := context.WithCancelCause(r.Context())
	timer := time.AfterFunc(t.timeout, func() { cancel(context.DeadlineExceeded) })
	defer timer.Stop()
	response, err := t.http.Do(r.WithContext(ctx))
	if err == nil && isDownload(response) {
		response.Body = &download{response.Body, ctx, cancel}
		return response, nil
	}
	defer cancel(nil)
	if err != nil {
		return nil, networkError(ctx, err)
	}
	body, err := io.ReadAll(response.Body)
	response.Body.Close()
	if err != nil {
		return nil, networkError(ctx, err)
	}
	response.Body = io.NopCloser(bytes.NewReader(body))
	return response, checkResponse(response, body)
}

func (t *transport) reportWarnings(r *http.Request, response *http.Response) {
	for _, name := range []string{"Warning", "X-Cluster-Partial", "X-Cluster-Stale"} {
		for _, value := range response.Header.Values(name) {
			t.warn(r.Method + " " + r.URL.Path + ": " + name + ": " + value)
		}
	}
}

// canRetry reports whether another attempt may succeed and cannot apply a change twice.
func canRetry(method string, e *Error) bool {
	isTemporary := e.Code == CodeConnectionFailed || (e.Status >= http.StatusBadGateway && e.Status <= http.StatusGatewayTimeout)
	hadNoEffect := e.Code == CodeUnreachable || e.Code == lacewing.CodeOverloaded || e.Code == lacewing.CodeStopping
	return hadNoEffect || (method == http.MethodGet && isTemporary)
}

// rewindBody prepares a request to be sent again, and reports whether that is possible.
func rewindBody(r *http.Request) bool {
	if r.GetBody == nil {
		return r.Body == nil
	}
	var err error
	r.Body, err = r.GetBody()
	return err == nil
}

func retryDelay(attempt int, e *Error) time.Duration {
	if seconds, err := strconv.ParseUint(e.Header.Get("Retry-After"), 10, 32); err == nil {
		return min(time.Duration(seconds)*time.Second, maxDelay)
	}
	least := 250 * time.Millisecond << min(attempt, 4)
	return least + rand.N(least)
}

func isDownload(response *http.Response) bool {
	mediaType := response.Header.Get("Content-Type")
	return response.StatusCode == http.StatusOK && (mediaType == "application/octet-stream" || mediaType == "application/x-ndjson")
}

// download is a response body whose errors are of the type [*Error].
type download struct {
	body   io.ReadCloser
	ctx    context.Context
	cancel context.CancelCauseFunc
}

func (d *download) Read(p []byte) (int, error) {
	n, err := d.body.Read(p)
	if err != nil && err != io.EOF {
		return n, networkError(d.ctx, err)
	}
	return n, err
}

func (d *download) Close() error {
	defer d.cancel(nil)
	return d.body.Close()
}
