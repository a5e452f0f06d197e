package autotls

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/acme"

	"github.com/lacewing-mqtt/lacewing/internal/alarm"
)

const day = 24 * time.Hour

var issued = time.Date(2026, time.March, 1, 0, 0, 0, 0, time.UTC)

func validFor(lifetime time.Duration, names ...string) certificate {
	return certificate{Obtained: issued, pair: tls.Certificate{Leaf: &x509.Certificate{NotBefore: issued, NotAfter: issued.Add(lifetime), DNSNames: names}}}
}

func TestCheckDomains(t *testing.T) {
	for list, want := range map[string]string{
		"": "", "a.example, B.Example.,": "", "xn--bcher-kva.example": "",
		"a.example,*.example": "DNS challenge", "10.0.0.1": "IP address", "::1": "IP address",
		"https://a.example": "not a host name", "a.example:8883": "not a host name", "a.example b.example": "not a host name",
		"bücher.example": "Punycode", "a..example": "not a host name", "-a.example": "not a host name", "a_b.example": "not a host name",
		"off": "", "Off": "", "off.example": "", "off, a.example": "cannot be combined", "10.0.0": "last label", "10.0.0.example": "",
		"my_host.example": "underscore", "a.example, b_c.example": `has "b_c.example", which is not`,
	} {
		if err := checkDomains(list); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", list, err, want)
		}
	}
}

func TestErrorDoesNotRepeatTheValue(t *testing.T) {
	for _, name := range []string{"bücher.example", "10.0.0.1", "a_b.example", "a..example"} {
		if err := checkDomains(name); err == nil || strings.Contains(err.Error(), name) {
			t.Errorf("%q: got %v", name, err)
		}
	}
}

func TestOffDisables(t *testing.T) {
	for list, want := range map[string]string{"off": "", " OFF": "", "Off.example,off.example.": "off.example"} {
		if got := strings.Join(parseDomains(strings.Split(list, ",")), ","); got != want {
			t.Errorf("%q: got %q, want %q", list, got, want)
		}
	}
}

func FuzzCheckDomains(f *testing.F) {
	f.Add("a.example, B.Example.")
	f.Fuzz(func(t *testing.T, list string) {
		if checkDomains(list) == nil && strings.ContainsAny(list, "*/:@\x00") {
			t.Errorf("%q was accepted", list)
		}
	})
}

func TestSchedule(t *testing.T) {
	between := func(start, end time.Duration) window { return window{issued.Add(start), issued.Add(end)} }
	for name, c := range map[string]struct {
		lifetime    time.Duration
		window      window
		first, last time.Duration
	}{
		"no suggestion":        {90 * day, window{}, 60 * day, 60 * day},
		"short-lived":          {6 * day, window{}, 3 * day, 3 * day},
		"suggestion":           {90 * day, between(10*day, 11*day), 10 * day, 11 * day},
		"invalid suggestion":   {90 * day, between(11*day, 10*day), 60 * day, 60 * day},
		"no time for retries":  {80 * day, between(79*day, 99*day), 60 * day, 60 * day},
		"before it was issued": {90 * day, between(-2*day, -day), time.Hour, time.Hour},
	} {
		cert := validFor(c.lifetime)
		cert.schedule(c.window)
		if got := cert.RenewAt.Sub(issued); got < c.first || got > c.last {
			t.Errorf("%s: renewed after %v, want %v to %v", name, got, c.first, c.last)
		}
	}
}

func TestBackoff(t *testing.T) {
	got := fmt.Sprint(backoff(1, certificate{}, issued), backoff(3, certificate{}, issued), backoff(999, validFor(90*day), issued), backoff(999, validFor(20*time.Hour), issued))
	if want := "1m0s 4m0s 6h0m0s 1h0m0s"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestBackoffGrowsAfterExpiry(t *testing.T) {
	c := validFor(2 * time.Minute)
	for expired, want := range map[time.Duration]time.Duration{-time.Minute: 6 * time.Second, 0: 6 * time.Second, time.Minute: time.Minute, day: maxBackoff} {
		if got := backoff(999, c, c.pair.Leaf.NotAfter.Add(expired)); got != want {
			t.Errorf("%v after the expiry: got %v, want %v", expired, got, want)
		}
	}
}

func TestStopwatchRestarts(t *testing.T) {
	var s stopwatch
	var got []time.Duration
	for i, condition := range []bool{false, true, true, false, true, true} {
		got = append(got, s.measure(condition, issued.Add(time.Duration(i)*time.Second)))
	}
	if want := "[0s 0s 1s 0s 0s 1s]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}

func TestAlarmStatesTheTimeLeft(t *testing.T) {
	for left, want := range map[time.Duration]string{
		30 * time.Hour: "30 hours left", 9 * time.Minute: "9 minutes left", 90 * time.Second: "90 seconds left", -time.Second: "has expired",
	} {
		a := new(Manager).describe("The cause.", certificates{validFor(90 * day)}, issued.Add(90*day-left))
		if text := a.Title + ": " + a.Summary; !strings.Contains(text, want) || strings.Contains(text, "about to expire") != (left > 0) {
			t.Errorf("%v before the expiry: got %s", left, text)
		}
	}
}

func TestRecordFailure(t *testing.T) {
	asks := func(status int, after string) error {
		return fmt.Errorf("wrapped: %w", &acme.Error{StatusCode: status, Header: http.Header{"Retry-After": {after}}})
	}
	for _, c := range []struct {
		err   error
		wait  time.Duration
		keeps bool
	}{
		{http.ErrHandlerTimeout, time.Minute, true},
		{asks(429, "3600"), time.Hour, true},
		{asks(503, issued.Add(day).Format(http.TimeFormat)), day, true},
		{asks(503, "4000000000"), maxRetryAfter, true},
		{asks(404, "soon"), time.Minute, false},
		{&acme.AuthorizationError{}, time.Minute, false},
	} {
		p := progress{Order: &order{}}
		p.recordFailure(c.err, issued, time.Minute)
		if wait := p.nextAttempt().Sub(issued); wait != c.wait || (p.Order != nil) != c.keeps {
			t.Errorf("%v: got a wait of %v and the order %v", c.err, wait, p.Order)
		}
	}
}

func TestChangedSettingsOrderAgain(t *testing.T) {
	c := validFor(90*day, "a.example", "b.example")
	c.Directory, c.RenewAt = "one", issued.Add(day)
	for _, test := range []struct {
		s   Settings
		due bool
	}{
		{Settings{Directory: "one", Domains: []string{"b.example"}}, false},
		{Settings{Directory: "one", Domains: []string{"a.example", "c.example"}}, true},
		{Settings{Directory: "two", Domains: []string{"a.example"}}, true},
	} {
		if _, at := (certificates{c, c}).next(test.s, progress{}); at.IsZero() != test.due {
			t.Errorf("%v: the next order is at %v", test.s, at)
		}
	}
}

func TestAlarmEscalates(t *testing.T) {
	all := certificates{validFor(90*day, "a.example"), validFor(100*day, "a.example")}
	for _, c := range []struct {
		age            time.Duration
		severity, text string
	}{{60 * day, alarm.Warning, "30.0 days left"}, {80 * day, alarm.Critical, "10.0 days left"}, {91 * day, alarm.Critical, "expired"}} {
		if a := new(Manager).describe("The cause.", all, issued.Add(c.age)); a.Severity != c.severity || !strings.Contains(a.Summary, c.text) {
			t.Errorf("after %v: got %s: %s", c.age, a.Severity, a.Summary)
		}
	}
}
