package accounts

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/admintest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// tokenSetup returns the settings and the metadata of a node with the user ann, whose logins last an hour.
func tokenSetup(t *testing.T) (*config.Config, *raftstore.Store) {
	table, err := config.NewTable(config.Core())
	testkit.Must(t, err)
	cfg, err := config.Load(table, config.LoadOptions{Set: []string{"dashboard.login_timeout=1h"}})
	testkit.Must(t, err)
	store, err := raftstore.Open(raftstore.Options{Dir: t.TempDir()})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, store.Close()) })
	testkit.Must(t, store.CreateUser(t.Context(), "ann", "secret", ""))
	return cfg, store
}

func TestLogoutEndsEveryTokenOfTheLogin(t *testing.T) {
	cfg, store := tokenSetup(t)
	now := time.Now()
	startNode := func() *Service {
		return newService(t, cfg, store, func() time.Time { return now })
	}
	s := startNode()
	first, token, err := s.issue("ann", false)
	testkit.Must(t, err)
	now = now.Add(40 * time.Minute)
	second, renewed, err := s.Prolong(token)
	testkit.Must(t, err)
	sibling, _, err := s.Prolong(token)
	testkit.Must(t, err)
	other, _, err := s.issue("ann", false)
	testkit.Must(t, err)
	testkit.Must(t, s.EndToken(t.Context(), renewed))
	testkit.Must(t, store.SweepLogouts(t.Context(), now.Add(time.Hour)))
	for _, s := range []*Service{s, startNode()} {
		for i, text := range []string{first, second, sibling, other} {
			if _, valid := s.CheckToken(t.Context(), text); valid != (text == other) {
				t.Errorf("token %d: valid is %v", i, valid)
			}
		}
	}
	testkit.Must(t, store.SweepLogouts(t.Context(), now.Add(3*time.Hour)))
	if store.View().LoggedOut("ann", token.ID) {
		t.Error("the logout is still stored after all tokens have expired")
	}
}

// A step of the wall clock neither ends nor extends a login.
func TestTokenAcrossClockSteps(t *testing.T) {
	cfg, store := tokenSetup(t)
	for _, step := range []time.Duration{-24 * time.Hour, 24 * time.Hour} {
		now := time.Now()
		s := newService(t, cfg, store, func() time.Time { return now })
		text, _, err := s.issue("ann", false)
		testkit.Must(t, err)
		now = testkit.StepWall(now.Add(40*time.Minute), step)
		token, valid := s.CheckToken(t.Context(), text)
		if !valid {
			t.Fatalf("step %v: the token expired after 40 minutes", step)
		}
		if renewed, _, err := s.Prolong(token); err != nil || renewed == "" {
			t.Errorf("step %v: the token was not renewed after 40 minutes: %v", step, err)
		}
		now = now.Add(21 * time.Minute)
		if _, valid := s.CheckToken(t.Context(), text); valid {
			t.Errorf("step %v: the token is still valid after 61 minutes", step)
		}
	}
}

func TestLogoutThatTheMetadataLacksSurvivesARestart(t *testing.T) {
	cfg, store := tokenSetup(t)
	file := filepath.Join(t.TempDir(), "logouts")
	startNode := func(store *raftstore.Store) *Service {
		s := newService(t, cfg, store, time.Now)
		testkit.Must(t, s.LoadLogouts(file))
		return s
	}
	text, token, err := startNode(store).issue("ann", false)
	testkit.Must(t, err)
	closed, err := raftstore.Open(raftstore.Options{Dir: t.TempDir()})
	testkit.Must(t, err)
	testkit.Must(t, closed.Close())
	if err := startNode(closed).EndToken(t.Context(), token); admin.KindOf(err) != admin.Retryable {
		t.Fatalf("got %v, want an error of the kind Retryable", err)
	}

	s := startNode(store)
	if _, valid := s.CheckToken(t.Context(), text); valid {
		t.Error("the token is valid after the restart")
	}
	s.saveLogouts(t.Context())
	testkit.Must(t, s.tokens.writeUnsaved())
	if s = startNode(store); len(s.tokens.unsaved) > 0 || !s.isLoggedOut(token) {
		t.Error("the logout has not moved from the file to the metadata")
	}

	testkit.WriteFile(t, file, []byte("{"))
	if err := s.LoadLogouts(file); err == nil {
		t.Error("a damaged file was accepted")
	}
}

func newService(t *testing.T, cfg *config.Config, store *raftstore.Store, now func() time.Time) *Service {
	c := admintest.New(t, "a").Cluster
	c.Config, c.Store, c.Now = func() *config.Config { return cfg }, store, now
	return New(c)
}
