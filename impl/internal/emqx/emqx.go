// Package emqx holds what the adapters of REST API v4 and v5 have in common: pages, filters, errors, and the metrics under
// the names of EMQX.
package emqx

import (
	"cmp"
	"context"
	"errors"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	v5 "github.com/lacewing-mqtt/lacewing/gen/v5"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/clients"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/impl/services"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
)

// ProcessAvailable is the default limit of EMQX. Goroutines have none.
const ProcessAvailable = 262144

// Window returns the requested page. page and limit are 0 if the request omits them.
func Window(c *admin.Cluster, page, limit, defaultLimit int) admin.Window {
	return admin.Window{Page: int64(max(page, 1)), Size: int64(min(cmp.Or(limit, defaultLimit), c.MaxRows()))}
}

// Meta describes a page. Both APIs have the same fields.
func Meta[T any](w admin.Window, p admin.Page[T]) v5.Meta {
	return v5.Meta{Page: int(w.Page), Limit: int(w.Size), Count: p.Total, Hasnext: w.Page < int64(p.Pages)}
}

// PageOf returns a page of a list that is in memory.
func PageOf[T any](c *admin.Cluster, w admin.Window, all []T) (admin.Page[T], error) {
	return admin.PageOf(c, w, func(offset, limit int) ([]T, int, error) {
		return all[min(offset, len(all)):min(offset+limit, len(all))], len(all), nil
	})
}

// Clients returns the page w of the clients that pass the filters of p.
func Clients(ctx context.Context, s *services.Set, p v5.ListClientsParams, w admin.Window) (admin.Page[clients.Entry], error) {
	address, err := clients.ParseAddress(p.IpAddress)
	if err != nil {
		return admin.Page[clients.Entry]{}, err
	}
	return s.Clients.List(ctx, p.Node, clients.Filter{
		ClientIDs: p.Clientid, Usernames: p.Username, LikeClientID: p.LikeClientid, LikeUsername: p.LikeUsername, Address: address,
		State: map[string]api.ClientState{"connected": api.Online, "disconnected": api.Offline}[p.ConnState],
	}, w)
}

// ConnectionOf returns the connection of a client. An offline client gets one without values, because typed clients fail on
// a missing field.
func ConnectionOf(e clients.Entry) (c clients.Connection, address string) {
	if e.Connection == nil {
		return clients.Connection{Since: e.CreatedAt, Attributes: map[string]string{}}, ""
	}
	return *e.Connection, e.Connection.Peer.Addr().Unmap().String()
}

// Node is a node with the number of its sessions, which EMQX calls connections.
type Node struct {
	admin.NodeInfo
	Sessions int64
}

// Nodes returns all nodes, including those that are down.
func Nodes(ctx context.Context, s *services.Set) ([]Node, error) {
	infos, err := s.Nodes.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	stats, err := s.Nodes.AllStats(ctx)
	sessions := map[string]int64{}
	for _, of := range stats {
		sessions[of.Node] = of.Value["sessions/count"]
	}
	return conv.Map(infos, func(n admin.NodeInfo) Node { return Node{n, sessions[n.Name]} }), err
}

// Classify gives the services' errors that have no kind the one that the adapters' tables expect: ObjectNotFound for an
// object that does not exist, and BadParam for an invalid statement.
func Classify(err error) error {
	if missing, ok := errors.AsType[*admin.MissingError](err); ok {
		return admin.Fail(admin.ObjectNotFound, missing.Message)
	}
	if _, ok := errors.AsType[*rulesql.SyntaxError](err); ok {
		return admin.Fail(admin.BadParam, "invalid SQL: "+err.Error())
	}
	return err
}

// Text returns the message of an error response. It hides the details of internal errors.
func Text(err error) string {
	e, ok := errors.AsType[*admin.Error](err)
	switch kind := admin.KindOf(err); {
	case kind == admin.Internal:
		return "internal error; the node's log has the cause"
	case kind == admin.LoginLimited:
		return "too many failed logins from this address; try again later"
	case kind == admin.Retryable && e.Code != admin.Unavailable:
		return "the cluster has no leader, because it has no quorum or is electing one; a change may or may not have been stored, so repeat the request when most nodes are up"
	case kind == admin.BadPage:
		return "the page number or the page size is invalid"
	case !ok:
		return "a node did not respond in time"
	case e.Subject != "" && (kind == admin.NodeDown || kind == admin.UnknownNode || kind == admin.UserUnknown):
		return e.Message + ": " + e.Subject
	}
	return e.Message
}
