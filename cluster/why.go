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

// inCall is what the errors of a connection begin with. Its ports are others each time, so that one reason would look like many.
var inCall = regexp.MustCompile(`\b(dial|read|write) (tcp|udp)\S* \S+: (connect: |read: |write: )?`)

// why is an error of a call to another node, or to the name server, in a few words that are the same each time.
func why(err error) string {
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
	return strings.Join(strings.Fields(inCall.ReplaceAllString(err.Error(), "")), " ")
}

// silence is an address where no node has answered.
type silence struct{ address, why string }

// maxSilent bounds how many addresses a line names.
const maxSilent = 5

// listed names addresses with what is wrong there.
func listed(silent []silence) string {
	var out []string
	for i, s := range silent {
		if i == maxSilent {
			out = append(out, fmt.Sprintf("%d more", len(silent)-i))
			break
		}
		out = append(out, s.address+" ("+s.why+")")
	}
	return strings.Join(out, ", ")
}

// maxPlaints bounds how many reasons are told while one wait lasts.
const maxPlaints = 8

// plaint is what an operator is told, whatever the level of the log, when a node gets no cluster or no leader: each reason once, after the time
// that nodes which start together take.
type plaint struct {
	since time.Time // zero while all is well
	told  map[string]bool
}

// isNew reports whether a reason is to be told.
func (p *plaint) isNew(reason string, now time.Time) bool {
	switch {
	case reason == "":
		*p = plaint{}
		return false
	case p.since.IsZero():
		p.since, p.told = now, map[string]bool{}
		return false
	case now.Sub(p.since) < formTime || p.told[reason] || len(p.told) >= maxPlaints:
		return false
	}
	p.told[reason] = true
	return true
}
