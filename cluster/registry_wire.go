package cluster

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"

	"github.com/lacewing-mqtt/lacewing/cluster/registry"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
)

// homeCalls implements registry.Calls on behalf of one home. It uses the node API, except for the calls of registry_stream.go.
type homeCalls struct {
	c    *Cluster
	from *Home
}

// Claim implements registry.Calls.
func (h homeCalls) Claim(ctx context.Context, node string, epoch uint64, claims []registry.Claim) ([]registry.Grant, error) {
	return h.callRegistry(ctx, node, registryCall{epoch: epoch, claims: claims})
}

// Report implements registry.Calls.
func (h homeCalls) Report(ctx context.Context, node string, epoch uint64, resync bool, reports []registry.Report) error {
	_, err := h.callRegistry(ctx, node, registryCall{epoch: epoch, resync: resync, reports: reports})
	return err
}

// Pull implements registry.Calls.
func (h homeCalls) Pull(ctx context.Context, node string, epoch uint64, shards registry.ShardSet, from string) (registry.Page, error) {
	body := api.PeerHomePull{Epoch: int64(epoch), Shards: shards[:], From: from}
	var answer api.PeerHomePage
	err := h.call(node, &answer, func(cl *api.APIClient) (*http.Response, error) { return cl.PeerHomesPull(ctx, body) })
	if err != nil {
		return registry.Page{}, err
	}
	p := registry.Page{Rows: make([]registry.Row, len(answer.Rows)), Next: answer.Next}
	for i, row := range answer.Rows {
		p.Rows[i] = rowIn(row)
	}
	for _, m := range answer.Moved {
		p.Moved = append(p.Moved, registry.Move{ClientID: m.ClientId, Fence: fenceIn(m.Fence), To: m.To})
	}
	return p, nil
}

func rowIn(row api.PeerHomeRow) registry.Row {
	presence := engine.Presence{Will: willIn(row.Will), WillAt: row.WillAt, Transient: row.Transient}
	return registry.Row{ClientID: row.ClientId, Fence: fenceIn(row.Fence), Presence: presence, Held: row.Held}
}

func rowOut(row registry.Row) api.PeerHomeRow {
	return api.PeerHomeRow{
		ClientId: row.ClientID, Fence: fenceOut(row.Fence), Will: willOut(row.Presence.Will), WillAt: row.Presence.WillAt, Held: row.Held,
		Transient: row.Presence.Transient,
	}
}

// HandlePull is ServePull for the types of the node API.
func HandlePull(r *registry.Registry, from string, b api.PeerHomePull) (api.PeerHomePage, error) {
	var shards registry.ShardSet
	if len(b.Shards) != len(shards) {
		return api.PeerHomePage{}, fmt.Errorf("%w: the shard set has an invalid size of %d bytes", ErrUnavailable, len(b.Shards))
	}
	copy(shards[:], b.Shards)
	p, err := r.ServePull(from, uint64(b.Epoch), shards, b.From)
	out := api.PeerHomePage{Rows: make([]api.PeerHomeRow, len(p.Rows)), Next: p.Next}
	for i, row := range p.Rows {
		out.Rows[i] = rowOut(row)
	}
	for _, m := range p.Moved {
		out.Moved = append(out.Moved, api.PeerHomeMoved{ClientId: m.ClientID, Fence: fenceOut(m.Fence), To: m.To})
	}
	return out, err
}

// BeginMove implements registry.Calls.
func (h homeCalls) BeginMove(ctx context.Context, node string, m engine.MoveRequest) (engine.MoveState, error) {
	body := moveRequestOut(m)
	var a api.PeerMoveState
	err := h.call(node, &a, func(cl *api.APIClient) (*http.Response, error) { return cl.PeerMoveBegin(ctx, body) })
	return moveStateIn(a), err
}

func moveStateIn(a api.PeerMoveState) engine.MoveState {
	s := engine.MoveState{
		Found: a.Found, Rejected: a.Rejected, Moved: a.Moved, CleanStart: a.CleanStart, CreatedAt: a.CreatedAt, Expiry: uint32(a.Expiry), Seq: uint64(a.Seq),
		Zone: a.Zone, ExpireIn: a.ExpireIn, Will: willIn(a.Will), WillIn: a.WillIn, Size: a.Size, BlockedFor: a.BlockedFor,
	}
	s.Username, s.HasUsername = textIn(a.Username)
	for _, x := range a.Subscriptions {
		sub := engine.StoredSubscription{
			Filter: x.Filter, Share: x.Share, QoS: packet.QoS(x.Qos), NoLocal: x.NoLocal, RetainAsPublished: x.RetainAsPublished,
			RetainHandling: byte(x.RetainHandling), ID: uint32(x.Id),
		}
		sub.Given, sub.Owed = textIn(x.Given)
		sub.Assigned, sub.Parts, sub.GroupGrants = x.Assigned, engine.NewParts(x.Parts), engine.NewParts(x.GroupGrants)
		s.Subscriptions = append(s.Subscriptions, sub)
	}
	for _, x := range a.Releases {
		s.Releases = append(s.Releases, engine.StoredRelease{ID: uint16(x.Id), At: x.At})
	}
	return s
}

// MoveRequestIn converts a node API request from the node with the ID from.
func MoveRequestIn(from string, b api.PeerMoveRequest) engine.MoveRequest {
	r := engine.MoveRequest{ClientID: b.ClientId, Fence: fenceIn(b.Fence), To: from, End: b.End}
	if name, ok := textIn(b.Username); ok {
		r.Claimant = &engine.Claimant{Username: name, SameUserOnly: b.SameUserOnly, Bound: b.Bound, Anonymous: b.Anonymous, Unverified: b.Unverified}
	}
	return r
}

// MoveStateOut converts a session's state to a node API response.
func MoveStateOut(s engine.MoveState) api.PeerMoveState {
	a := api.PeerMoveState{
		Found: s.Found, Rejected: s.Rejected, Moved: s.Moved, Username: textOut(s.Username, s.HasUsername), CleanStart: s.CleanStart, CreatedAt: s.CreatedAt,
		Expiry: int64(s.Expiry), Seq: int64(s.Seq), Zone: s.Zone, ExpireIn: s.ExpireIn, Will: willOut(s.Will), WillIn: s.WillIn, Size: s.Size, BlockedFor: s.BlockedFor,
	}
	for _, x := range s.Subscriptions {
		a.Subscriptions = append(a.Subscriptions, api.PeerMoveSubscription{
			Filter: x.Filter, Share: x.Share, Qos: int(x.QoS), NoLocal: x.NoLocal, RetainAsPublished: x.RetainAsPublished,
			RetainHandling: int(x.RetainHandling), Id: int64(x.ID), Given: textOut(x.Given, x.Owed), Assigned: x.Assigned, Parts: x.Parts.List(),
			GroupGrants: x.GroupGrants.List(),
		})
	}
	for _, x := range s.Releases {
		a.Releases = append(a.Releases, api.PeerMoveRelease{Id: int(x.ID), At: x.At})
	}
	return a
}

// adopt asks another home to take over the given sessions. The answer has those that were not moved.
func (h homeCalls) adopt(ctx context.Context, node string, clients []string) (a api.PeerAdopted, err error) {
	body := api.PeerAdoption{Clients: clients}
	err = h.call(node, &a, func(cl *api.APIClient) (*http.Response, error) { return cl.PeerMoveAdopt(ctx, body) })
	return a, err
}

// CommitMove implements registry.Calls.
func (h homeCalls) CommitMove(ctx context.Context, node string, m engine.MoveCommit) (engine.MoveResult, error) {
	body := api.PeerMoveCommit{ClientId: m.ClientID, Fence: fenceOut(m.Fence), Token: m.Token, Nodes: append([]string{}, m.Nodes...)}
	var a api.PeerMoveResult
	err := h.call(node, &a, func(cl *api.APIClient) (*http.Response, error) { return cl.PeerMoveCommit(ctx, body) })
	return moveResultIn(a), err
}

func moveResultIn(a api.PeerMoveResult) engine.MoveResult {
	return engine.MoveResult{Done: a.Done, Except: a.Except}
}

// MoveCommitIn converts a node API request from the node with the ID from.
func MoveCommitIn(from string, b api.PeerMoveCommit) engine.MoveCommit {
	return engine.MoveCommit{ClientID: b.ClientId, Fence: fenceIn(b.Fence), To: from, Token: b.Token, Nodes: b.Nodes}
}

// MoveResultOut converts the result of a commit to a node API response.
func MoveResultOut(m engine.MoveResult) api.PeerMoveResult {
	return api.PeerMoveResult{Done: m.Done, Except: m.Except}
}

func fenceOut(f engine.Fence) api.PeerFence {
	return api.PeerFence{Epoch: int64(f.Epoch), Count: int64(f.Count)}
}

func fenceIn(f api.PeerFence) engine.Fence {
	return engine.Fence{Epoch: uint64(f.Epoch), Count: uint64(f.Count)}
}

func textOut(s string, has bool) *string {
	if !has {
		return nil
	}
	return &s
}

func textIn(p *string) (s string, has bool) {
	if p == nil {
		return "", false
	}
	return *p, true
}

func willOut(w *engine.StoredWill) *api.PeerWill {
	if w == nil {
		return nil
	}
	m := &w.Message
	out := &api.PeerWill{
		Topic: m.Topic, Payload: append([]byte{}, m.Payload...), Qos: int(m.QoS), Retain: m.Retain, Delay: int64(w.Delay), Properties: m.Properties,
		From: m.From, Username: textOut(m.Username, m.HasUsername),
	}
	if m.HasExpiry {
		e := int64(m.Expiry)
		out.Expiry = &e
	}
	if a := w.Author; a != nil {
		a = a.WithoutUnverifiedUsername()
		out.Author = &api.PeerAuthor{
			ClientId: a.ClientID, Username: textOut(a.Username, a.HasUsername), Peer: a.Peer.String(), Local: a.Local.String(), CleanStart: a.CleanStart,
			ProtocolName: a.ProtoName, Version: int(a.ProtoVer), KeepAlive: int(a.KeepAlive), ConnectedAt: a.ConnectedAt, Zone: a.Zone, Listener: a.Listener,
			Protocol: a.Protocol, Mountpoint: a.Mountpoint, Superuser: a.Superuser, Bridge: a.Bridge,
		}
	}
	return out
}

func willIn(w *api.PeerWill) *engine.StoredWill {
	if w == nil {
		return nil
	}
	out := &engine.StoredWill{Delay: uint32(w.Delay), Message: engine.Message{
		Topic: w.Topic, Payload: w.Payload, QoS: packet.QoS(w.Qos), Retain: w.Retain, From: w.From, Properties: w.Properties,
	}}
	out.Message.Username, out.Message.HasUsername = textIn(w.Username)
	if w.Expiry != nil {
		out.Message.HasExpiry, out.Message.Expiry = true, uint32(*w.Expiry)
	}
	if a := w.Author; a != nil {
		info := &engine.ClientInfo{
			ClientID: a.ClientId, Peer: addrIn(a.Peer), Local: addrIn(a.Local), CleanStart: a.CleanStart, ProtoName: a.ProtocolName,
			ProtoVer: packet.Version(a.Version), KeepAlive: uint16(a.KeepAlive), ConnectedAt: a.ConnectedAt, Zone: a.Zone,
			Listener: a.Listener, Protocol: a.Protocol, Mountpoint: a.Mountpoint, Superuser: a.Superuser, Bridge: a.Bridge, WillTopic: w.Topic,
		}
		info.Username, info.HasUsername = textIn(a.Username)
		out.Author = info
	}
	return out
}

// addrIn parses an address. It returns the zero value for a client that had none, such as an in-process client.
func addrIn(s string) netip.AddrPort {
	a, _ := netip.ParseAddrPort(s)
	return a
}
