package plugins

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// standIn has the place of a plugin that decides about clients, is to run, and does not. Of
// who connects it refuses those whom nobody before it knows. If the plugin has access rules,
// who asks for them waits: until the plugin is back and answers, or is lost.
type standIn struct {
	remove []func()
	gaveUp chan struct{} // closed when the plugin will not be back by itself
}

// errNotRunning is the answer about the rights of a client while a plugin does not run.
var errNotRunning = errors.New("the plugin does not run")

// Authenticate implements engine.Authenticator: nobody can say whether the client may
// connect.
func (*standIn) Authenticate(context.Context, *engine.ConnectRequest) engine.Decision {
	return engine.Decision{Result: engine.Deny, Code: packet.ServerUnavailable}
}

// AskTopic implements engine.TopicSource. When it is taken away, whoever waits is held
// against what is there then.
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

// hasRules reports whether a plugin is a source of access rules. If it does not run, that is
// unknown, and any plugin that can be one counts: clients that log in by certificate or at
// another plugin must not escape its rules.
func (s *Set) hasRules(e *entry) bool {
	if e.running() == nil {
		return slices.ContainsFunc(e.Keys, func(k config.Key) bool { return strings.HasSuffix(k.Name, ".acl_fail_open") })
	}
	return slices.ContainsFunc(s.opt.Engine.AccessWaits(), func(w engine.AuthWait) bool { return w.Name == e.Name })
}

// installStandIn keeps the place of a plugin that decides about clients, until found.
func (s *Set) installStandIn(e *entry) {
	if s.opt.Engine == nil || e.standIn != nil || !Protects(e.Name) {
		return
	}
	in := &standIn{gaveUp: make(chan struct{})}
	in.remove = append(in.remove, s.opt.Engine.AddAuthenticator(e.Name, 0, in))
	if s.hasRules(e) {
		in.remove = append(in.remove, s.opt.Engine.AddTopicSource(e.Name, 0, in))
	}
	e.standIn = in
}

// markFailed notes that a plugin which is to run does not start. Sync tries again.
func (s *Set) markFailed(e *entry, err error) {
	if e.now.Load() == nil {
		e.now.Store(&state{config: s.opt.States.Config()})
	}
	away := Away{What: "plugin " + e.Name, Since: time.Now(), Why: s.sanitize(err)}
	if before := e.failed.Load(); before != nil {
		away.Since = before.Since
		e.failed.Store(&away)
		return
	}
	e.failed.Store(&away)
	summary := away.Why.Error()
	if s.installStandIn(e); e.standIn != nil {
		close(e.standIn.gaveUp)
		summary = "clients that it would be asked about are refused: " + summary
	}
	s.opt.Say.Error("plugin does not run", "plugin", e.Name, "err", summary)
	s.raiseAlarm(engine.Alarm{ID: "plugin_failed." + e.Name, Severity: "critical", Title: "Plugin " + e.Name + " does not run", Summary: summary})
}

// clearFailure ends what hold and miss have begun.
func (s *Set) clearFailure(e *entry) {
	if e.failed.Swap(nil) != nil {
		s.clearAlarm("plugin_failed." + e.Name)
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
