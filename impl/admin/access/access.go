// Package access manages which MQTT clients may connect and what they may do: access rules (ACL), bans and device users.
//
// Most of its tests need a whole node, and are in node and conformance/features.
package access

import (
	"context"
	"sync"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

// Service manages the access of MQTT clients. It is safe for concurrent use.
type Service struct {
	cluster  *admin.Cluster
	enforcer Enforcer
	imports  importState
}

// New returns a Service, and registers its queries.
func New(c *admin.Cluster, e Enforcer) *Service {
	s := &Service{cluster: c, enforcer: e}
	askConnected.Answer(c.Queries, s.connected)
	askRejects.Answer(c.Queries, s.rejects)
	askCleanUp.Answer(c.Queries, s.cleanUp)
	s.answerRules(c.Queries)
	s.answerSessions(c.Queries)
	s.answerLists(c.Queries)
	s.answerUserImports(c.Queries)
	return s
}

// Run maintains the alarms about access until ctx is done, and then ends the running import of users.
func (s *Service) Run(ctx context.Context) {
	var watching sync.WaitGroup
	defer watching.Wait()
	watching.Go(func() { s.watchUnconfinedUsers(ctx) })
	s.compareNodes(ctx)
	s.stopUserImports()
}
