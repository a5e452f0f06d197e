package cluster

import (
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// This file handles members that run, but with which the handshake fails. See "A member that is refused" in DESIGN.md.

// certificateAdvice says what to do if two nodes do not accept each other's certificates.
const certificateAdvice = `Check the files of cluster.tls on both nodes with "lacewing config check", correct them, and run "lacewing ctl reload certificates" on each.`

// adviseRefusal says what to do if err means that a running node and this one reject each other's credentials. Otherwise it returns "".
func (c *Cluster) adviseRefusal(err error) string {
	if r, ok := errors.AsType[*RefusedError](err); ok {
		return strings.TrimSpace(c.adviseVerdict(r.Verdict))
	}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok || errors.Is(err, errCertificateRejected) {
		return certificateAdvice
	}
	if errors.Is(err, errOnlyPeerHasTLS) || errors.Is(err, errPeerLacksTLS) {
		return tlsMismatchAdvice
	}
	return ""
}

// errCertificateRejected means that the other node has answered with a TLS alert.
var errCertificateRejected = errors.New("the peer rejected this node's TLS certificate; check cluster.tls.certfile here and cluster.tls.cacertfile there")

func isTLSAlert(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "remote error"
}

// refusers are the members that refuse this node.
type refusers struct {
	mu   sync.Mutex       // guards errs, and orders the changes of the gate
	errs map[string]error // by node ID
}

// noteAnswer records the result of a call to a member. A refusal counts until the member accepts a call or its process has ended, so that
// a timeout does not open the node.
func (c *Cluster) noteAnswer(id string, err error) {
	r := &c.refusers
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case c.adviseRefusal(err) != "":
		r.errs[id] = err
	case err == nil, errors.Is(err, syscall.ECONNREFUSED):
		delete(r.errs, id)
	}
	c.gateRefusedLocked()
}

// gateRefused keeps the node closed while a member refuses it and it has seen no leader since its start. The other members may have
// deleted users or changed rules meanwhile.
func (c *Cluster) gateRefused() {
	c.refusers.mu.Lock()
	defer c.refusers.mu.Unlock()
	c.gateRefusedLocked()
}

func (c *Cluster) gateRefusedLocked() {
	var reason error
	if s := c.store.Load(); len(c.refusers.errs) > 0 && !c.o.ServesWithoutQuorum && !c.hadLeader.Load() && !s.HasLeader() &&
		slices.ContainsFunc(s.View().Homes(), raftstore.Home.Replicated) {
		id := slices.Min(slices.Collect(maps.Keys(c.refusers.errs)))
		err := c.refusers.errs[id]
		reason = fmt.Errorf("the node does not accept clients, because its metadata may be outdated and the handshake with the member %s fails (%s). %s",
			c.nameOf(id), describePeerError(c.nameOf(id), describeError(err)), strings.TrimSuffix(c.adviseRefusal(err), "."))
	}
	if reason != nil || c.o.Gate.Has(gate.Refused) {
		c.o.Gate.Set(gate.Refused, reason)
	}
}

// describePeerError removes the part of an error's text that only names the node.
func describePeerError(name, text string) string {
	if _, rest, found := strings.Cut(text, "node "+name+": "); found {
		return rest
	}
	return text
}
