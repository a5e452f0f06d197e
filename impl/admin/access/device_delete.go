package access

import (
	"context"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

const (
	// askCountSessions returns the number of the users' sessions on a node.
	askCountSessions admin.Query[retirement, engine.SessionCount] = "device_users.count_sessions"
	// askEndSessions is admin.AskConfirm for a deletion, after which the node ends the sessions of the users.
	askEndSessions admin.Query[retirement, engine.SessionCount] = "device_users.end_sessions"
)

type retirement struct {
	Change raftstore.AccessChange
	Kind   CredentialKind
	Names  []string
}

func (k CredentialKind) account() engine.Account {
	if k == ByClientID {
		return engine.ClientIDAccount
	}
	return engine.UsernameAccount
}

func (s *Service) answerSessions(q admin.Queries) {
	askCountSessions.Answer(q, func(ctx context.Context, r retirement) (engine.SessionCount, error) {
		return s.cluster.Engine.CountSessionsOf(ctx, engine.SessionSelection{Account: r.Kind.account(), Names: r.Names})
	})
	askEndSessions.Answer(q, s.endSessions)
}

// endSessions answers askEndSessions.
func (s *Service) endSessions(ctx context.Context, r retirement) (ended engine.SessionCount, err error) {
	if _, err := s.confirm(ctx, r.Change); err != nil {
		return ended, err
	}
	// A name that has been enrolled again meanwhile may already have the session of its new device.
	users := s.directoryOf(r.Kind)
	names := slices.DeleteFunc(slices.Clone(r.Names), func(name string) bool {
		_, exists := users.find(name)
		return exists
	})
	if ended, err = s.cluster.Engine.EndSessionsOf(ctx, engine.SessionSelection{Account: r.Kind.account(), Names: names}); err != nil {
		return ended, admin.NodeDownError(s.cluster.NodeName(), err)
	}
	if ended.Sessions == 0 {
		return ended, nil
	}
	return ended, admin.SyncDeletions(ctx, s.cluster.Engine)
}

// DeleteDeviceUser is [Service.DeleteDeviceUsers] for one user that must exist, and keeps its sessions. With keepRules, its access rules
// stay too, as in EMQ and EMQX. Error: *[MissingError].
func (s *Service) DeleteDeviceUser(ctx context.Context, kind CredentialKind, name string, keepRules bool) error {
	// The APIs that keep the rules cannot see the empty list that a deleted one leaves, so that list goes with its user.
	l, isInFile := s.cluster.Store.View().AccessList(name), s.directoryOf(kind).file.has(name)
	if keepRules && (l == nil || !l.IsDeleted()) && !isInFile {
		audit.Target(ctx, string(kind)+" "+name)
		err := s.cluster.Store.DeleteCredential(ctx, string(kind), name)
		if err == nil {
			s.cluster.ConfirmRevocation(ctx, admin.Credential{Kind: string(kind), Name: name})
		}
		return deviceUserError(err, kind, name)
	}
	out, err := s.DeleteDeviceUsers(ctx, kind, api.DeviceUserNames{Names: []string{name}})
	if err == nil && out.Deleted == 0 {
		return deviceUserError(raftstore.ErrNotFound, kind, name)
	}
	admin.WarnPending(ctx, out.PendingNodes)
	return err
}

// DeleteDeviceUsers deletes the named users that exist, with the access rules of their usernames. It can be repeated. Of a user of
// the password file, it deletes only a stored copy. Errors: BadParam, Forbidden, Conflict.
func (s *Service) DeleteDeviceUsers(ctx context.Context, kind CredentialKind, r api.DeviceUserNames) (out api.DeviceUsersDeleted, err error) {
	store, names := s.cluster.Store, slices.Compact(slices.Sorted(slices.Values(r.Names)))
	admin.CatchUp(ctx, store.Sync) // for the count; without a leader, the deletion fails anyway
	audit.Target(ctx, string(kind)+" "+strings.Join(names, " "))
	users := s.directoryOf(kind)
	var hidden []string
	for _, name := range names {
		if !users.isStored(name) {
			if err := users.file.refuse(name); err != nil {
				return out, err
			}
			continue
		}
		if out.Deleted++; users.file.has(name) {
			hidden = append(hidden, name)
		}
	}
	names = slices.DeleteFunc(names, users.file.has)
	if len(hidden) > 0 {
		admin.Warn(ctx, "only the stored copy is deleted; user %.100q is still defined in %s, and keeps its sessions and rules", hidden[0], users.file.Path)
	}
	if r.DryRun {
		audit.DryRun(ctx)
		out.PendingNodes = []string{}
		if r.EndSessions && len(names) > 0 {
			askNodes(ctx, s.cluster, askCountSessions.With(retirement{Kind: kind, Names: names}), &out)
		}
		return out, nil
	}
	audit.Change(ctx, nil, map[string]any{"names": len(names) + len(hidden), "deleted": out.Deleted, "end_sessions": r.EndSessions})
	if len(hidden) > 0 {
		if err := store.DeleteDeviceUsers(ctx, string(kind), hidden, raftstore.Deletion{}); err != nil {
			return out, admin.FeatureError(err)
		}
	}
	if len(names) == 0 {
		out.PendingNodes = s.cluster.ConfirmAccess(ctx)
		return out, nil
	}

	// A client without its list could use every topic. The list therefore stays until the nodes have disconnected the user's clients.
	how := raftstore.Deletion{Lists: kind == ByUsername, DropsWills: r.EndSessions}
	if err := store.DeleteDeviceUsers(ctx, string(kind), names, how); err != nil {
		return out, admin.FeatureError(err)
	}
	if r.EndSessions {
		askNodes(ctx, s.cluster, askEndSessions.With(retirement{raftstore.TakeChange(ctx), kind, names}), &out)
	} else {
		out.PendingNodes = s.cluster.ConfirmAccess(ctx)
	}
	if how.Lists {
		limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), admin.ConfirmTimeout) // a silent node may have used up the request's time
		defer cancel()
		if err := store.DeleteOrphanedLists(limited, string(kind), names); err != nil {
			return out, admin.Fail(admin.Retryable, "the users are deleted, but their access rules are not; repeat the request: "+err.Error())
		}
	}
	if len(names) == 1 && out.Deleted == 1 && len(out.PendingNodes) == 0 {
		s.cluster.ConfirmRevocation(ctx, admin.Credential{Kind: string(kind), Name: names[0]}) // it warns of a file that has the user
	}
	return out, nil
}

// askNodes adds the sessions of all nodes to out, and names the nodes that have not answered.
func askNodes(ctx context.Context, c *admin.Cluster, ask func(context.Context, admin.Node) (engine.SessionCount, error), out *api.DeviceUsersDeleted) {
	counts, pending := admin.ConfirmAccessBy(ctx, c, ask)
	var sessions, messages int
	for _, n := range counts {
		sessions, messages = sessions+n.Sessions, messages+n.Messages
	}
	out.Sessions, out.Messages, out.PendingNodes = &sessions, &messages, pending
}
