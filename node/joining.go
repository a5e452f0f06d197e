package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/lacewing-mqtt/lacewing/impl/admin/settings"
	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
)

// setJoining creates or removes datadir.NewcomerFile.
func (n *Node) setJoining(joining bool) error {
	if !joining { // a power loss must not leave a member without the cluster's users, bans and plugins
		if err := n.meta.PersistView(); err != nil {
			return err
		}
	}
	var err error
	if name := n.data.File(datadir.NewcomerFile); joining {
		err = atomicfile.WriteFile(name, nil, 0o600)
	} else if err = os.Remove(name); errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if err != nil {
		return fmt.Errorf("write to the data directory: %w", err)
	}
	return nil
}

func (n *Node) isJoining() bool {
	_, err := os.Stat(n.data.File(datadir.NewcomerFile))
	return !errors.Is(err, fs.ErrNotExist)
}

// IsJoining implements settings.Host.
func (n controlled) IsJoining() bool { return n.isJoining() }

// JoinNotes implements settings.Host.
func (n controlled) JoinNotes() []byte {
	notes, err := os.ReadFile(n.data.File(datadir.NewcomerFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return []byte(settings.EmptyJoinNotes) // the node must not conclude that it has always been alone
	}
	return notes
}

// SaveJoinNotes implements settings.Host.
func (n controlled) SaveJoinNotes(notes []byte) error {
	return atomicfile.WriteFile(n.data.File(datadir.NewcomerFile), notes, 0o600)
}

// inheritInterval is the time between two attempts of a new node to inherit from its cluster.
const inheritInterval = 500 * time.Millisecond

// inherit gives a new member the plugins and settings of its cluster, and calls apply to put them into effect. If that is not possible yet,
// the node rejects clients and keeps trying in the background, and its state says why.
func (n *Node) inherit(ctx context.Context, apply func(context.Context)) {
	if n.cluster == nil || !n.isJoining() || n.gate.Has(gate.Outside) {
		return
	}
	if n.tryInherit(ctx, apply) == nil {
		return
	}
	n.background.Go(func() {
		for n.isJoining() && periodic.Sleep(n.backgroundCtx, inheritInterval) {
			if isClosed(n.serving) && !n.gate.Has(gate.Outside) && !n.gate.Has(gate.Joining) {
				_ = n.tryInherit(n.backgroundCtx, n.applyInherited) // the node's state has the error
			}
		}
	})
}

func (n *Node) applyInherited(ctx context.Context) {
	_, _ = n.applyMetadata(ctx, true) // the node's state has the errors
}

// awaitInherited repeats the attempt to inherit for as long as no member responds, and at most for cluster.start_wait. Nodes that start
// together do not block each other, because each responds before it calls this.
func (n *Node) awaitInherited(ctx context.Context) error {
	if !n.gate.Has(gate.Inheriting) || n.gate.Has(gate.Outside) {
		return nil
	}
	timeout := n.Config().Duration("cluster.start_wait")
	for began := time.Now(); ; {
		err := n.tryInherit(ctx, n.applyInherited)
		if !errors.Is(err, settings.ErrNoMember) || time.Since(began) >= timeout || !periodic.Sleep(ctx, safeStartInterval) {
			return err
		}
	}
}

// tryInherit makes one attempt, and reports the result to the gate.
func (n *Node) tryInherit(ctx context.Context, apply func(context.Context)) (err error) {
	n.inheriting.Lock()
	defer n.inheriting.Unlock()
	defer func() { n.gate.Set(gate.Inheriting, err) }()
	if !n.isJoining() { // another attempt has succeeded
		return nil
	}
	host := controlled{n}
	hasNotes := len(host.JoinNotes()) > 0
	if !hasNotes && len(n.meta.Members()) > 1 && !n.meta.IsFounder() {
		if err := host.SaveJoinNotes([]byte(settings.EmptyJoinNotes)); err != nil {
			return err
		}
	}
	if !n.meta.IsMember() || !n.meta.Sync(ctx) {
		return cmp.Or(n.cluster.CheckMembership(), errors.New("the node has not received the metadata of its cluster yet"))
	}
	if hasNotes || len(n.meta.Members()) > 1 {
		if err := n.mgmt.services.Settings.Inherit(ctx, n.meta.IsFounder()); err != nil {
			return err
		}
	}
	if err := n.access.RequireRules(ctx, n.mgmt.services.Access.AccessRules); err != nil {
		return err
	}
	n.access.Revise() // the members may use an ACL file
	apply(ctx)
	return errors.Join(n.deleteParting(), n.setJoining(false))
}
