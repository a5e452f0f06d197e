package accounts

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"time"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// A logout is stored in the metadata. The running nodes also remember it, so that it takes effect without a quorum, and
// so that a step of the wall clock cannot expire it early. Until the metadata has a logout, a node keeps it in a file.

// endToken is the query that tells a node about a logout.
const endToken admin.Query[Token, bool] = "token.end"

const (
	maxEnded     = 100_000         // logouts that a node remembers; expired ones are forgotten first
	logoutMargin = time.Hour       // how much longer than its tokens a logout is stored, for clocks that differ
	logoutRetry  = 2 * time.Second // between attempts to store a logout
	logoutSweep  = 10 * time.Minute
)

// login returns the ID that all tokens of a login share.
func (t Token) login() string { return cmp.Or(t.Login, t.ID) }

// owner identifies the user. A single sign-on user and an admin user with the same name are unrelated.
func (t Token) owner() string {
	if t.Subject != "" {
		return "\x00" + t.Subject
	}
	return t.User
}

// end remembers the logout of k, whose Ends is the time until which it must be known.
func (t *tokens) end(k Token, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ended == nil {
		t.ended, t.unsaved = map[string]time.Time{}, map[string]Token{}
	}
	if len(t.ended) >= maxEnded/2 {
		for id, until := range t.ended {
			if now.After(until) || len(t.ended) >= maxEnded {
				delete(t.ended, id)
				delete(t.unsaved, id)
			}
		}
	}
	t.ended[k.login()], t.unsaved[k.login()] = k.Ends, k
}

func (s *Service) isLoggedOut(t Token) bool {
	s.tokens.mu.Lock()
	_, ended := s.tokens.ended[t.login()]
	s.tokens.mu.Unlock()
	return ended || s.cluster.Store.View().LoggedOut(t.owner(), t.login())
}

// EndToken ends the login that a token belongs to, on all nodes. After an error, the login has ended only on the nodes
// that are running, which pass it on when the cluster has a quorum. Errors: Retryable, Quota.
func (s *Service) EndToken(ctx context.Context, t Token) error {
	ctx = context.WithoutCancel(ctx) // a browser may close the page at once
	t.Ends = s.cluster.Now().Add(max(cmp.Or(t.Lifetime, s.lifetime(t)), t.Ends.Sub(s.cluster.Now())) + logoutMargin)
	s.tokens.end(t, s.cluster.Now())
	_, _ = endToken.Ask(ctx, s.cluster, "", t) // a node that misses this learns it from the metadata
	switch err := s.cluster.Store.PutLogout(ctx, t.owner(), t.login(), t.Ends); {
	case errors.Is(err, raftstore.ErrLimit):
		return admin.Fail(admin.Quota, "the login has ended only until a node restarts, because this user has logged out too often; change the password to end all of its logins")
	case err != nil:
		if err := s.tokens.writeUnsaved(); err != nil {
			return admin.Fail(admin.Retryable, "the login has ended only until the running nodes restart, because the cluster has no leader and this node cannot store the logout: "+err.Error())
		}
		return admin.Fail(admin.Retryable, "the login has ended on the running nodes; the other nodes learn of the logout when the cluster has a leader again")
	}
	return nil
}

// RunLogouts stores the logouts that could not be stored at once, and on the leader deletes those that have expired. It
// returns when ctx ends.
func (s *Service) RunLogouts(ctx context.Context) {
	scheduler := s.cluster.Engine.Scheduler()
	retry, sweep := scheduler.Next(logoutRetry), scheduler.Next(logoutSweep)
	for {
		select {
		case <-ctx.Done():
			return
		case <-retry:
			retry = scheduler.Next(logoutRetry) // a node without a leader does not rest
			s.saveLogouts(ctx)
			_ = s.tokens.writeUnsaved() // it is tried again, and the node that got the request has reported its own result
		case <-sweep:
			sweep = scheduler.Next(logoutSweep)
			if !s.cluster.Store.Leads() {
				continue
			}
			if err := s.cluster.Store.SweepLogouts(ctx, s.cluster.Now()); err != nil && ctx.Err() == nil {
				s.cluster.Log.Warn("cannot delete expired logouts", "err", err)
			}
		}
	}
}

func (s *Service) saveLogouts(ctx context.Context) {
	s.tokens.mu.Lock()
	unsaved := maps.Clone(s.tokens.unsaved)
	s.tokens.mu.Unlock()
	for login, t := range unsaved {
		if !s.cluster.Store.View().LoggedOut(t.owner(), login) {
			if err := s.cluster.Store.PutLogout(ctx, t.owner(), login, t.Ends); err != nil && !errors.Is(err, raftstore.ErrLimit) {
				return
			}
		}
		s.tokens.mu.Lock()
		delete(s.tokens.unsaved, login)
		s.tokens.mu.Unlock()
	}
}

// LoadLogouts reads the logouts that the metadata may lack from a file, and keeps them in that file from now on. Call it
// before the Service checks a token.
func (s *Service) LoadLogouts(file string) error {
	s.tokens.file = file
	data, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	if err := json.Unmarshal(data, &s.tokens.written); err != nil {
		return err
	}
	for _, t := range s.tokens.written {
		s.tokens.end(t, s.cluster.Now())
	}
	return nil
}

// writeUnsaved brings the file up to date.
func (t *tokens) writeUnsaved() error {
	t.fileMu.Lock()
	defer t.fileMu.Unlock()
	t.mu.Lock()
	unsaved := maps.Clone(t.unsaved)
	t.mu.Unlock()
	if t.file == "" || maps.EqualFunc(unsaved, t.written, func(a, b Token) bool { return a.Ends.Equal(b.Ends) }) {
		return nil
	}
	data, err := json.Marshal(unsaved)
	if err != nil {
		return err
	}
	if err := atomicfile.WriteFile(t.file, data, 0o600); err != nil {
		return err
	}
	t.written = unsaved
	return nil
}
