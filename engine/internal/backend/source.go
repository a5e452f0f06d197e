// Package backend keeps what external servers have answered about the access rights of clients, and the decisions that were made from it.
//
// A [Source] is such a server, and a [Lookup] is one query to it. A [Cache] belongs to one login. It decides which answers a packet may
// use, and what a failure means. The package starts no goroutine and no timer: its caller makes each attempt, and reports the result.
// Times are instants in nanoseconds on the clock of the [Host].
package backend

import (
	"cmp"
	"context"
	"fmt"
	"hash/maphash"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
)

// A Host is what a source needs from the engine. Its methods take no lock.
type Host interface {
	Now() int64
	// Epoch returns a number that grows whenever the answers for all clients are cleared.
	Epoch() uint64
	// ValidUntil returns the instant until which packets may use an answer that has arrived at the given one.
	ValidUntil(at int64) int64
	// Timeout returns the limit on one attempt. A packet's attempts are repeated for as long.
	Timeout() time.Duration
	// IsClosing reports whether no further attempts will be made.
	IsClosing() bool
}

// The engine describes these interfaces as RuleSource, TopicSource, Selective and QueryAware.
type (
	selective interface {
		Concerns(*permission.ClientInfo) bool
	}
	queryAware interface {
		QueryValues(*permission.ClientInfo) string
	}
	server     interface{ OnFailure() permission.Verdict }
	ruleServer interface {
		server
		FetchRules(context.Context, *permission.ClientInfo) (permission.Authorizer, error)
	}
	topicServer interface {
		server
		AskTopic(context.Context, *permission.ClientInfo, permission.Action, string) (permission.Verdict, error)
	}
)

// A Source is an entry of the authorization chain that queries a server. It implements [permission.Source].
type Source struct {
	host   Host
	name   string
	server server
	rules  ruleServer // exactly one of rules and topics is set, and equals server
	topics topicServer

	selective selective // nil if the source applies to all clients
	removed   atomic.Bool
}

// NewRuleSource returns a source that fetches all rules of a client.
func NewRuleSource(h Host, name string, s ruleServer) *Source {
	return (&Source{host: h, name: name, server: s, rules: s}).init()
}

// NewTopicSource returns a source that asks about each topic.
func NewTopicSource(h Host, name string, s topicServer) *Source {
	return (&Source{host: h, name: name, server: s, topics: s}).init()
}

func (s *Source) init() *Source {
	s.selective, _ = s.server.(selective)
	return s
}

// sourceOf returns the source of an entry that has one.
func sourceOf(entry *permission.Entry) *Source { return entry.Source.(*Source) }

// Host returns the host that s was created with.
func (s *Source) Host() Host { return s.host }

// Remove records that s has left the chain. Its failures then decide nothing.
func (s *Source) Remove() { s.removed.Store(true) }

// Concerns implements [permission.Source].
func (s *Source) Concerns(c *permission.ClientInfo, action permission.Action) bool {
	return (action != permission.ActionReplay || s.rules != nil) && (s.selective == nil || s.selective.Concerns(c))
}

// ListsRules implements [permission.Source].
func (s *Source) ListsRules() bool { return s.rules != nil }

// DependsOnOptions implements [permission.Source].
func (s *Source) DependsOnOptions() bool {
	d, ok := s.topics.(interface{ OptionDependent() bool })
	return ok && d.OptionDependent()
}

// keyOf returns the request under which the answer of s to r is kept.
func (s *Source) keyOf(r permission.Request) permission.Request {
	if s.rules != nil {
		return permission.Request{}
	}
	if !s.DependsOnOptions() {
		r.Options = 0
	}
	return r
}

var seed = maphash.MakeSeed()

// hashQuery identifies the facts about c that s may base its answers on.
func (s *Source) hashQuery(c *permission.ClientInfo) uint64 {
	if aware, ok := s.server.(queryAware); ok {
		return maphash.String(seed, fmt.Sprintf("%q %t %s", c.Username, c.UnverifiedUsername, aware.QueryValues(c)))
	}
	cert := *cmp.Or(c.PeerCert, &permission.PeerCert{})
	cert.Trust = nil // it differs for each connection
	return maphash.String(seed, fmt.Sprintf("%q %t %t %v %v %q %q %q %q %d %q %q", c.Username, c.HasUsername, c.UnverifiedUsername,
		c.Peer.Addr(), c.Local, c.Zone, c.Listener, c.Protocol, c.Mountpoint, c.ProtoVer, cert, c.Attributes.Map()))
}

// A Lookup is one query to a source, with the state of its retries. Its holder makes one attempt at a time.
type Lookup struct {
	Source  *Source
	Client  permission.ClientInfo
	Request permission.Request

	Backoff    time.Duration // the delay before the next attempt; 0 for the first
	IsRepeated bool          // the source has answered for this connection before
	HasFailed  bool          // no attempt is to be made, and the authorization is unknown

	version uint64 // of the answers when the lookup was created
	since   int64  // the instant at which it was created
	once    bool   // a failure is not retried
}

// A Result is the outcome of an attempt. An attempt without a reply has only an error: [ErrTimedOut] or [ErrNotAttempted].
type Result struct {
	Err    error
	answer permission.Answer
}

// Call queries the source. It may block until ctx is done.
func (q *Lookup) Call(ctx context.Context) (r Result) {
	if s := q.Source; s.rules != nil {
		r.answer.Rules, r.Err = s.rules.FetchRules(ctx, &q.Client)
	} else {
		r.answer.Verdict, r.Err = s.topics.AskTopic(permission.WithOptions(ctx, q.Request.Options), &q.Client, q.Request.Action, q.Request.Name)
		list, isList := s.topics.(permission.AllowList)
		r.answer.Confines = isList && list.Confines(&q.Client)
	}
	return r
}

// Direct queries each source itself, without a cache or an auth pool, and asks no question twice. It implements [permission.Answers]. A
// source that fails denies, unless it fails open.
type Direct struct {
	ctx   context.Context
	err   error // of the last answer
	known map[directQuestion]Result
}

type directQuestion struct {
	source     *Source
	request    permission.Request
	unverified bool
}

// NewDirect returns a Direct whose queries end with ctx.
func NewDirect(ctx context.Context) *Direct {
	return &Direct{ctx: ctx, known: map[directQuestion]Result{}}
}

// Answer implements [permission.Answers].
func (d *Direct) Answer(entry *permission.Entry, c *permission.ClientInfo, r permission.Request) (permission.Answer, bool) {
	s := sourceOf(entry)
	if r.Name == "" && s.rules == nil { // only a list can answer, and s has none
		return permission.Answer{}, false
	}
	key := directQuestion{s, s.keyOf(r), c.UnverifiedUsername}
	result, found := d.known[key]
	if !found {
		result = d.query(&Lookup{Source: s, Client: *c, Request: r})
		d.known[key] = result
	}
	d.err = result.Err
	return result.answer, true
}

func (d *Direct) query(q *Lookup) Result {
	s := q.Source
	ctx, cancel := context.WithTimeout(d.ctx, s.host.Timeout())
	defer cancel()
	r := q.Call(ctx)
	switch {
	case r.Err == nil:
		r.answer.IsList = s.rules != nil
	case s.failsOpen(r.Err), ctx.Err() == context.DeadlineExceeded && s.failsOpen(ErrTimedOut):
		r.answer = permission.Answer{Verdict: permission.Ignore}
	default:
		r.answer = permission.Answer{Verdict: permission.Deny}
	}
	return r
}

// TakeError returns the error behind the last answer, and forgets it.
func (d *Direct) TakeError() error {
	err := d.err
	d.err = nil
	return err
}
