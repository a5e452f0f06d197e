package acl

import (
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// exceptions are the requests to which a rule does not apply.
type exceptions struct {
	qos                  [3]bool
	retained, unretained bool // these concern only publishing
}

// restricts reports whether some request for the action is an exception.
func (x exceptions) restricts(action engine.Action) bool {
	return x.qos != [3]bool{} || action == engine.ActionPublish && (x.retained || x.unretained)
}

func (x exceptions) include(action engine.Action, qos packet.QoS, retain bool) bool {
	if action == engine.ActionPublish && (retain && x.retained || !retain && x.unretained) {
		return true
	}
	return x.qos[qos]
}

// OptionDependent implements engine.OptionAware. r may be nil.
func (r *Rules) OptionDependent() bool { return r != nil && r.hasExceptions }

// options are the QoS and the retain flag of a request, if those are known.
type options struct {
	areKnown, retain bool
	qos              packet.QoS
}

func (u *rule) matchesWith(c *engine.ClientInfo, action engine.Action, name string, o options) bool {
	if !o.areKnown {
		return u.matches(c, action, name)
	}
	return !u.except.include(action, o.qos, o.retain) && u.covers(c, action, name)
}

// AuthorizeWith implements engine.OptionAware.
func (r *Rules) AuthorizeWith(c *engine.ClientInfo, action engine.Action, name string, qos packet.QoS, retain bool) engine.Verdict {
	if i := r.first(c, action, name, options{true, retain, qos}); i >= 0 {
		return r.rules[i].verdict
	}
	return engine.Ignore
}

var _ engine.OptionAware = (*Rules)(nil)
