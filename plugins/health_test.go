package plugins

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// needy is a plugin whose servers are away when the test says so.
type needy struct {
	idle
	mu   sync.Mutex
	away []Outage
	hang chan struct{} // not nil: Health does not return until it is closed
}

func (n *needy) Health() []Outage {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.hang != nil {
		<-n.hang
	}
	return n.away
}

func (n *needy) set(away ...Outage) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.away = away
}

// lines is a log that keeps its text.
type lines struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *lines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

// take returns what was logged since the last call.
func (l *lines) take() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.text.Reset()
	return l.text.String()
}

// newBroker is an engine and a set of plugins, which is started.
func newBroker(t *testing.T, settings []string, d ...Descriptor) (*Set, *memory, *lines) {
	t.Helper()
	keys := []config.Key{
		{Name: "plugins.loaded", Type: config.String, Doc: "List."}, {Name: orderKey, Type: config.List, Hot: true, Doc: "Order."},
		{Name: "auth.mysql.password", Type: config.SecretT, Plugin: "auth_mysql", Doc: "A secret."},
	}
	table, err := config.NewTable(keys)
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Load(table, config.LoadOptions{Set: settings})
	if err != nil {
		t.Fatal(err)
	}
	out := &lines{}
	log := slog.New(slog.NewTextHandler(out, nil))
	e, err := engine.New(engine.Options{Logger: log})
	if err != nil {
		t.Fatal(err)
	}
	states := &memory{base: cfg, now: cfg, active: map[string]bool{}}
	s := NewSet(Options{Engine: e, Logger: log, States: states}, d...)
	wantError(t, s.Start(t.Context()), nil)
	return s, states, out
}

// TestHealth has a database go and come back, and looks at each place that shows it.
func TestHealth(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		p := &needy{}
		s, _, log := newBroker(t, []string{"auth.mysql.password=pa ss"}, Descriptor{Name: "auth_mysql", Default: true, New: func() Plugin { return p }})
		seen := func(when string, away, alarms, logged int) string {
			t.Helper()
			synctest.Sleep(healthInterval + time.Millisecond)
			row, raised, text := s.List()[0], s.opt.Engine.Alarms().List(), log.take()
			if !row.Active || !row.Health || len(row.Outages) != away || len(raised) != alarms || strings.Count(text, "\n") != logged {
				t.Errorf("%s: got %d away, %d alarms and the lines %q, want %d, %d, %d", when, len(row.Outages), len(raised), text, away, alarms, logged)
			}
			return fmt.Sprint(row, raised, text)
		}
		seen("all is well", 0, 0, 0)
		gone := Outage{What: "MySQL server 10.0.0.1:3306", Why: errors.New("dial\nmysql://ann:own@10.0.0.1/?p=q with pa ss, pa+ss: refused")}
		p.set(gone)
		begin := time.Now()
		all := seen("it goes", 1, 1, 1)
		for _, secret := range []string{"own", "p=q", "pa ss", "pa+ss", "ann"} {
			if strings.Contains(all, secret) {
				t.Errorf("%q is shown: %s", secret, all)
			}
		}
		if !strings.Contains(all, "refused") {
			t.Errorf("the reason is not shown: %s", all)
		}
		seen("it stays away", 1, 1, 0)
		if since := s.List()[0].Outages[0].Since; since.Sub(begin) > healthInterval {
			t.Errorf("it is away since %v, want %v", since, begin)
		}
		p.set(gone, Outage{What: "another", Since: begin})
		seen("another goes", 2, 2, 1)
		p.set(Outage{What: "another"})
		seen("the first is back", 1, 1, 1)
		p.set()
		seen("both are back", 0, 0, 1)
		p.set(Outage{What: "a key", Missing: true})
		if all := seen("a key is missing", 1, 1, 1); strings.Count(all, "a key is missing") != 2 {
			t.Errorf("alarm and log do not both say what is the matter: %s", all)
		}
		p.set(gone)
		seen("it goes again", 1, 1, 2)
		wantError(t, s.Unload(t.Context(), "auth_mysql"), nil)
		if raised := s.opt.Engine.Alarms().List(); len(raised) > 0 || len(s.List()[0].Outages) > 0 {
			t.Errorf("unloaded: got alarms %v and %v, want none", raised, s.List()[0].Outages)
		}
	})
}

// slow is a plugin that starts when the test says so, or fails.
type slow struct {
	idle
	start chan error
}

func (p slow) Start(ctx context.Context, env Env) error {
	select {
	case err := <-p.start:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// TestSlowStart asks for lists while a plugin does not come to an end with its start, and
// another does not say how it is.
func TestSlowStart(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		start := make(chan error)
		deaf := &needy{hang: make(chan struct{})}
		s, _, _ := newBroker(t, nil,
			Descriptor{Name: "auth_http", New: func() Plugin { return slow{start: start} }},
			Descriptor{Name: "web_hook", NoAccessControl: true, Default: true, New: func() Plugin { return deaf }})
		time.Sleep(2 * healthInterval)
		loaded := make(chan error)
		go func() { loaded <- s.Load(context.Background(), "auth_http") }()
		synctest.Wait()
		if rows := s.List(); rows[0].Active || !rows[1].Active {
			t.Errorf("got %v, want web_hook alone active", rows)
		}
		if _, ok := s.Running("web_hook"); !ok {
			t.Error("web_hook does not run")
		}
		if _, err := s.Config("auth_http"); err != nil {
			t.Error(err)
		}
		brief, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		wantError(t, s.Unload(brief, "web_hook"), context.DeadlineExceeded)
		start <- nil
		wantError(t, <-loaded, nil)
		wantError(t, s.Unload(t.Context(), "web_hook"), nil)
		close(deaf.hang)
		wantError(t, s.Close(t.Context()), nil)
	})
}
