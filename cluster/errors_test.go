package cluster

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"testing"
	"time"
)

// TestFailureLog tells each reason once, and only after the time that nodes which start together take.
func TestFailureLog(t *testing.T) {
	var p failureLog
	now := time.Now()
	for i, step := range []struct {
		after  time.Duration
		reason string
		want   bool
	}{
		{0, "a", false},
		{bootstrapGrace / 2, "a", false},
		{bootstrapGrace, "a", true},
		{time.Second, "a", false},
		{time.Second, "b", false},
		{minReasonAge, "b", true},
		{time.Hour, "a", false},
		{time.Second, "", false},
		{time.Second, "a", false},
		{2 * bootstrapGrace, "a", true},
	} {
		now = now.Add(step.after)
		if got := p.isNew(step.reason, now); got != step.want {
			t.Errorf("step %d, %q: got %v, want %v", i, step.reason, got, step.want)
		}
	}
	told := 0
	for i := range 100 {
		if now = now.Add(minReasonAge); p.isNew(fmt.Sprint(i/2), now) {
			told++
		}
	}
	if told >= maxFailureReasons {
		t.Errorf("%d reasons are told in one wait, want less than %d", told, maxFailureReasons)
	}
}

// TestDescribeError gives one text for one reason, whatever ports and addresses were in it.
func TestDescribeError(t *testing.T) {
	here, there := &net.TCPAddr{IP: net.IPv4(10, 0, 0, 1), Port: 40001}, &net.TCPAddr{IP: net.IPv4(10, 0, 0, 2), Port: 5370}
	for want, err := range map[string]error{
		"connection refused": &net.OpError{Op: "dial", Net: "tcp", Addr: there, Err: errors.New("connection refused")},
		"the peer does not speak the cluster protocol: reset": fmt.Errorf("%w: %w", errWrongProtocol, &net.OpError{Op: "read", Net: "tcp", Source: here, Addr: there, Err: errors.New("reset")}),
		"node n2: connection refused":                         fmt.Errorf("%w: %w", ErrUnavailable, &url.Error{Op: "Get", URL: "http://x", Err: errors.New("node n2: dial tcp 10.0.0.2:5370: connect: connection refused")}),
		"timeout":                                             fmt.Errorf("%w: %w", ErrUnavailable, context.DeadlineExceeded),
		"rejected by the remote node: the cookies differ":     fmt.Errorf("x: %w", &RefusedError{Verdict: wrongCookie}),
		"remote error: tls: bad certificate":                  &net.OpError{Op: "remote error", Err: tls.AlertError(42)},
		"lookup n: the DNS server is not responding":          &net.DNSError{Name: "n", Err: "read udp 10.0.0.1:40002->10.0.0.2:53: i/o timeout", IsTimeout: true},
	} {
		if got := describeError(err); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
