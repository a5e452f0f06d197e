package clients

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
)

// This file has the lists with filters, numbered pages and exact counts. They are sorted by node, and then as each engine
// sorts them.

const (
	askEntries     admin.Query[slice[Filter], rows[Entry]]                    = "clients.list"
	askSubscribers admin.Query[slice[SubscriptionFilter], rows[Subscription]] = "subscriptions.list"
)

// slice asks a node for a part of its list.
type slice[F any] struct {
	Filter        F
	Offset, Limit int
}

// rows is a part of a node's list, and the length of that list.
type rows[T any] struct {
	Rows  []T
	Total int
}

// count counts a row that passes the filter, and reports whether it belongs to the part that was asked for.
func (q slice[F]) count(total *int) bool {
	*total++
	return *total > q.Offset && *total <= q.Offset+q.Limit
}

// checkQuorum fails with NodeDown on a node without a quorum. The other nodes may still serve clients, so such a node cannot
// tell that a client does not exist, or that a list is complete.
func checkQuorum(c *admin.Cluster) error {
	if c.Store.HasLeader() || len(c.Peers()) == 0 {
		return nil
	}
	return admin.Fail(admin.NodeDown, "this node has no quorum, so it may not know the clients of other nodes; repeat the request later or on another node")
}

// requireQuorum returns err, unless err says that a client does not exist and this node has no quorum. Like their lists, the lookups of
// v4 and v5 then fail.
func (s *Service) requireQuorum(err error) error {
	if admin.KindOf(err) == admin.ClientOffline {
		return cmp.Or(checkQuorum(s.cluster), err)
	}
	return err
}

// filtered returns one page of the list of a node, or of all nodes if node is "". An unknown node has no rows.
func filtered[F, T any](ctx context.Context, c *admin.Cluster, q admin.Query[slice[F], rows[T]], node string, f F, w admin.Window) (admin.Page[T], error) {
	if err := checkQuorum(c); err != nil && node == "" {
		return admin.Page[T]{}, err
	}
	p, err := admin.List(ctx, c, node, w, func(ctx context.Context, n admin.Node, offset, limit int) ([]T, int, error) {
		r, err := q.With(slice[F]{f, offset, limit})(ctx, n)
		return r.Rows, r.Total, err
	})
	if admin.KindOf(err) == admin.UnknownNode {
		err = nil
	}
	return p, err
}

// Filter selects the clients that match all of its fields that are set.
type Filter struct {
	ClientIDs, Usernames       []string // any of them, exactly
	LikeClientID, LikeUsername string   // a substring
	Address                    netip.Addr
	State                      api.ClientState
}

// ParseAddress returns the value for Filter.Address. Error: BadParam.
func ParseAddress(text string) (netip.Addr, error) {
	a, err := netip.ParseAddr(text)
	if err != nil && text != "" {
		return a, admin.Fail(admin.BadParam, fmt.Sprintf("%.60q is not an IP address", text))
	}
	return a.Unmap(), nil
}

// selectsOnlyByState reports whether no field other than State is set.
func (f *Filter) selectsOnlyByState() bool {
	return len(f.ClientIDs)+len(f.Usernames) == 0 && f.LikeClientID+f.LikeUsername == "" && !f.Address.IsValid()
}

func (f *Filter) isEmpty() bool {
	return f.selectsOnlyByState() && clientSet(f.State) == engine.AllClients
}

// matches checks everything but ClientIDs. Usernames must be sorted.
func (f *Filter) matches(c *engine.ClientLabels) bool {
	_, named := slices.BinarySearch(f.Usernames, c.Username)
	return (f.State != api.Online || c.Connected) && (f.State != api.Offline || !c.Connected) &&
		(len(f.Usernames) == 0 || named && c.Username != "") && (!f.Address.IsValid() || c.Peer.Addr().Unmap() == f.Address) &&
		strings.Contains(c.ClientID, f.LikeClientID) && strings.Contains(c.Username, f.LikeUsername)
}

// Entry is a connected or offline client.
type Entry struct {
	Node, ClientID, Zone string
	Username             *string
	CleanStart           bool
	Expiry               uint32 // in seconds
	CreatedAt            time.Time
	DisconnectedAt       time.Time   // zero if the client is connected, or if the time is unknown
	Connection           *Connection // nil if the client is offline

	// A maximum of 0 means that there is no limit.
	Subscriptions, MaxSubscriptions, Inflight, MaxInflight, AwaitingRel, MaxAwaitingRel, Queue, MaxQueue int
	Dropped                                                                                              int64
}

// Connection is the connection of an [Entry].
type Connection struct {
	Peer                           netip.AddrPort
	Listener, Protocol, Mountpoint string
	Version, KeepAlive             int
	Bridge                         bool
	Since                          time.Time
	Attributes                     map[string]string
	Traffic                        engine.ClientCounters
}

// List returns a page of the connected and offline clients of one node, or of all nodes if node is "". Error: BadPage.
func (s *Service) List(ctx context.Context, node string, f Filter, w admin.Window) (admin.Page[Entry], error) {
	f.ClientIDs, f.Usernames = slices.Compact(slices.Sorted(slices.Values(f.ClientIDs))), slices.Sorted(slices.Values(f.Usernames))
	return filtered(ctx, s.cluster, askEntries, node, f, w)
}

// Entry returns one client. Error: ClientOffline if it has no session.
func (s *Service) Entry(ctx context.Context, id string) (Entry, error) {
	found, err := admin.FindClient(ctx, s.cluster, "", id, func(ctx context.Context, n admin.Node) ([]Entry, error) {
		r, err := askEntries.With(slice[Filter]{Filter{ClientIDs: []string{id}}, 0, 1})(ctx, n)
		return r.Rows, err
	})
	if err == nil && len(found) == 0 {
		err = s.requireQuorum(unknownClient(id))
	}
	if err != nil {
		return Entry{}, err
	}
	// While a session moves, two nodes have it.
	return found[max(0, slices.IndexFunc(found, func(e Entry) bool { return e.Connection != nil }))], nil
}

func unknownClient(id string) error {
	return admin.Fail(admin.ClientOffline, fmt.Sprintf("client %.100q does not exist", id))
}

// entries handles askEntries on this node. Only the rows of the page are described in full (BenchmarkFilteredPage).
func (s *Service) entries(ctx context.Context, q slice[Filter]) (out rows[Entry], err error) {
	e, f := s.cluster.Engine, &q.Filter
	add := func(id string) {
		if session, exists := e.Session(id); exists {
			out.Rows = append(out.Rows, s.entry(session))
		}
	}
	switch {
	case f.selectsOnlyByState():
		sessions, total := e.SessionsIn(clientSet(f.State), q.Offset, q.Limit)
		return rows[Entry]{conv.Map(sessions, s.entry), total}, nil
	case len(f.ClientIDs) > 0:
		for _, id := range f.ClientIDs {
			v, exists := e.VitalsOf(id)
			if exists && f.matches(&engine.ClientLabels{ClientID: id, Username: v.Username, Peer: v.Peer, Connected: v.Connected}) && q.count(&out.Total) {
				add(id)
			}
		}
		return out, nil
	}
	err = s.match(ctx, "", f.Usernames, newPattern(""), f.State, func(c engine.ClientLabels) bool {
		if f.matches(&c) && q.count(&out.Total) {
			add(c.ClientID)
		}
		return true
	})
	return out, err
}

func (s *Service) entry(x engine.SessionInfo) Entry {
	out := Entry{
		Node: s.cluster.NodeName(), ClientID: x.ClientID, Zone: x.Zone, CleanStart: x.CleanStart, Expiry: x.Expiry, CreatedAt: x.CreatedAt,
		Subscriptions: x.Subscriptions, MaxSubscriptions: x.MaxSubscriptions, Inflight: x.Inflight, MaxInflight: x.MaxInflight,
		AwaitingRel: x.AwaitingRel, MaxAwaitingRel: x.MaxAwaitingRel, Queue: x.QueueLen, MaxQueue: x.MaxQueue, Dropped: x.QueueDropped,
	}
	if x.HasUsername {
		out.Username = &x.Username
	}
	c, connected := s.cluster.Engine.Client(x.ClientID)
	if !connected {
		v, _ := s.cluster.Engine.VitalsOf(x.ClientID)
		out.DisconnectedAt = v.Since
		return out
	}
	out.Connection = &Connection{
		Peer: c.Peer, Listener: strings.TrimPrefix(c.Protocol, "mqtt:") + ":" + c.Listener,
		Protocol: c.ProtoName, Mountpoint: c.Mountpoint, Version: int(c.ProtoVer), KeepAlive: int(c.KeepAlive),
		Bridge: c.Bridge, Since: c.ConnectedAt, Attributes: c.Attributes.Map(), Traffic: c.Counters,
	}
	return out
}

// SubscriptionFilter selects the subscriptions that match all of its fields that are set.
type SubscriptionFilter struct {
	ClientID   string
	Topic      string // with or without the prefix of a shared subscription
	ByName     bool   // a shared subscription matches Topic only with its prefix, or together with Group
	Group      string
	MatchTopic string // a filter, against which the subscription's filter is matched as a topic name
	QoS        *int
}

func (f *SubscriptionFilter) matches(u *engine.SubscriptionInfo) bool {
	needsPrefix := f.ByName && f.Group == "" && u.Share != ""
	return (f.QoS == nil || *f.QoS == int(u.QoS)) && (f.Group == "" || f.Group == strings.TrimSuffix(u.Share, "/")) &&
		(f.Topic == "" || f.Topic == u.Filter && !needsPrefix || f.Topic == u.Name()) && (f.MatchTopic == "" || topic.Match(f.MatchTopic, u.Filter))
}

// Subscription is a subscription with its options. Topic includes the prefix of a shared subscription.
type Subscription struct {
	Node, ClientID, Topic      string
	QoS, RetainHandling        int
	NoLocal, RetainAsPublished bool
}

// ListSubscriptions returns a page of the subscriptions of one node, or of all nodes if node is "". Errors: BadPage, BadParam.
func (s *Service) ListSubscriptions(ctx context.Context, node string, f SubscriptionFilter, w admin.Window) (admin.Page[Subscription], error) {
	if f.MatchTopic != "" && !topic.ValidFilter(f.MatchTopic) {
		return admin.Page[Subscription]{}, admin.Fail(admin.BadParam, fmt.Sprintf("%.100q is not a valid topic filter", f.MatchTopic))
	}
	return filtered(ctx, s.cluster, askSubscribers, node, f, w)
}

// AllSubscriptions returns every subscription of a client. Error: ClientOffline if it has no session.
func (s *Service) AllSubscriptions(ctx context.Context, id string) ([]Subscription, error) {
	e, err := s.Entry(ctx, id)
	if err != nil {
		return nil, err
	}
	r, err := askSubscribers.AskOne(ctx, s.cluster, e.Node, slice[SubscriptionFilter]{SubscriptionFilter{ClientID: id}, 0, 1 << 30})
	return r.Rows, err
}

// subscribers handles askSubscribers on this node.
func (s *Service) subscribers(ctx context.Context, q slice[SubscriptionFilter]) (out rows[Subscription], err error) {
	e := s.cluster.Engine
	row := func(u engine.SubscriptionInfo) Subscription {
		return Subscription{s.cluster.NodeName(), u.ClientID, u.Name(), int(u.QoS), int(u.RetainHandling), u.NoLocal, u.RetainAsPublished}
	}
	if q.Filter == (SubscriptionFilter{ByName: q.Filter.ByName}) {
		all, total := e.Subscriptions(q.Offset, q.Limit)
		return rows[Subscription]{conv.Map(all, row), total}, nil
	}
	candidates := e.SubscriptionsFrom(q.Filter.ClientID)
	if q.Filter.ClientID == "" && q.Filter.Topic != "" {
		candidates = e.SubscriptionsTo(q.Filter.Topic)
	}
	n := 0
	for u := range candidates {
		n++
		if q.Filter.ClientID != "" && u.ClientID != q.Filter.ClientID || n%4096 == 0 && ctx.Err() != nil {
			break
		}
		if q.Filter.matches(&u) && q.count(&out.Total) {
			out.Rows = append(out.Rows, row(u))
		}
	}
	return out, ctx.Err()
}

// ListRoutes returns a page of the routes of one node, or of all nodes if node is "". If filter is not empty, only its routes
// are listed. Error: BadPage.
func (s *Service) ListRoutes(ctx context.Context, node, filter string, w admin.Window) (admin.Page[admin.Route], error) {
	if err := checkQuorum(s.cluster); err != nil && node == "" {
		return admin.Page[admin.Route]{}, err
	}
	p, err := admin.List(ctx, s.cluster, node, w, func(ctx context.Context, n admin.Node, offset, limit int) ([]admin.Route, int, error) {
		if filter == "" {
			return n.Routes(ctx, offset, limit)
		}
		all, err := n.RoutesOf(ctx, filter)
		return all[min(offset, len(all)):min(offset+limit, len(all))], len(all), err
	})
	if admin.KindOf(err) == admin.UnknownNode {
		err = nil
	}
	return p, err
}
