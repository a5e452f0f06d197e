package node

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// banned is the engine's question whether a client may not connect.
func (n *Node) banned(clientID, username string, ip netip.Addr) bool {
	_, banned := n.meta.View().Banned(clientID, username, ip, time.Now())
	return banned
}

// bannedFolded is the engine's question whether another spelling of a client's name is banned.
func (n *Node) bannedFolded(clientID, username string) bool {
	_, banned := n.meta.View().BannedFolded(clientID, username, time.Now())
	return banned
}

// firstUsers makes the default admin user and the configured application where they
// do not exist yet.
func (n *Node) firstUsers(ctx context.Context) error {
	if err := n.recordOrigin(ctx); err != nil {
		return err
	}
	cfg := n.Config()
	if login := cfg.String("dashboard.default_user.login"); login != "" {
		if _, there := n.meta.View().User(login); !there {
			err := n.meta.CreateUser(ctx, login, cfg.Secret("dashboard.default_user.password").Reveal(), "administrator")
			if err != nil && !errors.Is(err, raftstore.ErrExists) {
				return fmt.Errorf("make the first admin user: %w", err)
			}
		}
	}
	id := cfg.String("management.bootstrap_app.id")
	if id == "" {
		return nil
	}
	if _, there := n.meta.View().Application(id); there {
		return nil
	}
	app := raftstore.Application{ID: id, Name: id, Desc: "made at start (management.bootstrap_app)", Status: true}
	if _, err := n.meta.CreateApplication(ctx, app, cfg.Secret("management.bootstrap_app.secret").Reveal()); err != nil && !errors.Is(err, raftstore.ErrExists) {
		return fmt.Errorf("make application %s: %w", id, err)
	}
	return nil
}

// sweepEvery is how often ended bans are deleted. They end at their time, swept or
// not.
const sweepEvery = time.Minute

// followMetadata sweeps ended bans while this node leads, puts into effect what changes in
// the store, whoever wrote it, and tries plugins again that did not start.
func (n *Node) followMetadata(ctx context.Context) {
	tick := time.NewTicker(sweepEvery)
	defer tick.Stop()
	for {
		seen, _, _ := n.effect.get()
		select {
		case <-ctx.Done():
			return
		case <-seen.config:
			n.follow(ctx, seen)
		case <-seen.plugins:
			n.follow(ctx, seen)
		case <-seen.states:
			n.follow(ctx, seen)
		case now := <-tick.C:
			if err := errors.Join(n.protect(ctx), n.plugins.Sync(ctx)); err != nil { // the set has told of a plugin that does not start
				n.log.Debug("plugins tried again", "err", err)
			}
			if n.meta.Leads() {
				if err := n.meta.SweepBans(ctx, now); err != nil && ctx.Err() == nil {
					n.log.Warn("ended bans not deleted", "err", err)
				}
			}
		}
	}
}
