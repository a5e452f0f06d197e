package webhook

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

const (
	firstPause = 100 * time.Millisecond
	// maxServerErrors is how many times a request may get status 500 while the receiver accepts other requests. After
	// that, the request itself is considered the cause and is not retried.
	maxServerErrors = 12
	maxResponse     = 64 << 10 // maximum bytes read from a response body, so that its connection can be reused
)

// statusError is a response with a status other than 2xx.
type statusError struct {
	status int
	wait   time.Duration // from the Retry-After header
}

func (r statusError) Error() string {
	return fmt.Sprintf("the receiver answered %d %s", r.status, http.StatusText(r.status))
}

func (r statusError) final() bool { return r.status < 500 && r.status != http.StatusTooManyRequests }

// deliver posts a batch until it is accepted or dropped. It returns false if ctx ends first. retrying is called before
// each backoff.
func (s *sender) deliver(ctx context.Context, batch []event, retrying func()) bool {
	rejected, err := s.postWithRetry(ctx, batch, retrying)
	switch {
	case err == nil:
		s.queue.Sent.Add(int64(len(batch)))
	case ctx.Err() != nil:
		return false
	case rejected && len(batch) > 1: // split the batch, so that one bad event does not drop the others
		half := len(batch) / 2
		return s.deliver(ctx, batch[:half], retrying) && s.deliver(ctx, batch[half:], retrying)
	default:
		s.queue.Drop(len(batch), fmt.Errorf("event %s dropped: %w", batch[0].id, err))
	}
	return true
}

// postWithRetry posts a batch with exponential backoff until it succeeds or a retry limit is reached. rejected reports
// that the content of the batch caused the failure.
func (s *sender) postWithRetry(ctx context.Context, batch []event, retrying func()) (rejected bool, err error) {
	end, pause := time.Now().Add(s.maxTime), min(firstPause, s.maxPause)
	for tries, serverErrors := 1, 0; ; tries++ {
		if err = s.post(ctx, batch); err == nil {
			s.setOutage(nil)
			return false, nil
		}
		r, answered := errors.AsType[statusError](err)
		if ctx.Err() != nil || answered && r.final() {
			return true, err
		}
		s.queue.Failed(err)
		if tries == 1 {
			s.setOutage(err)
		} else if r.status == http.StatusInternalServerError && s.outageErr() == nil {
			serverErrors++
		}
		if serverErrors >= maxServerErrors || tries >= s.maxTries || !time.Now().Before(end) {
			return serverErrors > 0, err
		}
		retrying()
		if !outbox.Pause(ctx, min(max(pause, r.wait), time.Until(end))) {
			return false, ctx.Err()
		}
		pause = min(2*pause, s.maxPause)
	}
}

// post makes one attempt.
func (s *sender) post(ctx context.Context, batch []event) error {
	select {
	case s.slots <- struct{}{}:
		defer func() { <-s.slots }()
	case <-ctx.Done():
		return ctx.Err()
	}
	q, err := s.request(ctx, batch)
	if err != nil {
		return err
	}
	a, err := s.http.Do(q)
	if u, ok := errors.AsType[*url.Error](err); ok { // its text contains the URL, which may contain a secret
		err = u.Err
	}
	if err != nil {
		return err
	}
	defer a.Body.Close()
	_, _ = io.Copy(io.Discard, io.LimitReader(a.Body, maxResponse)) // only the status matters
	if a.StatusCode/100 == 2 {
		return nil
	}
	return statusError{a.StatusCode, retryAfter(a.Header, s.maxPause)}
}

func (s *sender) request(ctx context.Context, batch []event) (*http.Request, error) {
	header, text := s.header.Clone(), batch[0].body
	if s.batch == 1 {
		header.Set("X-Lacewing-Event", batch[0].id)
	} else {
		text = []byte{'['}
		for _, e := range batch {
			text = fmt.Appendf(text, `{"id":%q,%s,`, e.id, e.body[1:])
		}
		text[len(text)-1] = ']'
	}
	if len(s.secret) > 0 {
		now, mac := time.Now().Unix(), hmac.New(sha256.New, s.secret)
		fmt.Fprintf(mac, "%d.%s", now, text)
		header.Set("X-Lacewing-Signature", fmt.Sprintf("t=%d,sha256=%x", now, mac.Sum(nil)))
	}
	q, err := http.NewRequestWithContext(ctx, http.MethodPost, s.url.String(), bytes.NewReader(text))
	if err != nil {
		return nil, err
	}
	q.Header, q.Host = header, header.Get("Host")
	return q, nil
}

// retryAfter returns the delay that a response's Retry-After header asks for (RFC 9110, 10.2.3), or 0 if there is none.
//
// A date is measured from the response's Date header, so that a wrong clock on this node cannot stall the web hook for
// hours. Without that header only the local clock is available, and the delay is capped at limit.
func retryAfter(h http.Header, limit time.Duration) time.Duration {
	text := h.Get("Retry-After")
	if seconds, err := strconv.ParseUint(text, 10, 31); err == nil {
		return time.Duration(seconds) * time.Second
	}
	at, err := http.ParseTime(text)
	if err != nil {
		return 0
	}
	if sent, err := http.ParseTime(h.Get("Date")); err == nil {
		return at.Sub(sent)
	}
	return min(time.Until(at), limit)
}
