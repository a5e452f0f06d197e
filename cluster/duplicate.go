package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// This file keeps a second process with the ID of a running member out of the cluster. See "Copies of a node" in DESIGN.md.

// duplicateFile in the data directory says that another process was running with this node's ID, and has its address.
const duplicateFile = "duplicate"

// identify is a purpose that no node serves. The rejection carries the listener's hello, which is all that the dialer wants.
const identify Purpose = "identify"

// DuplicateError means that this node's data directory is a copy of that of another running node.
type DuplicateError struct {
	Own, Other string // the addresses of the two cluster ports
	marker     string // the path of duplicateFile
}

// Error implements the error interface.
func (e *DuplicateError) Error() string {
	return fmt.Sprintf("this node (%s) has the same node ID as the cluster member at %s, which was running first, so one data directory is a copy of the other. "+
		"To add this node to the cluster, start it with an empty data directory and its own node.name. "+
		"If the other node is gone for good and this directory has the newer data, delete %s", e.Own, e.Other, e.marker)
}

// isSameProcess reports whether two hellos with one ID come from one process. A hello that is made from a member's row has no boot ID.
func isSameProcess(a, b Hello) bool {
	if a.Boot == "" || b.Boot == "" {
		return a.Address == b.Address
	}
	return a.Boot == b.Boot
}

// askIdentity returns the hello of the node at an address, without using that node.
func (c *Cluster) askIdentity(address string) (Hello, error) {
	ctx, cancel := context.WithTimeout(c.ctx, min(c.o.Heartbeat, dialTimeout/3))
	defer cancel()
	conn, peer, err := c.mux.dial(ctx, address, identify)
	if err == nil {
		conn.Close() // only the handshake was needed
	}
	if peer.ID != "" {
		return peer, nil
	}
	return Hello{}, err
}

// vetPeer decides whether this node deals with an authenticated process. It rejects one that has the ID of a member which is
// still running as another process, and then returns the address of that member too.
func (c *Cluster) vetPeer(peer Hello) (v Verdict, holder string) {
	s := c.store.Load()
	switch {
	case c.unique.Err() != nil:
		return noService, ""
	case s == nil || peer.ID == c.self:
		return accepted, ""
	}
	record, isMember := s.MemberRecord(peer.ID)
	c.mu.Lock()
	first, known := c.processes[peer.ID]
	p := c.peers[peer.ID]
	down, responding := p != nil && c.isDown(p, time.Now()), p != nil && p.state.Id != "" && p.lastError == ""
	c.mu.Unlock()
	if !known {
		first = Hello{Address: record.Address}
	}
	if isMember && !down && !isSameProcess(first, peer) {
		running, err := c.askIdentity(first.Address)
		switch {
		case running.ID == peer.ID && !isSameProcess(running, peer):
			return duplicateID, first.Address
		case err != nil && responding && describeError(err) == "timeout":
			return noService, "" // until its heartbeats fail too
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.processes) >= maxAddressHints {
		clear(c.processes)
	}
	c.processes[peer.ID] = peer
	return accepted, ""
}

// checkOwnAddress looks for a process with this node's ID at the address that the cluster knows for it.
func (c *Cluster) checkOwnAddress() {
	record, found := c.store.Load().MemberRecord(c.self)
	if !found || record.Address == c.address || len(c.otherMembers()) == 0 {
		return
	}
	if other, _ := c.askIdentity(record.Address); other.ID == c.self && other.Boot != c.boot { // no answer means that the node has moved
		c.noteDuplicate(record.Address)
	}
}

// noteDuplicate ends this node's part in its cluster, because the process at the address other has its ID. The marker keeps
// this outdated copy from taking over when that process restarts.
func (c *Cluster) noteDuplicate(other string) {
	if s := c.store.Load(); s == nil || !s.IsMember() || len(c.otherMembers()) == 0 || c.unique.Err() != nil {
		return // a node that only wants to join gets the error of its request
	}
	if err := c.writeMarker(duplicateFile, other); err != nil {
		c.log.Error("cannot record that the data directory is a copy", "err", err)
	}
	c.endUnique(c.duplicateError(other))
}

func (c *Cluster) duplicateError(other string) error {
	return &DuplicateError{Own: c.address, Other: other, marker: filepath.Join(c.o.Dir, duplicateFile)}
}

// checkDuplicateMarker returns a [DuplicateError] if an earlier start has found one.
func (c *Cluster) checkDuplicateMarker() error {
	other, err := os.ReadFile(filepath.Join(c.o.Dir, duplicateFile))
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil
	case err != nil:
		return err
	}
	return c.duplicateError(strings.TrimSpace(string(other)))
}

// Unique returns a context that ends, with a [DuplicateError] as its cause, when another process turns out to be running
// with this node's ID. The node must then stop.
func (c *Cluster) Unique() context.Context { return c.unique }
