package clients

import (
	"context"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// clientSet returns the engine's name for the clients in a state.
func clientSet(state api.ClientState) engine.ClientSet {
	switch state {
	case api.Online:
		return engine.ConnectedClients
	case api.Offline:
		return engine.OfflineClients
	}
	return engine.AllClients
}

// match calls found for each matching client of this node in client ID order, starting at from, until found returns
// false. If there are usernames, it only considers their clients, and ignores from.
func (s *Service) match(ctx context.Context, from string, usernames []string, p *pattern, state api.ClientState, found func(engine.ClientLabels) bool) error {
	candidates := s.cluster.Engine.LabelsIn(clientSet(state), from)
	if len(usernames) > 0 {
		candidates = s.cluster.Engine.LabelsOfUsers(usernames...)
	} else if p.username != "" && from == "" {
		candidates = s.cluster.Engine.LabelsOfUsers(p.username)
	}
	n := 0
	for c := range candidates {
		if n++; n%4096 == 0 && ctx.Err() != nil {
			return ctx.Err()
		}
		if state == api.Online && !c.Connected || state == api.Offline && c.Connected || !p.matches(&c) {
			continue
		}
		if !found(c) {
			break
		}
	}
	return nil
}

// pattern is a case-insensitive prefix search in which * matches any text, or a search for exactly one username.
type pattern struct {
	username          string   // if it is not empty, the other fields do not apply
	parts             []string // the lowercase text between the asterisks; empty matches everything
	id, user, address bool     // the fields to search
	scratch           []byte
}

func newPattern(q string) *pattern {
	if name, isExact := strings.CutPrefix(q, "user="); isExact && name != "" {
		return &pattern{username: name}
	}
	p := &pattern{id: true, user: true, address: true}
	for word, only := range map[string]pattern{"id:": {id: true}, "user:": {user: true}, "address:": {address: true}} {
		if len(q) >= len(word) && strings.EqualFold(q[:len(word)], word) {
			p.id, p.user, p.address = only.id, only.user, only.address
			q = q[len(word):]
			break
		}
	}
	if q != "" {
		p.parts = strings.Split(strings.ToLower(q), "*")
	}
	p.address = p.address && strings.Trim(strings.Join(p.parts, ""), "0123456789abcdef.:[]%") == ""
	return p
}

func (p *pattern) matches(c *engine.ClientLabels) bool {
	switch {
	case p.username != "":
		return c.Username == p.username
	case len(p.parts) == 0:
		return p.id || p.user && c.Username != "" || p.address && c.Connected
	case p.id && matchesPrefix(strings.ToLower(c.ClientID), p.parts), p.user && c.Username != "" && matchesPrefix(strings.ToLower(c.Username), p.parts):
		return true
	case !p.address || !c.Peer.IsValid():
		return false
	}
	p.scratch = c.Peer.AppendTo(p.scratch[:0])
	return matchesPrefix(p.scratch, p.parts) || len(p.scratch) > 0 && p.scratch[0] == '[' && matchesPrefix(p.scratch[1:], p.parts)
}

// matchesPrefix reports whether s starts with parts[0] and then contains the other parts in order.
func matchesPrefix[S ~string | ~[]byte](s S, parts []string) bool {
	if len(s) < len(parts[0]) || string(s[:len(parts[0])]) != parts[0] {
		return false
	}
	rest := string(s[len(parts[0]):])
	for _, part := range parts[1:] {
		at := strings.Index(rest, part)
		if at < 0 {
			return false
		}
		rest = rest[at+len(part):]
	}
	return true
}
