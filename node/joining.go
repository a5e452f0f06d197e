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
)

// joiningFile exists in the data directory from the moment a node is about to join a cluster until it has inherited
// the cluster's plugins and settings.
const joiningFile = "newcomer"

// setJoining creates or removes joiningFile.
func (n *Node) setJoining(joining bool) error {
	if !joining { // a power loss must not leave a member without the cluster's users, bans and plugins
		if err := n.meta.PersistView(); err != nil {
			return err
		}
	}
	var err error
	if name := n.data.file(joiningFile); joining {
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
	_, err := os.Stat(n.data.file(joiningFile))
	return err == nil
}

// IsJoining implements settings.Host.
func (n controlled) IsJoining() bool { return n.isJoining() }

// inheritInterval is the time between two attempts of a new node to inherit from its cluster.
const inheritInterval = 500 * time.Millisecond

// inherit gives a new member the plugins and settings of its cluster, and calls apply to put them into effect. If that is not possible yet,
// the node rejects clients and keeps trying in the background, and the error says why.
func (n *Node) inherit(ctx context.Context, apply func(context.Context)) error {
	if n.cluster == nil || !n.isJoining() || n.gate.Has(gate.Outside) {
		return nil
	}
	err := n.tryInherit(ctx, apply)
	n.background.Go(func() {
		for n.isJoining() && periodic.Sleep(n.backgroundCtx, inheritInterval) {
			if isClosed(n.serving) && !n.gate.Has(gate.Outside) && !n.gate.Has(gate.Joining) {
				_ = n.tryInherit(n.backgroundCtx, n.applyInherited) // the node's state has the error
			}
		}
	})
	return err
}

func (n *Node) applyInherited(ctx context.Context) {
	_, _ = n.applyMetadata(ctx, true) // the node's state has the errors
}

func (n *Node) tryInherit(ctx context.Context, apply func(context.Context)) (err error) {
	defer func() { n.gate.Set(gate.Inheriting, err) }()
	if !n.isJoining() { // another attempt has succeeded
		return nil
	}
	if !n.meta.IsMember() || !n.meta.Sync(ctx) {
		if isClosed(n.serving) && !n.gate.Has(gate.Inheriting) && !n.gate.Has(gate.Joining) { // a founder has had the metadata before
			return nil
		}
		return cmp.Or(n.cluster.CheckMembership(), errors.New("the node has not received the metadata of its cluster yet"))
	}
	isFounder := n.meta.IsFounder()
	if len(n.cluster.Peers()) > 0 {
		err = n.mgmt.services.Settings.Inherit(ctx, isFounder)
	}
	switch {
	case isFounder && errors.Is(err, settings.ErrNoMember): // the founders start together, so none can wait for another
		return nil
	case err != nil:
		return err
	case !isFounder || n.gate.Has(gate.Inheriting):
		apply(ctx)
	}
	return errors.Join(n.deleteParting(), n.setJoining(false))
}
