package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// A node that has left its cluster or was removed is retired. Marker files carry that across a restart. Only a join or
// [Cluster.Standalone] ends it.

var (
	errLeft    = errors.New("the node has left its cluster")
	errRemoved = errors.New("the node was removed from its cluster")
)

// adviseRetired adds what the operator can do to the cause of this node's retirement.
func (c *Cluster) adviseRetired(cause error) error {
	advice := "to add it again, run lacewing ctl cluster join NODE; to use it by itself, run lacewing ctl cluster standalone"
	if c.o.Tiebreaker {
		advice += ", remove cluster.role, and restart it"
	}
	if errors.Is(cause, errSuperseded) {
		advice += "; " + undoAdvice
	}
	return fmt.Errorf("%w; %s", cause, advice)
}

// Leave removes this node from its cluster, and retires it. It calls save before it deletes the metadata. Leave returns when no home counts
// the node as a voter. After [ErrUnfinished], the node has left, but some still do.
func (c *Cluster) Leave(request context.Context, save func()) error {
	ctx, cancel := context.WithTimeout(request, changeTimeout)
	defer cancel()
	s := c.store.Load()
	others := c.otherMembers()
	if len(others) == 0 {
		return fmt.Errorf("%w: this node is the only member of its cluster", ErrRefused)
	}
	if err := c.writeMarker(leftFile, retiredMark); err != nil {
		return err
	}
	c.left.Store(true)
	err := retryUnavailable(ctx, func() error {
		if s.Leads() {
			if err := s.HandOver(); err != nil {
				return fmt.Errorf("%w: leadership transfer failed: %w", ErrUnavailable, err)
			}
			return fmt.Errorf("%w: the new leader is not known yet", ErrUnavailable)
		}
		err := c.RemoveMember(ctx, c.self)
		if errors.Is(err, raftstore.ErrNotFound) {
			return nil
		}
		return err
	})
	if err != nil {
		c.left.Store(false)
		return errors.Join(err, c.removeMarker(leftFile))
	}
	c.membershipMu.Lock()
	defer c.membershipMu.Unlock()
	c.o.Gate.Set(gate.Outside, c.adviseRetired(errLeft))
	if err := c.abandonHome(); err != nil {
		return err
	}
	var unfinished error
	if slices.ContainsFunc(s.View().Homes(), raftstore.Home.Replicated) {
		unfinished = awaitNoVotes(request, c.o.Node, func() (votes, error) { return c.askVotes(request, others) })
	}
	save()
	return cmp.Or(s.Forget(true), c.forgetRecovery(), unfinished)
}

// restoreRetirement reads the marker files at startup. With discovery, a node that has left deletes its single-node cluster in order to
// rejoin, unless an operator has stored data on it in the meantime.
func (c *Cluster) restoreRetirement(s *raftstore.Store) {
	if by, err := os.ReadFile(filepath.Join(c.o.Dir, removedFile)); err == nil && len(c.otherMembers()) > 0 {
		c.recovery.superseded.Store(c.hasMarker(supersededFile))
		c.retireAtOnce(strings.TrimSpace(string(by)))
	}
	marker, err := os.ReadFile(filepath.Join(c.o.Dir, leftFile))
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	if len(c.otherMembers()) > 0 || !s.IsMember() { // the leave or the rejoin was interrupted
		c.rejoining.Store(true)
		return
	}
	err = s.AwaitLeader(c.ctx, changeTimeout)
	switch {
	case err != nil:
	case c.o.Discovery == Manual && s.HasOwn() && strings.TrimSpace(string(marker)) != retiredMark:
		return // an earlier release has made it a standalone broker, and an operator has set that up
	case c.o.Discovery == Manual:
	case s.HasOwn():
		c.log.Error("not rejoining the cluster: this node has stored its own users, API keys, bans or configuration since it left",
			"hint", "the node is not ready until you delete them with lacewing ctl cluster join --force NAME, or run lacewing ctl cluster standalone")
	default:
		if err = s.Forget(false); err == nil {
			c.rejoining.Store(true)
			return
		}
	}
	if err != nil {
		c.log.Error("cannot prepare to rejoin the cluster", "err", err)
	}
	c.left.Store(true)
	c.o.Gate.Set(gate.Outside, c.adviseRetired(errLeft))
}

// retireAtOnce treats a starting node as removed by the member at an address.
func (c *Cluster) retireAtOnce(by string) {
	c.mu.Lock()
	c.removedSince = time.Now().Add(-2 * removedAfter)
	c.removedBy = by
	c.mu.Unlock()
	reason := errRemoved
	if c.IsSuperseded() {
		reason = errSuperseded
	}
	c.o.Gate.Set(gate.Outside, c.adviseRetired(reason))
}

func (c *Cluster) isRemoved() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.isRemovedLocked()
}

func (c *Cluster) isRemovedLocked() bool {
	return !c.removedSince.IsZero() && time.Since(c.removedSince) > removedAfter
}

// recordRemoval retires a node that has found out that it was removed, or ends that if the cluster counts it as a member after all. The
// caller holds membershipMu.
func (c *Cluster) recordRemoval() error {
	c.mu.Lock()
	removed, by := c.isRemovedLocked(), c.removedBy
	c.mu.Unlock()
	switch {
	case c.left.Load(), removed == c.o.Gate.Has(gate.Outside):
		return nil
	case removed:
		c.o.Gate.Set(gate.Outside, c.adviseRetired(errRemoved))
		return c.writeMarker(removedFile, by)
	}
	c.o.Gate.Set(gate.Outside, nil)
	return errors.Join(c.removeMarker(removedFile), c.endSuperseded())
}

// endRetirement lets a retired node serve again. The caller holds membershipMu.
func (c *Cluster) endRetirement() error {
	err := errors.Join(c.removeMarker(removedFile), c.removeMarker(leftFile), c.endSuperseded())
	c.left.Store(false)
	c.rejoining.Store(false)
	c.mu.Lock()
	c.removedSince = time.Time{}
	c.mu.Unlock()
	c.o.Gate.Set(gate.Outside, nil)
	return err
}

// Standalone turns a retired node into a single-node cluster. It calls save before it deletes the metadata of a removed node, and secure
// before the node may serve.
func (c *Cluster) Standalone(save func(), secure func() error) error {
	c.membershipMu.Lock()
	defer c.membershipMu.Unlock()
	if !c.o.Gate.Has(gate.Outside) {
		return fmt.Errorf("%w: this node has not left a cluster; on a member, run lacewing ctl cluster leave first", ErrRefused)
	}
	if len(c.otherMembers()) > 0 {
		save()
		c.left.Store(true)
		if err := errors.Join(c.writeMarker(leftFile, retiredMark), c.abandonHome()); err != nil {
			return err
		}
		if err := c.store.Load().Forget(true); err != nil {
			return err
		}
	}
	if err := secure(); err != nil {
		return err
	}
	return errors.Join(c.forgetRecovery(), c.endRetirement())
}

// forMembers rejects the management calls of nodes that are not members. They may ask for the state, for admission and for their own
// removal. The calls between homes have checks of their own.
func (c *Cluster) forMembers(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		from, _ := PeerOf(r.Context())
		path := strings.TrimPrefix(r.URL.EscapedPath(), APIPath+"/peer/")
		group, _, _ := strings.Cut(path, "/")
		isOpen := slices.Contains([]string{"state", "members", "members/" + from.ID}, path) || slices.Contains([]string{"homes", "moves", "pages"}, group)
		if isOpen || (c.store.Load() != nil && c.isMember(from.ID)) {
			next.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusServiceUnavailable)                                                // this node may not have heard of a new member yet
		_, _ = io.WriteString(w, `{"message": "the calling node is not a member of this cluster"}`) // the caller may have disconnected
	})
}

// IsWith reports whether this node is in the same cluster as target, which has the form of a seed.
func (c *Cluster) IsWith(ctx context.Context, target string) bool {
	remote, err := c.probe(ctx, addressOf(target))
	return err == nil && remote.Id != c.self && remote.You
}

// noteExpected handles the notice that this node has the name and the address of a member of the sender's cluster.
func (c *Cluster) noteExpected(by Hello) {
	s := c.store.Load()
	if s == nil || c.o.OnExpected == nil || c.unreviewed.Load() || c.left.Load() || c.ranAlone.Load() != nil {
		return
	}
	if s.IsAlone() && s.View().Liveness().Epoch == 0 {
		c.o.OnExpected(by.Address)
	}
}
