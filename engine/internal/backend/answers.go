package backend

import (
	"cmp"
	"errors"
	"math"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
)

// A packet uses an answer only while it is valid. Deliveries use the last one until a newer one replaces it, because a delivery never
// waits for a query.

// answers is what the sources have said about one login.
type answers struct {
	last     []answer  // sorted; see answers.search
	verdicts []verdict // of topic sources, for the current packet; older ones have become decisions
	outages  []outage  // at most one for each source
	answered []*Source // the sources that have answered a packet of this connection
	cleared  uint64    // the number of calls of Cache.Clear
	pending  *Lookup   // see Cache.SetPending
}

// An answer is the last result of a source: a list of rules, or a verdict on a filter.
type answer struct {
	permission.Answer
	source  *Source
	request permission.Request // zero for a list
	query   uint64             // see Source.hashQuery
	version uint64             // answers.version when it was requested, or noVersion
	at      int64              // the instant of its arrival; 0 if it is known to be outdated
	until   int64              // the instant until which packets may use it
	skipped bool               // the source has failed open, and has never answered
	invalid bool               // the source has since returned ErrInvalidRules
	current bool               // the current packet has waited for it, and uses it even if it has expired
}

// noVersion marks an answer that packets may use only instead of skipping its source.
const noVersion = math.MaxUint64

// withdraw leaves a only to the deliveries, until a refresh replaces it.
func (a *answer) withdraw() { a.version, a.at, a.until, a.current = noVersion, 0, 0, false }

// newAnswer returns the answer for a successful or skipped attempt. It calls the source, so no lock is held.
func (q *Lookup) newAnswer(r Result) answer {
	s := q.Source
	now := s.host.Now()
	r.answer.IsList = s.rules != nil
	return answer{Answer: r.answer, source: s, request: s.keyOf(q.Request), query: s.hashQuery(&q.Client), version: q.version, at: now, until: s.host.ValidUntil(now)}
}

// lockAnswers is Cache.lock for a caller that needs content.answers.
func (c *Cache) lockAnswers() (*content, *answers) {
	x := c.lock()
	if x.answers == nil {
		x.answers = new(answers)
	}
	return x, x.answers
}

// ifAnswered calls f with the locked answers of c, if a source has been reached.
func (c *Cache) ifAnswered(f func(*answers)) {
	c.ifUsed(func(x *content) {
		if x.answers != nil {
			f(x.answers)
		}
	})
}

// version returns a number that changes whenever the answers are cleared.
func (h *answers) version(s *Source) uint64 { return s.host.Epoch() + h.cleared }

// search returns the position of an answer in h.last. Sources are told apart by name, so an answer outlasts the restart of its plugin.
func (h *answers) search(s *Source, key permission.Request) (int, bool) {
	return slices.BinarySearchFunc(h.last, key, func(a answer, key permission.Request) int {
		return cmp.Or(cmp.Compare(a.request.Name, key.Name), cmp.Compare(a.request.Options, key.Options), cmp.Compare(a.source.name, s.name))
	})
}

// find returns the answer that is kept under key, or nil.
func (h *answers) find(s *Source, key permission.Request) *answer {
	if i, found := h.search(s, key); found {
		return &h.last[i]
	}
	return nil
}

// lists returns the lists of rules, which precede the verdicts.
func (h *answers) lists() []answer {
	n := 0
	for n < len(h.last) && h.last[n].IsList {
		n++
	}
	return h.last[:n]
}

// keep adds or replaces an answer. A source that was skipped does not replace what it has said before.
func (x *content) keep(a answer) {
	h := x.answers
	switch i, found := h.search(a.source, a.request); {
	case !found:
		h.last = slices.Insert(h.last, i, a)
	case !a.skipped || h.last[i].skipped:
		a.current = a.current || h.last[i].current
		h.last[i] = a
	}
	if a.IsList {
		x.noteRules(a.Rules)
		x.revision++
	}
}

// Answer implements [permission.Answers] with the last answers, however old they are.
func (c *Cache) Answer(entry *permission.Entry, _ *permission.ClientInfo, r permission.Request) (permission.Answer, bool) {
	a, state, _ := c.Inspect(entry, r)
	return a, state != Missing
}

// A State says what the last answer to a request is worth.
type State uint8

// The values of State.
const (
	Missing State = iota // there is none
	Skipped              // the source has failed open, and has never answered
	Invalid              // the source has replaced it with rules that cannot be read
	Cleared              // it is from before the answers were cleared, or from an earlier login
	Current              // it is good until it expires
)

// Inspect returns the last answer to r, its state, and the instant of its arrival. That instant is 0 for an answer that has to be renewed
// at the next delivery.
func (c *Cache) Inspect(entry *permission.Entry, r permission.Request) (last permission.Answer, state State, at int64) {
	s := sourceOf(entry)
	key := s.keyOf(r)
	c.ifAnswered(func(h *answers) {
		// The stand-in of a plugin that restarts is a topic source with the plugin's name, so the last answer may be a list.
		a := cmp.Or(h.find(s, key), h.find(s, permission.Request{}))
		switch {
		case a == nil:
		case a.invalid:
			last, state = a.Answer, Invalid
		case a.skipped:
			last, state = a.Answer, Skipped
		case a.source != s || a.at == 0:
			last, state = a.Answer, Cleared
		case a.version != h.version(s):
			last, state, at = a.Answer, Cleared, a.at
		default:
			last, state, at = a.Answer, Current, a.at
		}
	})
	return last, state, at
}

// NewLookup returns a lookup whose result is for [Cache.Renew].
func (c *Cache) NewLookup(entry *permission.Entry, client *permission.ClientInfo, r permission.Request) *Lookup {
	s := sourceOf(entry)
	q := &Lookup{Source: s, Client: *client, Request: r, version: s.host.Epoch()}
	c.ifAnswered(func(h *answers) { q.version = h.version(s) })
	return q
}

// Renew keeps the result of an attempt that no packet has waited for. The connection's packets have their own retries, so a failure
// affects them only if it is ErrInvalidRules.
func (c *Cache) Renew(q *Lookup, r Result) {
	c.noteInvalid(q.Source, r.Err)
	isSkipped := q.Source.failsOpen(r.Err)
	if r.Err != nil && !isSkipped {
		return
	}
	if isSkipped {
		r = Result{}
	}
	a := q.newAnswer(r)
	if isSkipped {
		a.skipped, a.until = true, 0
	}
	x, h := c.lockAnswers()
	defer x.mu.Unlock()
	if old := h.find(q.Source, a.request); !isSkipped && old != nil && (a.IsList || old.Verdict != a.Verdict || old.Confines != a.Confines) {
		x.clearDecisions() // they may contradict the new answer
	}
	x.keep(a)
}

// noteInvalid marks the last list of s if err says that s no longer has those rules. The mark lasts until s returns a new list.
func (c *Cache) noteInvalid(s *Source, err error) {
	if !errors.Is(err, ErrInvalidRules) {
		return
	}
	c.ifAnswered(func(h *answers) {
		if list := h.find(s, permission.Request{}); list != nil {
			list.invalid = true
			list.withdraw()
		}
	})
}

// Inherit gives c the answers in from that its client would have asked for with the same values. They apply only if their source fails.
// If from is c itself, its other answers are removed. A nil client inherits nothing.
func (c *Cache) Inherit(from *Cache, client *permission.ClientInfo) {
	var earlier []answer
	from.ifAnswered(func(h *answers) {
		if earlier = slices.Clone(h.last); from == c {
			h.last = nil
		}
	})
	if len(earlier) == 0 || client == nil {
		return
	}
	queries := map[*Source]uint64{}
	earlier = slices.DeleteFunc(earlier, func(a answer) bool {
		if _, isKnown := queries[a.source]; !isKnown {
			queries[a.source] = a.source.hashQuery(client)
		}
		return a.skipped || a.query != queries[a.source]
	})
	x, h := c.lockAnswers()
	defer x.mu.Unlock()
	for _, a := range earlier {
		if h.find(a.source, a.request) == nil {
			a.withdraw()
			x.keep(a)
		}
	}
}

// Trim deletes the verdicts on the filters for which isNeeded returns false. It calls that function with the lock held.
func (c *Cache) Trim(isNeeded func(filter string) bool) {
	c.ifAnswered(func(h *answers) {
		h.last = slices.DeleteFunc(h.last, func(a answer) bool { return !a.IsList && !isNeeded(a.request.Name) })
	})
}

// Rules returns the last list of each source. Some may be nil.
func (c *Cache) Rules() (all []permission.Authorizer) {
	c.ifAnswered(func(h *answers) {
		for _, a := range h.lists() {
			all = append(all, a.Rules)
		}
	})
	return all
}
