package credential

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/configured"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// readStated returns the credentials that cfg states.
func (t Table) readStated(cfg *config.Config) (all []configured.Credential, err error) {
	for _, n := range cfg.Instances(t.Prefix + ".$N." + t.Field) {
		key := t.Prefix + "." + n
		c := configured.Credential{Name: cfg.String(key + "." + t.Field), Secret: cfg.Secret(key + ".password").Reveal(), Source: key}
		switch {
		case c.Name == "" && c.Secret == "":
		case c.Name == "" || c.Secret == "":
			return nil, fmt.Errorf("%s needs both a %s and a password", key, t.Field)
		default:
			all = append(all, c)
		}
	}
	return all, nil
}

// leaderPollInterval is the time between two checks for a leader.
const leaderPollInterval = 500 * time.Millisecond

// applyWhenLeader repeats apply until the cluster has a leader.
func (p *Plugin) applyWhenLeader(ctx context.Context, apply func(context.Context) error) {
	for periodic.Sleep(ctx, leaderPollInterval) {
		if err := apply(ctx); !errors.Is(err, raftstore.ErrNoLeader) {
			if err != nil && ctx.Err() == nil {
				p.log.Error("cannot apply the configured credentials", "err", err)
			}
			break
		}
	}
	p.pending.Store(false)
}

// storedTable implements configured.Store and configured.Deleter. A verifier is the credential without its rights, as JSON.
type storedTable struct {
	store      *raftstore.Store
	kind, algo string
	confines   bool // see raftstore.WithConfinement
	log        *slog.Logger
}

func (s storedTable) Kind() string { return s.kind }

func (s storedTable) Sync(ctx context.Context) error {
	if !s.store.HasLeader() || !s.store.Sync(ctx) {
		return raftstore.ErrNoLeader
	}
	return nil
}

func (s storedTable) Lookup(name string) string { return s.verifierIn(s.store.View(), name) }

func (s storedTable) verifierIn(v raftstore.View, name string) string {
	c, exists := v.Credential(s.kind, name)
	if !exists {
		return ""
	}
	c.Superuser, c.Version, c.HasOlderLogins = false, 0, false
	text, _ := json.Marshal(c) // the store encodes it in the same way
	return string(text)
}

func (storedTable) Matches(verifier string, stated configured.Credential) bool {
	var c raftstore.Credential
	return json.Unmarshal([]byte(verifier), &c) == nil && c.Check(stated.Secret)
}

// expecting returns a context whose write takes place only while the named credential has the verifier was.
func (s storedTable) expecting(ctx context.Context, name, was string) context.Context {
	return raftstore.WithCondition(ctx, func(v raftstore.View) error {
		if s.verifierIn(v, name) != was {
			return configured.ErrChanged
		}
		return nil
	})
}

func (s storedTable) Put(ctx context.Context, stated configured.Credential, was string) error {
	c, err := raftstore.NewCredential(s.kind, stated.Name, s.algo, stated.Secret)
	if err != nil {
		return err
	}
	ctx = raftstore.WithRevocation(ctx, raftstore.RevokeLogins)
	if was != "" {
		return s.store.PutCredential(s.expecting(ctx, c.ID, was), c, raftstore.IfPresent)
	}
	if s.confines {
		ctx = raftstore.WithConfinement(ctx)
	}
	if err = s.store.PutCredential(ctx, c, raftstore.IfAbsent); errors.Is(err, raftstore.ErrExists) {
		return configured.ErrChanged
	}
	if l := s.store.View().AccessList(c.ID); err == nil && s.store.ConfinesNewUsers(ctx) && l != nil && l.IsDeleted() {
		s.log.Warn("configured user starts confined, because lists are in use: give it rules with lacewing ctl acl user set", "username", c.ID)
	}
	return err
}

// Delete ends the logins of a user, and keeps its sessions and its list of access rules.
func (s storedTable) Delete(ctx context.Context, name, was string) error {
	return s.store.DeleteCredential(s.expecting(ctx, name, was), s.kind, name)
}
