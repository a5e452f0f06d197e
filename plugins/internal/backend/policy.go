package backend

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

const failOpenKey = ".acl_fail_open"

// FailOpenKey returns the key acl_fail_open of a plugin. prefix begins the plugin's keys: "auth.mysql".
func FailOpenKey(plugin, prefix string) config.Key {
	return config.Key{
		Name: prefix + failOpenKey, Type: config.Flag, Default: "false", Plugin: plugin, Guards: config.Topics, Permissive: "true",
		Doc: "Whether the plugin's access rules are skipped while its server is unreachable, as in EMQ. The next plugin and the ACL file then decide, so the server's deny rules do not apply during the outage. An error that the server returns never grants access, whatever this key says.",
	}
}

// SuperuserKey declares that k turns on the lookup of superusers, which exempts clients from the access rules.
func SuperuserKey(k config.Key) config.Key {
	k.Guards, k.Permissive = config.Topics, config.WhenSet
	return k
}

// Policy applies the rule that all authentication plugins share: a failure never grants more than a correct answer
// could have. It also logs and counts failures, and raises an alert about those that the health check cannot see.
type Policy struct {
	env      plugins.Env
	plugin   string
	failOpen bool
	log      *slog.Logger

	mu       sync.Mutex
	failures [numFailureKinds]failures // guarded by mu
}

type failureKind int

const (
	loginFailure failureKind = iota
	rulesFailure
	numFailureKinds
)

// failures records the failures of one kind since its alert was raised.
type failures struct {
	count  int
	last   time.Time
	reason error
}

// alertHold is how long an alert lasts after the latest failure. A success does not end it, because the failures may
// concern only some clients.
const alertHold = time.Minute

// NewPolicy returns the policy of a plugin whose keys begin with prefix. A plugin without a [FailOpenKey] never fails
// open.
func NewPolicy(env plugins.Env, plugin, prefix string) *Policy {
	p := &Policy{env: env, plugin: plugin, log: LimitedLogger(env.Logger, env.Config)}
	if env.Config.Has(prefix + failOpenKey) {
		p.failOpen = env.Config.Bool(prefix + failOpenKey)
	}
	return p
}

// LoginFailed returns the decision about a login that could not be checked.
func (p *Policy) LoginFailed(ctx context.Context, r *engine.ConnectRequest, err error) engine.Decision {
	if !abandoned(ctx) {
		p.log.Error("login rejected: credentials could not be checked", "clientid", r.ClientID, "err", err)
		p.count(loginFailure, err)
	}
	return Unavailable("the credentials could not be checked: " + p.env.Config.Hide(err.Error()))
}

// SuperuserFailed records that the superuser check failed. The caller treats the client as an ordinary user.
func (p *Policy) SuperuserFailed(ctx context.Context, err error) {
	if !abandoned(ctx) {
		p.log.Error("superuser check failed: client treated as an ordinary user", "err", err)
	}
}

// abandoned reports whether a request ended only because its client disconnected.
func abandoned(ctx context.Context) bool { return errors.Is(context.Cause(ctx), context.Canceled) }

// count adds a failure to the alert of its kind. Outages have the alert of their [Server].
func (p *Policy) count(kind failureKind, err error) {
	if IsUnreachable(err) || isConnectionLost(err) {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	f, now := &p.failures[kind], time.Now()
	if now.Sub(f.last) >= alertHold {
		f.count = 0
	}
	f.count, f.last, f.reason = f.count+1, now, err
}

// Health returns the alerts about recent failures, for [plugins.Health].
func (p *Policy) Health() (alerts []plugins.Outage) {
	names := [numFailureKinds]string{"login data of some clients", "ACL data of some clients"}
	messages := [numFailureKinds]string{"the logins of some clients cannot be checked", "the access rules of some clients cannot be read"}
	p.mu.Lock()
	defer p.mu.Unlock()
	for kind, f := range p.failures {
		if f.count > 0 && time.Since(f.last) < alertHold {
			alerts = append(alerts, plugins.Outage{
				What: names[kind], Message: messages[kind], Missing: true, Why: fmt.Errorf("%w (failures: %d)", f.reason, f.count),
			})
		}
	}
	return alerts
}
