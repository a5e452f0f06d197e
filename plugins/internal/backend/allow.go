package backend

import (
	"errors"

	"github.com/lacewing-mqtt/lacewing/engine/acl"
)

// Allow appends a topic filter from a server that stores only what a client may do. A leading wildcard does not match
// topics that begin with $.
func (l *RuleList) Allow(filter string, publish, subscribe bool) {
	if filter == "" { // a rule without a topic would allow every topic
		l.SkipAllow(errors.New("the topic filter is empty"))
		return
	}
	l.Add(acl.Rule{Topic: filter, Publish: publish, Subscribe: subscribe, NoDollar: true})
}
