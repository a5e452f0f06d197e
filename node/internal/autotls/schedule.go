package autotls

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"time"
)

const (
	// Let's Encrypt allows five failed validations of a name per hour, and pauses an account that keeps failing.
	firstBackoff = time.Minute
	maxBackoff   = 6 * time.Hour

	maxRetryAfter = 7 * 24 * time.Hour // the longest period of Let's Encrypt's rate limits
	checkInterval = 6 * time.Hour      // for renewal information, unless the CA asks for another
	shortLifetime = 10 * 24 * time.Hour
)

// backoff returns the wait after a number of failed attempts. A short-lived certificate is retried sooner. After it
// has expired, that limit grows with the time since the expiry, so the wait doubles again.
func backoff(attempts int, old certificate, now time.Time) time.Duration {
	wait := min(firstBackoff<<min(attempts-1, 20), maxBackoff)
	if old.pair.Leaf != nil {
		wait = min(wait, max(old.lifetime()/20, now.Sub(old.pair.Leaf.NotAfter), time.Second))
	}
	return wait
}

// retryAfter returns the wait that a Retry-After header asks for, or 0.
func retryAfter(h http.Header, now time.Time) time.Duration {
	value := h.Get("Retry-After")
	if seconds, err := strconv.ParseUint(value, 10, 32); err == nil {
		return time.Duration(seconds) * time.Second
	}
	if at, err := http.ParseTime(value); err == nil {
		return max(at.Sub(now), 0)
	}
	return 0
}

// window is the period in which the CA suggests a renewal (RFC 9773, section 4.2).
type window struct {
	Start time.Time `json:"start"`
	End   time.Time `json:"end"`
}

// schedule chooses the renewal time: a random one within w, or one that follows from the lifetime if w is empty.
// Whatever the CA and the clock say, it leaves time for retries, and does not renew a certificate that has just arrived.
func (c *certificate) schedule(w window) {
	end, lifetime := c.pair.Leaf.NotAfter, c.lifetime()
	at := end.Add(-lifetime / 3)
	if w.End.After(w.Start) {
		at = w.Start.Add(rand.N(w.End.Sub(w.Start)))
	} else if lifetime < shortLifetime {
		at = end.Add(-lifetime / 2)
	}
	if last := end.Add(-lifetime / 4); at.After(last) {
		at = last
	}
	c.Window, c.RenewAt = w, later(at, c.Obtained.Add(min(lifetime/3, time.Hour)))
}

var errNoRenewalInfo = errors.New("the CA offers no renewal information")

// checkRenewalInfo updates the schedule of c. The CA moves the window forward before it revokes a certificate.
func (m *Manager) checkRenewalInfo(ctx context.Context, c *certificate) {
	w, wait, err := m.fetchWindow(ctx, *c)
	if errors.Is(err, errNoRenewalInfo) {
		if c.CheckAt.IsZero() { // the certificate is new, or an operator has asked for the check
			m.o.Always.Info("the CA offers no renewal information (ARI): to renew now, run lacewing ctl certificates replace", "renewal", c.RenewAt.UTC().Format(time.RFC3339))
		}
	} else if err != nil {
		m.o.Log.Info("cannot read the renewal information: the schedule is unchanged", "err", err)
	} else if w.End.After(w.Start) && !(w.Start.Equal(c.Window.Start) && w.End.Equal(c.Window.End)) {
		c.schedule(w)
	}
	if wait == 0 {
		wait = checkInterval
	}
	c.CheckAt = time.Now().Add(min(max(wait, time.Minute), 24*time.Hour))
}

// fetchWindow returns the suggested window, which is empty if the CA suggests none, and when to ask again.
func (m *Manager) fetchWindow(ctx context.Context, c certificate) (window, time.Duration, error) {
	var directory struct{ RenewalInfo string }
	if wait, err := m.getJSON(ctx, c.Directory, &directory); err != nil || directory.RenewalInfo == "" {
		return window{}, wait, cmp.Or(err, errNoRenewalInfo)
	}
	var info struct{ SuggestedWindow window }
	wait, err := m.getJSON(ctx, strings.TrimSuffix(directory.RenewalInfo, "/")+"/"+c.renewalID(), &info)
	return info.SuggestedWindow, wait, err
}

// renewalID identifies c to the CA (RFC 9773, section 4.1).
func (c certificate) renewalID() string {
	serial := c.pair.Leaf.SerialNumber.Bytes()
	if len(serial) == 0 || serial[0] >= 0x80 { // as in DER, where the first bit is the sign
		serial = append([]byte{0}, serial...)
	}
	return base64.RawURLEncoding.EncodeToString(c.pair.Leaf.AuthorityKeyId) + "." + base64.RawURLEncoding.EncodeToString(serial)
}

// getJSON decodes a resource, and returns the wait that its response asks for.
func (m *Manager) getJSON(ctx context.Context, url string, into any) (time.Duration, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, err
	}
	request.Header.Set("User-Agent", "lacewing")
	response, err := m.client.Do(request)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	wait := retryAfter(response.Header, time.Now())
	if response.StatusCode != http.StatusOK {
		return wait, fmt.Errorf("%s: status %s", url, response.Status)
	}
	return wait, json.NewDecoder(io.LimitReader(response.Body, 1<<20)).Decode(into)
}
