package httpsender

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

const (
	firstPause = 100 * time.Millisecond
	// maxStrikes is how many times a request may fail in an ambiguous way before the sender suspects the request itself.
	maxStrikes  = 12
	maxResponse = 64 << 10 // maximum bytes read from a response body, so that its connection can be reused
)

// statusError is a response with a status other than 2xx.
type statusError struct {
	status int
	wait   time.Duration // from the Retry-After header
}

func (r statusError) Error() string {
	return fmt.Sprintf("the receiver answered %d %s", r.status, http.StatusText(r.status))
}

// StatusError returns the error for a response that reports a failure. limit caps a Retry-After date that can only be
// compared with the local clock.
func StatusError(a *http.Response, limit time.Duration) error {
	return statusError{a.StatusCode, retryAfter(a.Header, limit)}
}

// RetryAfter returns the delay that the response in err asks for, up to five minutes, or 0.
func RetryAfter(err error) time.Duration {
	r, _ := errors.AsType[statusError](err)
	return min(r.wait, maxRetryAfter)
}

// buildError is an error of Options.Request.
type buildError struct{ error }

// A Cause is what a failure says about the events of its request.
type Cause int

// The causes of failures.
const (
	Outage    Cause = iota // nothing: the receiver is unavailable
	Ambiguous              // the events are at fault only if the receiver accepts others
	Rejection              // the events are at fault
)

// CauseOf classifies an error of [Do] or [StatusError].
func CauseOf(err error) Cause {
	if _, ok := errors.AsType[buildError](err); ok {
		return Rejection
	}
	r, answered := errors.AsType[statusError](err)
	if !answered {
		if op, ok := errors.AsType[*net.OpError](err); ok && (op.Op == "dial" || op.Op == "proxyconnect") {
			return Outage
		}
		return Ambiguous // the receiver may hang or crash on one event
	}
	switch r.status {
	case http.StatusRequestTimeout, http.StatusTooEarly, http.StatusTooManyRequests:
		return Outage
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusProxyAuthRequired,
		http.StatusGone, http.StatusMisdirectedRequest, http.StatusUpgradeRequired, http.StatusInternalServerError:
		return Ambiguous
	}
	switch r.status / 100 {
	case 4:
		return Rejection
	case 5:
		return Outage
	}
	return Ambiguous
}

// deliver sends a batch until its events are accepted or have become dead letters. It returns false if ctx ends first.
// retrying is called before each backoff.
func (s *Sender) deliver(ctx context.Context, batch []*Event, retrying func()) bool {
	if accepted := func(e *Event) bool { return e.accepted }; slices.ContainsFunc(batch, accepted) {
		if batch = slices.DeleteFunc(slices.Clone(batch), accepted); len(batch) == 0 {
			return true
		}
	}
	for {
		if !s.queue.AwaitDelivery(ctx) {
			return false
		}
		split, err := s.postWithRetry(ctx, batch, retrying)
		switch {
		case err == nil:
			return true
		case ctx.Err() != nil:
			return false
		case split && len(batch) > 1: // so that one bad event does not take the others along
			half := len(batch) / 2
			return s.deliver(ctx, batch[:half], retrying) && s.deliver(ctx, batch[half:], retrying)
		}
		if batch, err = s.deadLetter(batch, err); err == nil {
			return true
		}
		// The events cannot leave the queue, so they are sent again, in case the receiver has been repaired.
		s.queue.Failed(err)
		s.setOutage(err)
		retrying()
		if !periodic.Sleep(ctx, s.o.MaxPause) {
			return false
		}
	}
}

// deadLetter stores the events as dead letters. After an error, it returns those that it has not stored.
func (s *Sender) deadLetter(batch []*Event, cause error) ([]*Event, error) {
	for i, e := range batch {
		why := fmt.Errorf("%w (ID %s)", cause, e.ID)
		if err := s.queue.DeadLetter(s.queue.Outbox, s.queue.Unacknowledged(e.packetID), why, s.o.Config); err != nil {
			return batch[i:], err
		}
	}
	if errors.Is(s.Outage(), outbox.ErrDeadLettersFull) {
		s.setOutage(nil)
	}
	return nil, nil
}

// postWithRetry posts a batch with exponential backoff until it succeeds or must be given up. split reports that the
// content of the batch may have caused the failure.
func (s *Sender) postWithRetry(ctx context.Context, batch []*Event, retrying func()) (split bool, err error) {
	began, pause := time.Now(), min(firstPause, s.o.MaxPause)
	failures, strikes := 0, 0 // ambiguous failures; those of them while the receiver accepted other requests
	probe, reported, isolated := batch[0], false, false
	for tries := 1; ; tries++ {
		if err = s.post(ctx, batch); err == nil || ctx.Err() != nil {
			return false, err
		}
		cause := CauseOf(err)
		if cause == Rejection {
			return true, err
		}
		s.queue.Failed(err)
		switch {
		case len(batch) > 1 && cause == Ambiguous && isTimeout(err):
			s.batch.Store(int64(len(batch) / 2))
			return true, err
		case !reported && s.isThrottled(err, began):
			retrying()
			if !s.yield(ctx, err) {
				return false, ctx.Err()
			}
			continue
		case !reported:
			reported = true
			s.setOutage(err)
		default:
			s.updateOutage(err)
		}
		if !isolated && cause == Ambiguous && !isTimeout(err) && s.mayHurry() && isBacklogged(batch[0]) {
			isolated = true
			if decided, err := s.isolate(ctx, batch, err); decided {
				return err != nil, err
			}
		}
		if cause == Ambiguous {
			failures++
			if s.Outage() == nil {
				strikes++
			}
		}
		left := s.o.MaxTime - time.Since(began)
		switch {
		case strikes >= maxStrikes, failures >= maxStrikes && len(batch) > 1:
			return true, err
		case s.o.MaxTries > 0 && tries >= s.o.MaxTries || s.o.MaxTime > 0 && left <= 0:
			return strikes > 0, fmt.Errorf("retry limit reached after %d attempts: %w", tries, err)
		case cause == Ambiguous && failures >= maxStrikes && s.Outage() != nil:
			// No other request shows whether the receiver works, so try one of the events that wait behind this one.
			if probe = nextProbe(batch[0], probe); probe != batch[0] && s.post(ctx, []*Event{probe}) == nil {
				probe.accepted, strikes = true, maxStrikes-1
				continue
			}
		}
		retrying()
		r, _ := errors.AsType[statusError](err)
		wait := max(pause, r.wait)
		if s.o.MaxTime > 0 {
			wait = min(wait, left)
		} else {
			wait = min(wait, maxRetryAfter)
		}
		if !periodic.Sleep(ctx, wait) {
			return false, ctx.Err()
		}
		pause = min(2*pause, s.o.MaxPause)
	}
}

// maxRetryAfter limits a Retry-After header if there is no limit on the retry time.
const maxRetryAfter = 5 * time.Minute

// nextProbe returns the next event after previous that has not been accepted, or first if there is none.
func nextProbe(first, previous *Event) *Event {
	for e := previous.next.Load(); e != nil; e = e.next.Load() {
		if !e.accepted {
			return e
		}
	}
	return first
}

// post makes one attempt.
func (s *Sender) post(ctx context.Context, batch []*Event) error {
	select {
	case s.slots <- struct{}{}:
		defer func() { <-s.slots }()
	case <-ctx.Done():
		return ctx.Err()
	}
	q, err := s.o.Request(ctx, batch)
	if err != nil {
		return buildError{err}
	}
	began := time.Now()
	a, err := Do(s.http, q)
	if err != nil {
		return err
	}
	defer a.Body.Close()
	if a.StatusCode/100 != 2 {
		return s.readFailure(a)
	}
	_, _ = io.Copy(io.Discard, io.LimitReader(a.Body, maxResponse)) // only the status matters
	now := time.Now()
	s.limit.accept(now)
	if limit := s.batch.Load(); int64(len(batch)) >= limit && now.Sub(began) < s.o.Timeout/3 {
		s.batch.CompareAndSwap(limit, min(2*limit, int64(s.o.Batch)))
	}
	s.setOutage(nil)
	s.queue.Sent.Add(int64(len(batch)))
	return nil
}

// readFailure returns the error for a response that reports a failure. An HTML page comes from a proxy, and is not quoted.
func (s *Sender) readFailure(a *http.Response) error {
	err := StatusError(a, s.o.MaxPause)
	body, _ := io.ReadAll(io.LimitReader(a.Body, maxResponse)) // the status decides
	reason := strings.TrimSpace(string(body))
	if !s.o.QuoteFailures || reason == "" || reason[0] == '<' || !utf8.ValidString(reason) {
		return err
	}
	return fmt.Errorf("%w: %.300s", err, strings.Join(strings.Fields(s.o.Config.Hide(reason)), " "))
}

// WithoutQuote returns err without the body of its response, which may repeat the request.
func WithoutQuote(err error) error {
	if status, ok := errors.Unwrap(err).(statusError); ok {
		return status
	}
	return err
}

// Do is c.Do, except that the error does not contain the URL, which may have a secret.
func Do(c *http.Client, q *http.Request) (*http.Response, error) {
	a, err := c.Do(q)
	if u, ok := errors.AsType[*url.Error](err); ok {
		err = u.Err
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = fmt.Errorf("the server closed the connection without a response: %w", err)
	}
	return a, err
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
