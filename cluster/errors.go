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

// netErrorPrefix is what the errors of a connection begin with. Its ports are others each time, so that one reason would look like many.
var netErrorPrefix = regexp.MustCompile(`\b(dial|read|write) (tcp|udp)\S* \S+: (connect: |read: |write: )?`)

// describeError is an error of a call to another node, or to the name server, in a few words that are the same each time.
func describeError(err error) string {
	if r, is := errors.AsType[*RefusedError](err); is {
		return r.Error()
	}
	if u, is := errors.AsType[*url.Error](err); is {
		err = u.Err // the call does not matter
	}
	if d, is := errors.AsType[*net.DNSError](err); is && d.IsTimeout {
		return "lookup " + d.Name + ": the name server does not answer"
	}
	if n, is := errors.AsType[net.Error](err); errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) || is && n.Timeout() {
		return "no answer"
	}
	return strings.Join(strings.Fields(netErrorPrefix.ReplaceAllString(err.Error(), "")), " ")
}

// unreachable is an address where no node has answered.
type unreachable struct{ address, reason string }

// maxListed bounds how many addresses a line names.
const maxListed = 5

// formatUnreachable names addresses with what is wrong there.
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

// maxFailureReasons bounds how many reasons are told while one wait lasts.
const maxFailureReasons = 8

// failureLog is what an operator is told, whatever the level of the log, when a node gets no cluster or no leader: each reason once, after the time
// that nodes which start together take.
type failureLog struct {
	since  time.Time // zero while all is well
	logged map[string]bool
}

// isNew reports whether a reason is to be told.
func (p *failureLog) isNew(reason string, now time.Time) bool {
	switch {
	case reason == "":
		*p = failureLog{}
		return false
	case p.since.IsZero():
		p.since, p.logged = now, map[string]bool{}
		return false
	case now.Sub(p.since) < bootstrapGrace || p.logged[reason] || len(p.logged) >= maxFailureReasons:
		return false
	}
	p.logged[reason] = true
	return true
}
