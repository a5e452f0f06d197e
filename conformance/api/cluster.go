package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/openapi"
)

// This file has what the replay needs for a cluster: its members, the node that gets each request, and the node that it may drain.

// Peer is a further node of the target's cluster, with the base URLs of its listeners.
type Peer struct {
	API, Dashboard string

	name string // "" if the server does not tell
}

// clusterMember is a node of the target's cluster. It may be down.
type clusterMember struct {
	name         string
	isTiebreaker bool
}

// findMembers learns the members of the cluster, and which of them the addresses lead to.
func (t *Target) findMembers(ctx context.Context) error {
	members, self, err := t.readMembers(ctx, nil)
	if err != nil {
		return fmt.Errorf("list the nodes: %w", err)
	}
	t.members, t.Node = members, self
	if len(members) == 1 {
		t.Node = members[0].name
	}
	if t.isTiebreaker(self) {
		return fmt.Errorf("%s is the tiebreaker %s, which serves no clients; give the address of a server first", t.API, self)
	}
	seen := []string{self}
	t.Peers = slices.Clone(t.Peers)
	for i := range t.Peers {
		peer := &t.Peers[i]
		var theirs []clusterMember
		theirs, peer.name, err = t.readMembers(ctx, peer)
		switch {
		case err != nil:
			return fmt.Errorf("list the nodes at %s: %w", peer.API, err)
		case !slices.Equal(theirs, members):
			return fmt.Errorf("%s and %s list different members; give the nodes of one cluster", t.API, peer.API)
		case peer.name != "" && slices.Contains(seen, peer.name):
			return fmt.Errorf("%s is a second address of the node %s; give each node once", peer.API, peer.name)
		}
		seen = append(seen, peer.name)
	}
	isSpare := slices.Contains(members, clusterMember{name: t.Spare}) && t.Spare != self
	if t.Spare != "" && !isSpare {
		return fmt.Errorf("cannot drain and remove %q; name a server of the cluster other than %s, which sets the examples up", t.Spare, self)
	}
	return nil
}

// readMembers returns the members that a node lists, sorted by name, and that node's name. Only the Lacewing API tells that name and
// the roles, so the name is empty if the server lacks that API or the replay has no credentials for it.
func (t *Target) readMembers(ctx context.Context, at *Peer) (members []clusterMember, self string, err error) {
	list := call{peer: at, method: http.MethodGet, path: lacewingPrefix + "nodes"}
	if t.Dashboard != "" {
		list.on = onDashboard
	}
	data, err := t.data(ctx, list)
	if !isArray(data) && !errors.Is(err, errUnreachable) && t.Document != openapi.Lacewing {
		list.on, list.path = onAPI, "api/v2/management/nodes"
		if t.v3() {
			list.path = "api/v3/brokers/"
		}
		data, err = t.data(ctx, list)
	}
	if err != nil {
		return nil, "", err
	}
	all, _ := data.([]any)
	for _, row := range all {
		members = append(members, clusterMember{nodeOf(row), member(row, "tiebreaker") == true})
		if member(row, "self") == true {
			self = nodeOf(row)
		}
	}
	slices.SortFunc(members, func(a, b clusterMember) int { return strings.Compare(a.name, b.name) })
	if len(members) == 0 || members[0].name == "" {
		return nil, "", fmt.Errorf("no name in %s", show(data))
	}
	return members, self, nil
}

func (t *Target) isTiebreaker(name string) bool {
	return slices.Contains(t.members, clusterMember{name, true})
}

// findNodeOfClient makes the node that has a connected client the node of the examples, which show their clients there.
func (t *Target) findNodeOfClient(ctx context.Context, clientID string) error {
	if len(t.members) == 1 {
		return nil
	}
	collection := "clients"
	if t.v3() {
		collection = "connections"
	}
	for _, m := range t.members {
		if t.Node != "" && m.name != t.Node {
			continue
		}
		found, err := t.exists(ctx, fixture{"client", clientID, onAPI, t.path("nodes/%s/%s/%s", m.name, collection, clientID), "client_id"})
		if err != nil {
			return err
		}
		if found {
			t.Node = m.name
			return nil
		}
	}
	return fmt.Errorf("the MQTT listener %s does not belong to the node at %s; give the addresses of one node first", t.MQTT, t.API)
}

// chooseNodes returns the nodes that get an example's request, where nil is the node that has set the example up. A read goes to
// every peer. A change can be made only once, so the servers take turns.
func (r *Replay) chooseNodes(t *Target, ex openapi.Example) []*Peer {
	var peers []*Peer
	for i, p := range t.Peers {
		if ex.Method == http.MethodGet || !t.isTiebreaker(p.name) && !(needsSpare(ex) && p.name == t.Spare) {
			peers = append(peers, &t.Peers[i])
		}
	}
	switch {
	case len(peers) == 0 || r.isIn(r.Rules.Local, ex.ID):
		return []*Peer{nil}
	case ex.Method == http.MethodGet:
		return peers
	}
	t.turn++
	return []*Peer{peers[t.turn%len(peers)]}
}

func (r *Replay) isIn(scopes []Scope, id string) bool {
	return slices.ContainsFunc(scopes, func(s Scope) bool { return s.scoped(r.Document, id, true) })
}

// spareNodeName is the node that the examples drain and remove. The replay substitutes [Target.Spare].
const spareNodeName = "emqx@10.0.0.3"

func needsSpare(ex openapi.Example) bool {
	return slices.Contains(ex.Given, "spare_node") || removesSpare(ex)
}

func removesSpare(ex openapi.Example) bool { return slices.Contains(ex.Given, "drained_node") }

// takeSpare lets the example drain the spare node, which serves clients again afterwards unless it has left.
func (w *scene) takeSpare() {
	w.undo = append(w.undo, func(ctx context.Context) error {
		state, err := w.t.readSpare(ctx)
		if err != nil {
			return err
		}
		if state == nil {
			w.t.members = slices.DeleteFunc(w.t.members, func(m clusterMember) bool { return m.name == w.t.Spare })
			w.t.Peers = slices.DeleteFunc(w.t.Peers, func(p Peer) bool { return p.name == w.t.Spare })
			return nil
		}
		if err := w.do(ctx, w.t.drainCall(http.MethodDelete)); err != nil {
			return err
		}
		return w.t.awaitSpare(ctx, "serve clients again", func(state any) bool { return member(state, "state") == "serving" })
	})
}

// drainSpare drains the spare node, and waits until it can leave.
func (w *scene) drainSpare(ctx context.Context) error {
	w.takeSpare()
	if err := w.do(ctx, w.t.drainCall(http.MethodPost)); err != nil {
		return err
	}
	return w.t.awaitSpare(ctx, "finish its drain", func(state any) bool { return member(state, "drained") == true })
}

// checkSpare returns an error unless the request of an example has had its effect on the spare node.
func (w *scene) checkSpare(ctx context.Context) error {
	if removesSpare(w.ex) {
		return w.t.awaitSpare(ctx, "leave the cluster", func(state any) bool { return state == nil })
	}
	return w.t.awaitSpare(ctx, "start its drain", func(state any) bool { return member(state, "draining") == true })
}

func (t *Target) drainCall(method string) call {
	return call{method: method, path: lacewingPrefix + "nodes/" + url.PathEscape(t.Spare) + "/drain"}
}

// readSpare returns the spare node's row in the list of nodes, or nil if it is no member.
func (t *Target) readSpare(ctx context.Context) (any, error) {
	data, err := t.data(ctx, call{method: http.MethodGet, path: lacewingPrefix + "nodes"})
	all, _ := data.([]any)
	if i := slices.IndexFunc(all, func(row any) bool { return nodeOf(row) == t.Spare }); i >= 0 {
		return all[i], nil
	}
	return nil, err
}

// drainTimeout limits the wait for each change of the spare node's state.
const drainTimeout = time.Minute

func (t *Target) awaitSpare(ctx context.Context, what string, ok func(state any) bool) error {
	err := pollFor(drainTimeout, func() (bool, error) {
		state, err := t.readSpare(ctx)
		return ok(state), err
	})
	if errors.Is(err, errNotReached) {
		return fmt.Errorf("the node %s did not %s within %v", t.Spare, what, drainTimeout)
	}
	return err
}
