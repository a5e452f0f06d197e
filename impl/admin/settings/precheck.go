package settings

import (
	"context"
	"errors"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

const askPrecheck admin.Query[config.Overrides, Findings] = "settings.precheck"

// Findings are what only a node's own files can tell about a configuration.
type Findings struct {
	ACLFileError string // why the node cannot switch to its ACL file
}

func (s *Service) answerPrecheck(q admin.Queries) {
	askPrecheck.Answer(q, func(_ context.Context, o config.Overrides) (Findings, error) {
		return s.host.Precheck(s.host.ConfigWith(o)), nil
	})
}

// precheck fails a dry run for an ACL file that the nodes would reject.
// It draws no conclusion about a node that does not respond.
func (p *plan) precheck(ctx context.Context) error {
	if !p.DryRun || !p.named[config.ACLFileKey] {
		return nil
	}
	nodes := p.respondingNodes()
	all, _ := admin.OnEach(ctx, nodes, func(ctx context.Context, n admin.Node) (Findings, error) {
		return askPrecheck.With(overridesOf(p.after, n.ID()))(ctx, n)
	})
	for i, found := range all {
		if found.ACLFileError != "" {
			return refuseFor(nodes[i].Name(), errors.New(found.ACLFileError))
		}
	}
	return nil
}
