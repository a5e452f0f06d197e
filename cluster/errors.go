package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"regexp"
	"strings"
	"time"
)

// netErrorPrefix matches the start of a network error. It contains an ephemeral port, which would make repeats of one
// error look different.
var netErrorPrefix = regexp.MustCompile(`\b(dial|read|write) (tcp|udp)\S* \S+: (connect: |read: |write: )?`)

// describeError returns a short description of a failed call or DNS lookup. The text is the same for repeats of the
// same failure, so it can be used to deduplicate log lines.
func describeError(err error) string {
	if r, is := errors.AsType[*RefusedError](err); is {
		return r.Error()
	}
	if u, is := errors.AsType[*url.Error](err); is {
		err = u.Err // omit the method and URL
	}
	if d, is := errors.AsType[*net.DNSError](err); is && d.IsTimeout {
		return "lookup " + d.Name + ": the DNS server is not responding"
	}
	if n, is := errors.AsType[net.Error](err); errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) || is && n.Timeout() {
		return "timeout"
	}
	return strings.Join(strings.Fields(netErrorPrefix.ReplaceAllString(err.Error(), "")), " ")
}

// unreachable is an address or node that did not respond, with the reason.
type unreachable struct{ address, reason string }

// maxListed limits the addresses in one message.
const maxListed = 5

// formatUnreachable lists addresses with their errors.
func formatUnreachable(failed []unreachable) string {
	var out []string
	for i, s := range failed {
		if i == maxListed {
			out = append(out, fmt.Sprintf("%d more", len(failed)-i))
			break
		}
		out = append(out, s.address+" ("+s.reason+")")
	}
	return strings.Join(out, ", ")
}

// maxFailureReasons limits the distinct reasons that are logged during one outage.
const maxFailureReasons = 8

const minReasonAge = 3 * time.Second

// failureLog decides when to log an error because the node has no cluster or no leader. Each distinct reason is logged
// once per outage, and none during bootstrapGrace. After the first, a reason must last for minReasonAge, because the steps
// that end an outage are reasons too.
type failureLog struct {
	since       time.Time // start of the outage, or zero
	logged      map[string]bool
	latest      string // the reason of the last call
	latestSince time.Time
}

// isNew reports whether to log a reason now. An empty reason ends the outage.
func (p *failureLog) isNew(reason string, now time.Time) bool {
	if reason != p.latest {
		p.latest, p.latestSince = reason, now
	}
	switch {
	case reason == "":
		*p = failureLog{}
		return false
	case p.since.IsZero():
		p.since, p.logged = now, map[string]bool{}
		return false
	case now.Sub(p.since) < bootstrapGrace || p.logged[reason] || len(p.logged) >= maxFailureReasons:
		return false
	case len(p.logged) > 0 && now.Sub(p.latestSince) < minReasonAge:
		return false
	}
	p.logged[reason] = true
	return true
}
