package settings

import (
	"context"
	"errors"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

const askPrecheck admin.Query[config.Overrides, Findings] = "settings.precheck"

// Findings are what only a node's own files can tell about a configuration.
type Findings struct {
	ACLFileError string // why the node cannot switch to its ACL file
	HasLossCode  bool   // config.AcceptLossKey has the node's current code
}

func (s *Service) answerPrecheck(q admin.Queries) {
	askPrecheck.Answer(q, func(_ context.Context, o config.Overrides) (Findings, error) {
		return s.host.Precheck(s.host.ConfigWith(o)), nil
	})
}

// precheck fails a dry run for an ACL file that the nodes would reject, and warns of a code that accepts no lost configuration.
// It draws no conclusion about a node that does not respond or runs an earlier release.
func (p *plan) precheck(ctx context.Context) error {
	triesACLFile := p.DryRun && p.named[config.ACLFileKey]
	isCodeWrong := strings.TrimSpace(p.Set[config.AcceptLossKey]) != ""
	if !triesACLFile && !isCodeWrong {
		return nil
	}
	nodes := p.respondingNodes()
	all, errs := admin.OnEach(ctx, nodes, func(ctx context.Context, n admin.Node) (Findings, error) {
		return askPrecheck.With(overridesOf(p.after, n.ID()))(ctx, n)
	})
	for i, found := range all {
		if triesACLFile && found.ACLFileError != "" {
			return refuseFor(nodes[i].Name(), errors.New(found.ACLFileError))
		}
		isCodeWrong = isCodeWrong && errs[i] == nil && !found.HasLossCode
	}
	if isCodeWrong && len(p.silent) == 0 {
		admin.Warn(ctx, "the code in %s does not match, so it has no effect; copy the code from the alert config_lost or from the failed reload", config.AcceptLossKey)
	}
	return nil
}
