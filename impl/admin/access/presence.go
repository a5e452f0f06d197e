package access

import (
	"context"
	"encoding/base64"
	"slices"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
)

// This file tells which device users are connected.

// askConnected returns those of the names with which a client is connected to a node.
const askConnected admin.Query[deviceNames, []string] = "device_users.connected"

type deviceNames struct {
	AreClientIDs bool
	Names        []string
}

// A page that selects users by their state examines at most presenceRounds times presenceBatch of them.
const (
	presenceBatch  = 5000
	presenceRounds = 10
)

// ListDeviceUsers returns the page of users that the parameters select. Error: BadPage.
func (s *Service) ListDeviceUsers(ctx context.Context, kind CredentialKind, p api.ListDeviceUsersParams) (out api.DeviceUsers, err error) {
	defer func() { out.File = s.directoryOf(kind).file.Path }()
	search, cursor, limit, state := conv.Deref(p.Q), conv.Deref(p.Cursor), conv.Or(p.Limit, 50), conv.Deref(p.State)
	switch {
	case p.Name != nil:
		out = api.DeviceUsers{Items: []api.DeviceUser{}, PluginLoaded: s.RequirePlugin(ctx, kind) == nil}
		if u, err := s.DeviceUser(kind, *p.Name); err == nil {
			out.Items, out.Total = append(out.Items, u), 1
		}
	case state == "" || state == api.DeviceUsersAny:
		out, err = s.pageOfUsers(ctx, kind, search, cursor, limit)
	default:
		return s.selectByState(ctx, kind, search, cursor, limit, state == api.DeviceUsersConnected)
	}
	if err == nil && state != "" {
		err = s.markConnected(ctx, kind, out.Items)
	}
	return out, err
}

func (s *Service) selectByState(ctx context.Context, kind CredentialKind, search, cursor string, limit int, connected bool) (out api.DeviceUsers, err error) {
	selected := []api.DeviceUser{}
	for round := range presenceRounds {
		size := presenceBatch
		if round == 0 { // it may be enough
			size = limit + 1
		}
		if out, err = s.pageOfUsers(ctx, kind, search, cursor, size); err == nil {
			err = s.markConnected(ctx, kind, out.Items)
		}
		if err != nil {
			return out, err
		}
		selected = append(selected, slices.DeleteFunc(out.Items, func(u api.DeviceUser) bool { return conv.Or(u.Connected, !connected) != connected })...)
		if len(selected) > limit {
			selected, out.Next = selected[:limit], base64.RawURLEncoding.EncodeToString([]byte(selected[limit-1].Name))
			break
		}
		if cursor = out.Next; cursor == "" || admin.IsUnsettled(ctx) { // each round would wait for the silent node
			break
		}
	}
	out.Items = selected
	return out, nil
}

// markConnected sets the field Connected, except for the users that a silent node may have.
func (s *Service) markConnected(ctx context.Context, kind CredentialKind, users []api.DeviceUser) error {
	q := deviceNames{kind == ByClientID, conv.Map(users, func(u api.DeviceUser) string { return u.Name })}
	found, err := admin.AskAll(ctx, s.cluster, "", askConnected.With(q))
	slices.Sort(found)
	isComplete := !admin.IsUnsettled(ctx)
	for i, u := range users {
		if _, connected := slices.BinarySearch(found, u.Name); connected || isComplete {
			users[i].Connected = &connected
		}
	}
	return err
}

// connected handles askConnected on this node.
func (s *Service) connected(_ context.Context, q deviceNames) (found []string, _ error) {
	e := s.cluster.Engine
	if q.AreClientIDs {
		return slices.DeleteFunc(slices.Clone(q.Names), func(id string) bool { _, connected := e.Client(id); return !connected }), nil
	}
	for c := range e.LabelsOfUsers(q.Names...) {
		if c.Connected {
			found = append(found, c.Username)
		}
	}
	slices.Sort(found)
	return slices.Compact(found), nil
}
