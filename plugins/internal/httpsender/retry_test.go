package httpsender

import (
	"net/http"
	"testing"
	"time"
)

// The sender is tested against receivers in conformance/features.

func TestRetryAfter(t *testing.T) {
	for text, want := range map[string]time.Duration{"": 0, "7": 7 * time.Second, "-1": 0, "99999999999999": 0} {
		if got := retryAfter(http.Header{"Retry-After": {text}}, time.Second); got != want {
			t.Errorf("%q: got %v, want %v", text, got, want)
		}
	}
}

func TestRetryAfterWithWrongClock(t *testing.T) {
	for _, offset := range []time.Duration{-24 * time.Hour, 24 * time.Hour} {
		sent := time.Now().Add(offset).UTC()
		h := http.Header{"Retry-After": {sent.Add(time.Minute).Format(http.TimeFormat)}}
		if got := retryAfter(h, time.Second); got > time.Second {
			t.Errorf("offset %v, no Date header: got %v, want at most 1s", offset, got)
		}
		h.Set("Date", sent.Format(http.TimeFormat))
		if got := retryAfter(h, time.Second); got != time.Minute {
			t.Errorf("offset %v: got %v, want 1m", offset, got)
		}
	}
}
