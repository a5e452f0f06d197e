package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"

	"github.com/lacewing-mqtt/lacewing/cluster/registry"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// ErrUnavailable means that an operation may succeed later or on another node.
var ErrUnavailable = registry.ErrUnavailable

// ErrRefused means that an operation was rejected, and that retrying will not help.
var ErrRefused = registry.ErrRefused

// maxPeerResponse limits the size of a response from another node.
const maxPeerResponse = 16 << 20

// addressesOf returns the addresses to try for a node: first the one from its latest handshake, then the one in its
// member record.
func (c *Cluster) addressesOf(id string) []string {
	var out []string
	c.mu.Lock()
	if a := c.addressHints[id]; a != "" {
		out = append(out, a)
	}
	c.mu.Unlock()
	if s := c.store.Load(); s != nil {
		if a := s.AddressOf(id); a != "" && !slices.Contains(out, a) {
			out = append(out, a)
		}
	}
	return out
}

// maxAddressHints limits the size of Cluster.addressHints.
const maxAddressHints = 1024

// rememberAddress records the address that an authenticated node advertised. dialNode verifies it when it is used.
func (c *Cluster) rememberAddress(h Hello) {
	if h.ID == "" || h.ID == c.self || h.Address == "" {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.addressHints) >= maxAddressHints {
		clear(c.addressHints)
	}
	c.addressHints[h.ID] = h.Address
}

// dialNode connects to the node with the given ID. It skips an address that now belongs to another node.
func (c *Cluster) dialNode(ctx context.Context, id string, p Purpose) (net.Conn, error) {
	if id == c.self { // between the node's own home and a guest
		return c.mux.loop(p)
	}
	errs := []error{fmt.Errorf("node %s", c.nameOf(id))}
	for _, address := range c.addressesOf(id) {
		conn, err := c.dialAddress(ctx, id, address, p)
		if err == nil {
			return conn, nil
		}
		errs = append(errs, err)
	}
	if len(errs) == 1 {
		errs = append(errs, errors.New("its address is unknown"))
	}
	return nil, joinErrors(errs)
}

// joinErrors is like errors.Join, but keeps the message on one line.
func joinErrors(errs []error) error {
	err := errs[0]
	for _, e := range errs[1:] {
		err = fmt.Errorf("%w: %w", err, e)
	}
	return err
}

// nameOf returns the name of a node, or its ID if the name is unknown.
func (c *Cluster) nameOf(id string) string {
	if s := c.store.Load(); s != nil {
		if m, ok := s.MemberRecord(id); ok {
			return m.Name
		}
		for _, row := range s.View().Homes() { // a home outlasts the removal of its owner
			if row.Owner == id && row.OwnerName != "" {
				return row.OwnerName
			}
		}
	}
	return id
}

// Client returns a client for the node API of another node. Calls have no timeout other than their context. They fail
// at once if no address of the node is known.
func (c *Cluster) Client(id string) (*api.APIClient, error) {
	return api.NewClient("http://"+id+APIPath, api.WithHTTPClient(&http.Client{Transport: c.http}))
}

// call sends a request to a node and decodes the response into out, which may be nil. It returns ErrUnavailable if the
// node is unreachable.
func (c *Cluster) call(id string, out any, f func(*api.APIClient) (*http.Response, error)) error {
	client, err := c.Client(id)
	if err != nil {
		return err
	}
	resp, err := f(client)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	defer resp.Body.Close()
	if raw, ok := out.(*[]byte); ok && resp.StatusCode == http.StatusOK && 0 <= resp.ContentLength && resp.ContentLength <= store.MaxPageFile {
		*raw = make([]byte, resp.ContentLength)
		if _, err := io.ReadFull(resp.Body, *raw); err != nil {
			return fmt.Errorf("%w: %w", ErrUnavailable, err)
		}
		return nil
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxPeerResponse))
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	if resp.StatusCode/100 == 2 {
		if out == nil {
			return nil
		}
		if err := json.Unmarshal(body, out); err != nil {
			return fmt.Errorf("decode the response of node %s: %w", c.nameOf(id), err)
		}
		return nil
	}
	var failure api.Failure
	if json.Unmarshal(body, &failure) != nil || failure.Message == "" {
		failure.Message = resp.Status
	}
	switch resp.StatusCode {
	case http.StatusServiceUnavailable:
		return fmt.Errorf("%w: %s", ErrUnavailable, failure.Message)
	case http.StatusNotFound:
		return fmt.Errorf("%w: %s", raftstore.ErrNotFound, failure.Message)
	}
	return fmt.Errorf("%w: %s", ErrRefused, failure.Message)
}

// storeErr converts the error of a call to the leader into the corresponding raftstore error.
func storeErr(err error) error {
	switch {
	case errors.Is(err, ErrUnavailable):
		return fmt.Errorf("%w: %w", raftstore.ErrNoLeader, err)
	case errors.Is(err, ErrRefused):
		return fmt.Errorf("%w: %w", raftstore.ErrInvalid, err)
	}
	return err
}

func (c *Cluster) apply(ctx context.Context, leader string, command []byte) (raftstore.Applied, error) {
	var a api.PeerApplied
	err := c.call(leader, &a, func(cl *api.APIClient) (*http.Response, error) {
		return cl.PeerCommandWithBody(ctx, "application/octet-stream", bytes.NewReader(command))
	})
	return raftstore.Applied{Index: uint64(a.Index), Outcome: uint8(a.Outcome)}, storeErr(err)
}

func (c *Cluster) readIndex(ctx context.Context, leader string) (uint64, error) {
	var i api.PeerIndex
	err := c.call(leader, &i, func(cl *api.APIClient) (*http.Response, error) { return cl.PeerReadIndex(ctx) })
	return uint64(i.Index), storeErr(err)
}

func (c *Cluster) fetchState(ctx context.Context, id string) (api.PeerState, error) {
	var s api.PeerState
	err := c.call(id, &s, func(cl *api.APIClient) (*http.Response, error) { return cl.PeerState(ctx) })
	return s, err
}

// probe returns the state of whichever node listens at an address.
func (c *Cluster) probe(ctx context.Context, address string) (api.PeerState, error) {
	conn, peer, err := c.mux.dial(ctx, address, API)
	if err != nil {
		return api.PeerState{}, err
	}
	conn.Close() // only the handshake was needed; fetchState uses a pooled connection
	if peer.ID == c.self && peer.Boot != c.boot {
		return api.PeerState{}, errors.New(describeSharedID(fmt.Sprintf("%s (%s)", peer.Node, peer.Address)))
	}
	if peer.ID == c.self {
		return api.PeerState{Id: c.self, Name: c.o.Node}, nil
	}
	peer.Address = address // the advertised address may not be reachable from here
	c.rememberAddress(peer)
	return c.fetchState(ctx, peer.ID)
}
