package node

import (
	"context"
	"errors"
	"net"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/peer"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// storeOptions are those of the metadata, and of the cluster port, which is opened
// once the data directory is this node's.
func (n *Node) storeOptions() raftstore.Options {
	cfg := n.Config()
	o := raftstore.Options{Dir: n.data.path, Logger: n.log, Heartbeat: cfg.Duration("cluster.heartbeat")}
	if cfg.String("cluster.listen") == "off" {
		return o
	}
	o.Wait = cluster.Waits(cfg.String("cluster.discovery"), n.data.path)
	o.Network = func(self string) (raftstore.Network, error) {
		if err := n.openCluster(cfg); err != nil {
			return nil, err
		}
		return n.cluster.Network(self)
	}
	return o
}

// clusterAddress is where the cluster port listens.
func clusterAddress(cfg *config.Config, host string) string {
	switch at := cfg.String("cluster.listen"); {
	case at == "":
		return net.JoinHostPort(strings.Trim(host, "[]"), cluster.DefaultPort)
	case !strings.Contains(at, ":"):
		return ":" + at
	default:
		return at
	}
}

func (n *Node) openCluster(cfg *config.Config) error {
	listen := clusterAddress(cfg, n.host())
	configured := cfg.Secret("node.cookie").Reveal()
	cookie, err := cluster.Cookie(configured, n.data.path, listen)
	switch {
	case errors.Is(err, cluster.ErrNoCookie):
		return &StartError{Code: ExitConfig,
			What: "cluster port " + listen + " can be reached by others and node.cookie is not set: set it to a secret of the cluster's nodes, or set cluster.listen = off"}
	case err != nil:
		return &StartError{What: "cluster cookie", Err: reason(err), Code: ExitData}
	}
	if configured != "" && len(configured) < goodCookie {
		n.log.Warn("node.cookie is short: it can be guessed by who listens to the cluster's traffic", "bytes", len(configured), "better", goodCookie)
	}
	if n.clusterTLS, err = loadClusterCertificate(cfg); err != nil {
		return err
	}
	n.cluster, err = cluster.Listen(cluster.Options{
		Cluster: cfg.String("cluster.name"), Node: n.name, Version: n.release, Listen: listen, Dir: n.data.path, Cookie: cookie, TLS: n.clusterTLS.config(),
		Discovery: cfg.String("cluster.discovery"), Seeds: cfg.List("cluster.static.seeds"),
		DNSName: cfg.String("cluster.dns.name"), DNSType: cfg.String("cluster.dns.type"), Expect: cfg.Int("cluster.dns.expect"),
		Autoclean: cfg.Duration("cluster.autoclean"), Beat: cfg.Duration("cluster.heartbeat"), Logger: n.log,
	})
	if err != nil {
		return listenError("cluster", listen, err)
	}
	n.cluster.Handle(cluster.Link, n.acceptLink)
	return nil
}

// goodCookie is a length in bytes that nobody guesses.
const goodCookie = 16

// joinCluster serves the other nodes and waits until this one is up to date, or
// for as long as is configured: a node without a leader serves its clients.
func (n *Node) joinCluster(ctx context.Context) error {
	if n.cluster == nil {
		return nil
	}
	n.cluster.ServeAPI(n.control)
	n.cluster.Start(n.meta)
	most := n.Config().Duration("cluster.start_wait")
	n.supervisor.extend(most + extendBy)
	err := n.meta.AwaitLeader(ctx, most)
	if err != nil && ctx.Err() == nil {
		n.log.Warn("the cluster has no leader yet: metadata are as this node knows them and cannot be written")
		return nil
	}
	return ctx.Err()
}

// startUsers makes the first users, now or when there is a leader.
func (n *Node) startUsers(ctx, background context.Context) error {
	if n.cluster == nil || n.meta.HasLeader() {
		if err := n.firstUsers(ctx); err == nil || !errors.Is(err, raftstore.ErrNoLeader) {
			return err
		}
	}
	n.background.Go(func() {
		for {
			if n.meta.Sync(background) {
				err := n.firstUsers(background)
				if err == nil {
					return
				}
				if background.Err() == nil && !errors.Is(err, raftstore.ErrNoLeader) {
					n.log.Error("first users", "err", err)
				}
			}
			select {
			case <-background.Done():
				return
			case <-time.After(500 * time.Millisecond):
			}
		}
	})
	return nil
}

// peers are the other nodes for both APIs.
func (n *Node) peers() []admin.Node {
	if n.cluster == nil {
		return nil
	}
	var out []admin.Node
	for _, p := range n.cluster.Peers() {
		client, err := n.cluster.Client(p.ID)
		if err != nil {
			n.log.Error("node cannot be asked", "node", p.Name, "err", err)
		}
		out = append(out, peer.New(peer.Options{Name: p.Name, ID: p.ID, Client: client, Down: p.Down || err != nil}))
	}
	return out
}

// asked is what other nodes ask: this node, once everything listens.
func (n *Node) asked() (admin.Node, error) {
	select {
	case <-n.serving:
		return n.local, nil
	default:
		return nil, &admin.Error{Kind: admin.NodeDown, Message: "the node is starting"}
	}
}
