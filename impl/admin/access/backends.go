package access

import (
	"cmp"
	"context"
	"slices"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Backend is an active plugin that decides logins or access.
type Backend struct {
	Plugin                    string
	Authenticates, Authorizes bool
	Reachable                 bool // its server responds to this node
}

// Backends returns the local node's backends, in the order in which logins are checked.
func (s *Service) Backends(ctx context.Context) ([]Backend, error) {
	s.cluster.AwaitApplied(ctx)
	all, sources := s.cluster.Plugins.List(), s.cluster.Engine.AccessWaits()
	slices.SortStableFunc(all, func(a, b plugins.Status) int { return cmp.Compare(a.AuthOrder, b.AuthOrder) })
	var out []Backend
	for _, p := range all {
		b := Backend{
			Plugin: p.Name, Authenticates: p.AuthOrder > 0,
			Authorizes: slices.ContainsFunc(sources, func(w engine.AuthWait) bool { return w.Name == p.Name }),
			Reachable:  !slices.ContainsFunc(p.Outages, func(a plugins.Outage) bool { return !a.Missing }),
		}
		if p.Active && (b.Authenticates || b.Authorizes) {
			out = append(out, b)
		}
	}
	return out, nil
}

// noRulesText is the version of the cluster's rules that decides nothing. It is the only text without rules that is
// accepted, because any other is more likely a failed copy.
const noRulesText = "%% No rules: mqtt.acl_nomatch decides.\n"

// HasRules reports whether the cluster's rules or the ACL files take part in access checks.
func (s *Service) HasRules() bool {
	latest, _ := s.cluster.Store.View().AccessRules()
	return string(latest.Text) != noRulesText
}

// AreOmitted reports whether the configuration of EMQX 5 does not use the built-in database, and nobody has added it or stored a
// list since. New lists would then override the file, whereas EMQX refuses them. A cluster that has lists needs them for its next users too.
func (s Lists) AreOmitted() bool {
	cfg := s.cluster.Config()
	origin, _ := cfg.Origin(ListsKey)
	return cfg.Translation().Lists == config.DatabaseOmitted && origin == config.OriginDefault && !s.cluster.Store.View().HasAccessLists()
}

// AreCheckedLast reports whether the denials of the other rules take precedence over the users' lists.
func (s Lists) AreCheckedLast() bool {
	return s.cluster.Config().Translation().Lists == config.DatabaseAfterFile
}

// DeleteRules stores a version of the cluster's rules that has no rules. Errors: *[admin.MissingError], Conflict.
func (s *Service) DeleteRules(ctx context.Context, by string) error {
	applied, err := s.storeRules(ctx, raftstore.AccessVersion{Text: []byte(noRulesText), By: by, Comment: "delete all rules"}, nil)
	if err == nil && !applied.Changed {
		return admin.NotFound("the rules have already been deleted")
	}
	return err
}
