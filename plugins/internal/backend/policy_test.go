package backend

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

func loadConfig(t *testing.T, settings ...string) *config.Config {
	t.Helper()
	table, err := config.NewTable(config.Core(), append(TLSKeys("auth_x", "auth.x.ssl"), FailOpenKey("auth_x", "auth.x")))
	testkit.Must(t, err)
	cfg, err := config.Load(table, config.LoadOptions{Set: settings})
	testkit.Must(t, err)
	return cfg
}

func newPolicy(t *testing.T, settings ...string) (*Policy, *testkit.Log) {
	t.Helper()
	log := new(testkit.Log)
	env := plugins.Env{Config: loadConfig(t, settings...), Logger: slog.New(slog.NewTextHandler(log, nil))}
	return NewPolicy(env, "auth_x", "auth.x"), log
}

func TestFailOpenIsOffUnlessSet(t *testing.T) {
	for setting, want := range map[string]engine.Verdict{
		"compat.release=2.3": engine.Deny, "compat.release=3.0": engine.Deny, "node.cookie=c": engine.Deny, "auth.x.acl_fail_open=true": engine.Ignore,
	} {
		if p, _ := newPolicy(t, setting); (source{policy: p}).OnFailure() != want {
			t.Errorf("%s: want %v", setting, want)
		}
	}
}

func TestOnlyAnOutageIsUnreachable(t *testing.T) {
	refused, answer := &net.OpError{Op: "dial", Err: errors.New("refused")}, errors.New("access denied")
	p, _ := newPolicy(t)
	for _, tt := range []struct {
		name           string
		request, check error
		want           bool
	}{
		{"refused connection", refused, nil, true},
		{"unknown host", &net.DNSError{Err: "no such host"}, nil, true},
		{"timeout", context.DeadlineExceeded, nil, true},
		{"marked by the plugin", Unreachable(answer), nil, true},
		{"answer", answer, nil, false},
		{"answer just before an outage", answer, refused, false},
		{"TLS alert", &net.OpError{Op: "remote error", Err: tls.AlertError(42)}, refused, false},
		{"lost connection to a healthy server", io.EOF, nil, false},
		{"lost connection to a server that rejects the broker", io.EOF, answer, false},
		{"lost connection to a server that is down", io.EOF, refused, true},
		{"every connection is lost", ErrConnectionLost, io.ErrUnexpectedEOF, true},
	} {
		testkit.Bubble(t, func(t *testing.T) {
			var check error
			server := Watch("server", func(context.Context) error { return check })
			defer server.Stop()
			synctest.Wait()
			check = tt.check
			err := source{policy: p, server: server}.classify(t.Context(), fmt.Errorf("query: %w", tt.request))
			if got := errors.Is(err, engine.ErrUnreachable); got != tt.want {
				t.Errorf("%s: got unreachable %t, want %t", tt.name, got, tt.want)
			}
		})
	}
}

func TestFailuresAreLoggedAndRaiseAnAlert(t *testing.T) {
	p, log := newPolicy(t, "node.cookie=hush")
	testkit.Bubble(t, func(t *testing.T) {
		r := &engine.ConnectRequest{ClientID: "c"}
		gone, cancel := context.WithCancel(t.Context())
		cancel()
		p.LoginFailed(gone, r, context.Canceled)
		if log.String() != "" || len(p.Health()) > 0 {
			t.Errorf("a client that disconnected: got the log %q and the alerts %v", log, p.Health())
		}
		p.LoginFailed(t.Context(), r, errors.New("no table"))
		d := p.LoginFailed(t.Context(), r, errors.New("no table hush"))
		if want := Unavailable(d.Why); d != want || !strings.Contains(d.Why, "no table") || strings.Contains(d.Why, "hush") {
			t.Errorf("got %+v, want server unavailable with the cause and without the secret", d)
		}
		if alerts := p.Health(); len(alerts) != 1 || !strings.Contains(alerts[0].Why.Error(), "failures: 2") || !strings.Contains(log.String(), "no table") {
			t.Errorf("got the log %q and the alerts %v", log, alerts)
		}
		time.Sleep(alertHold)
		if len(p.Health()) > 0 {
			t.Errorf("after %v without a failure: got %v", alertHold, p.Health())
		}
	})
}

func TestRuleListFailsOnlyIfADenyMayBeLost(t *testing.T) {
	fill := func(n int) func(*RuleList) {
		return func(l *RuleList) {
			for range n {
				l.Add(acl.Rule{Publish: true, Topic: "own"})
			}
		}
	}
	for name, tt := range map[string]struct {
		add   func(*RuleList)
		fails bool
	}{
		"invalid allow":    {func(l *RuleList) { l.Add(acl.Rule{Publish: true, Topic: "#/x"}) }, false},
		"invalid deny":     {func(l *RuleList) { l.Add(acl.Rule{Deny: true, Publish: true, Topic: "#/x"}) }, true},
		"unreadable entry": {func(l *RuleList) { l.Unreadable(io.EOF) }, true},
		"at the limit":     {fill(MaxRules), false},
		"over the limit":   {fill(MaxRules + 1), true},
	} {
		p, _ := newPolicy(t)
		c := &engine.ClientInfo{}
		list := p.NewRules(c)
		tt.add(list)
		rules, err := list.Finish(Nomatch{Policy: "deny"}, false)
		if (err != nil) != tt.fails || isConnectionLost(err) {
			t.Errorf("%s: got %v, want failure %t", name, err, tt.fails)
		} else if err == nil && (rules == nil || rules.Authorize(c, engine.ActionPublish, "other") != engine.Deny) {
			t.Errorf("%s: the client is not limited to its own topics", name)
		}
		if tt.fails && !errors.Is(source{policy: p}.classify(t.Context(), err), engine.ErrInvalidRules) {
			t.Errorf("%s: the engine does not learn that the earlier rules have ended", name)
		}
	}
}
