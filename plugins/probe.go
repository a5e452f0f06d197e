package plugins

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
)

// Prober is a Plugin whose settings can be tried against its server without affecting any client.
type Prober interface {
	// Probe is called in place of Start, and leaves nothing running. env has no engine, store or sockets. An error means that the
	// settings are invalid.
	Probe(ctx context.Context, env Env, depth ProbeDepth) ([]Check, error)
}

// ProbeDepth says how much a probe tries.
type ProbeDepth int

// The depths.
const (
	ProbeLogin   ProbeDepth = iota // only what shows whether the server accepts the broker's own credentials
	ProbeQueries                   // also each query, for a made-up client
)

// Check is one step of a probe.
type Check struct {
	Subject string // "login", "settings", or the key of a query or URL
	Outcome Outcome
	Why     error // nil if it has passed
}

// SettingsSubject is the subject of a check that asks no server.
const SettingsSubject = "settings"

// Outcome is the result of a Check. Its values appear in the API.
type Outcome string

// The outcomes.
const (
	Passed       Outcome = "passed"
	Rejected     Outcome = "rejected" // the server answers, and rejects the broker's own login
	Unreachable  Outcome = "unreachable"
	Failed       Outcome = "failed"
	Inconclusive Outcome = "inconclusive"
)

// probeTimeout limits a probe. Two probes must fit into one call between nodes.
const probeTimeout = 4 * time.Second

// newProber returns nil for a plugin that is unknown or has no server.
func (s *Set) newProber(name string) Prober {
	e := s.entries[name]
	if e == nil || e.ServerKeys == nil {
		return nil
	}
	p, _ := e.New().(Prober)
	return p
}

// CanProbe reports whether a plugin has a server that [Set.Probe] can try.
func (s *Set) CanProbe(name string) bool { return s.newProber(name) != nil }

// Probe tries a plugin with the configuration cfg, whether or not it is running. The results contain no secrets.
func (s *Set) Probe(ctx context.Context, name string, cfg *config.Config, depth ProbeDepth) []Check {
	p := s.newProber(name)
	if p == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	checks, err := p.Probe(ctx, Env{Node: s.opt.Node, Config: cfg, Logger: slog.New(slog.DiscardHandler), Active: s.IsActive}, depth)
	if err != nil {
		checks = []Check{{Subject: SettingsSubject, Outcome: Failed, Why: err}}
	}
	for i, c := range checks {
		if c.Why != nil {
			checks[i].Why = sanitize(cfg, c.Why)
		}
	}
	return checks
}

// RedirectedSecrets returns the keys of the stored secrets that a change of configuration would send to another server. given has the
// keys whose values come with the change.
func (s *Set) RedirectedSecrets(name string, from, to *config.Config, given []string) (secrets []string) {
	e := s.entries[name]
	var known, named []string
	for _, key := range e.ServerKeys {
		known = append(known, serversIn(from, key)...)
		named = append(named, serversIn(to, key)...)
	}
	if !slices.ContainsFunc(named, func(server string) bool { return !slices.Contains(known, server) }) {
		return nil
	}
	for _, v := range to.Values() {
		isStored := v.Origin != config.OriginDefault && !slices.Contains(given, v.Key)
		if isStored && slices.Contains(e.SentSecrets, v.Row.Name) && to.Secret(v.Key) != "" {
			secrets = append(secrets, v.Key)
		}
	}
	return secrets
}

// HasDefaultServer reports whether cfg leaves the server of a plugin at its default.
func (s *Set) HasDefaultServer(name string, cfg *config.Config) bool {
	return !slices.ContainsFunc(s.entries[name].ServerKeys, func(key string) bool {
		k, _, _ := cfg.Table().Lookup(key)
		origin, _ := cfg.Origin(key)
		return origin != config.OriginDefault && cfg.Text(key) != k.Default
	})
}

// serversIn returns the addresses in a list, or the scheme and the hosts of a URL.
func serversIn(cfg *config.Config, key string) []string {
	text := cfg.Text(key)
	if k, _, _ := cfg.Table().Lookup(key); k.Type == config.String {
		text = cfg.String(key) // the mask of a password could also cover the host
	}
	scheme, rest, isURL := strings.Cut(strings.ToLower(text), "://")
	if !isURL {
		return strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == ' ' })
	}
	if end := strings.IndexAny(rest, "/?#"); end >= 0 {
		rest = rest[:end]
	}
	return []string{scheme + "://" + rest[strings.LastIndexByte(rest, '@')+1:]}
}
