package plugins

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
)

// standIn replaces an authentication plugin that is restarting or has failed to start, so that the broker fails closed.
// It rejects every login that no earlier plugin in the chain has decided. If the plugin provides access rules,
// authorization requests block until the plugin is running again or its start has failed.
type standIn struct {
	remove []func()
	gaveUp chan struct{} // closed when the plugin has failed to start
}

// errNotRunning is the result of an authorization request after the plugin has failed to start.
var errNotRunning = errors.New("the plugin is not running")

// Authenticate implements engine.Authenticator. It rejects the client with a code that makes it retry.
func (*standIn) Authenticate(context.Context, *engine.ConnectRequest) engine.Decision {
	return engine.Decision{Result: engine.Deny, Code: packet.ServerUnavailable}
}

// AskTopic implements engine.TopicSource. When the stand-in is removed, the engine cancels ctx and repeats the request
// with the new chain.
func (s *standIn) AskTopic(ctx context.Context, _ *engine.ClientInfo, _ engine.Action, _ string) (engine.Verdict, error) {
	select {
	case <-ctx.Done():
		return engine.Ignore, ctx.Err()
	case <-s.gaveUp:
		return engine.Ignore, errNotRunning
	}
}

// OnFailure implements engine.TopicSource.
func (*standIn) OnFailure() engine.Verdict { return engine.Deny }

// isRulesKey reports whether only a source of access rules has the key k.
func isRulesKey(k config.Key) bool { return strings.HasSuffix(k.Name, ".acl_fail_open") }

// hasRules reports whether a plugin is a source of access rules. If it does not run, that is
// unknown, and any plugin that can be one counts: clients that log in by certificate or at
// another plugin must not escape its rules.
func (s *Set) hasRules(e *entry) bool {
	if e.running() == nil {
		return e.mayHaveRules
	}
	return slices.ContainsFunc(s.opt.Engine.AccessWaits(), func(w engine.AuthWait) bool { return w.Name == e.Name })
}

// installStandIn replaces an authentication plugin with a stand-in until clearFailure is called.
func (s *Set) installStandIn(e *entry) {
	if s.opt.Engine == nil || e.standIn != nil || e.NoAccessControl {
		return
	}
	in := &standIn{gaveUp: make(chan struct{})}
	in.remove = append(in.remove, s.opt.Engine.AddAuthenticator(e.Name, 0, in))
	if s.hasRules(e) {
		in.remove = append(in.remove, s.opt.Engine.AddTopicSource(e.Name, 0, in))
	}
	e.standIn = in
}

// markFailed records that an active plugin has failed to start, and raises an alarm. Sync retries the start.
func (s *Set) markFailed(e *entry, err error) {
	if e.now.Load() == nil {
		e.now.Store(&state{config: s.opt.States.Config()})
	}
	outage := Outage{What: "plugin " + e.Name, Message: "plugin " + e.Name + " failed to start", Since: time.Now(), Why: sanitize(s.opt.States.Config(), err)}
	if before := e.failed.Load(); before != nil {
		outage.Since = before.Since
		e.failed.Store(&outage)
		return
	}
	e.failed.Store(&outage)
	s.opt.Gate.Set(gate.PluginFailed, s.checkRunning())
	summary := e.adviseOn(outage.Why).Error()
	s.installStandIn(e)
	s.updateLogins(context.Background())
	if e.standIn != nil {
		close(e.standIn.gaveUp)
		summary = "clients that this plugin would check are rejected: " + summary
	}
	s.opt.Say.Error("plugin failed to start", "plugin", e.Name, "err", summary)
	s.raiseAlarm(alarm.PluginFailed.NewFor(e.Name, summary))
}

// adviseOn adds the commands that end a failed start to its error.
func (e *entry) adviseOn(failure error) error {
	advice := "fix the cause and run lacewing ctl plugins reload " + e.Name
	if !e.Essential {
		advice += `, or run "lacewing ctl plugins unload ` + e.Name + `"`
	}
	return fmt.Errorf("%w; %s", failure, advice)
}

// clearFailure clears the alarm of markFailed and removes the stand-in.
func (s *Set) clearFailure(e *entry) {
	if e.failed.Swap(nil) != nil {
		s.clearAlarm(alarm.PluginFailed.IDFor(e.Name))
		s.opt.Gate.Set(gate.PluginFailed, s.checkRunning())
	}
	if e.standIn != nil {
		for _, remove := range e.standIn.remove {
			remove()
		}
		e.standIn = nil
	}
}

var (
	_ engine.Authenticator = (*standIn)(nil)
	_ engine.TopicSource   = (*standIn)(nil)
)
