package node

import (
	"context"
	"crypto/tls"
	"errors"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/settings"
	"github.com/lacewing-mqtt/lacewing/impl/peer"
	"github.com/lacewing-mqtt/lacewing/internal/risk"
	"github.com/lacewing-mqtt/lacewing/node/internal/certs"
	"github.com/lacewing-mqtt/lacewing/node/internal/host"
	"github.com/lacewing-mqtt/lacewing/node/internal/startup"
	"github.com/lacewing-mqtt/lacewing/plugins/bridge"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// metadataOptions returns the options of the metadata store. The store opens the cluster port through them, after
// it has locked the data directory.
func (n *Node) metadataOptions() raftstore.Options {
	cfg := n.Config()
	o := raftstore.Options{Dir: n.data.Path, Used: n.data.HasOpenedMetadata(), Logger: n.log, Heartbeat: cfg.Duration("cluster.heartbeat")}
	if cfg.String("cluster.listen") == "off" {
		return o
	}
	o.Wait = cluster.WaitsForPeers(cfg.String("cluster.discovery"), n.data.Path)
	o.Network = func(self string) (raftstore.Network, error) {
		if err := n.openCluster(cfg); err != nil {
			return nil, err
		}
		network, err := n.cluster.Network(self)
		if err != nil {
			return nil, n.data.Unusable(err)
		}
		return network, nil
	}
	return o
}

func (n *Node) openCluster(cfg *config.Config) error {
	listen, isConfined := clusterAddress(cfg, hostOf(n.name))
	if n.isConfined = isConfined; isConfined {
		n.logging.Always.Info("cluster port listens only on loopback, because node.cookie is not set", "address", listen, "to_form_a_cluster", openClusterPort)
	}
	configured := cfg.Secret("node.cookie").Reveal()
	cookie, err := cluster.Cookie(configured, n.data.Path, listen)
	switch {
	case errors.Is(err, cluster.ErrNoCookie):
		return lacksCookie("cluster port " + listen + " is reachable from other machines")
	case err != nil:
		return n.data.Unusable(err)
	}
	risk.LogAll(n.log, findCookieRisks(cfg))
	if n.clusterTLS, err = certs.LoadCluster(cfg); err != nil {
		return err
	}
	var tlsConfig func() *tls.Config
	if n.clusterTLS != nil {
		tlsConfig = n.clusterTLS.Config
		if err := n.clusterTLS.Verify(); err != nil {
			n.log.Error("the certificate of the cluster port is invalid", "err", err)
		}
	}
	alternate := cfg.Secret("node.alternate_cookie").Reveal()
	n.cluster, err = cluster.Listen(cluster.Options{
		Cluster: cfg.String("cluster.name"), Node: n.name, Version: n.release, Rack: cfg.String("cluster.replication.rack"), Tiebreaker: n.IsTiebreaker(),
		Listen: listen, Dir: n.data.Path, Cookie: cookie, AlternateCookie: []byte(alternate), CookieAdvice: adviseOnCookie(cfg), TLS: tlsConfig,
		Sockets: n.sockets, FS: n.fs, ClockOffset: n.clockOffset,
		Discovery: cfg.String("cluster.discovery"), Seeds: cfg.List("cluster.static.seeds"),
		DNSName: cfg.String("cluster.dns.name"), DNSType: cfg.String("cluster.dns.type"), Expect: cfg.Int("cluster.dns.expect"),
		Replication: n.replicationSettings, RunsBridge: func() bool { return bridge.HoldsLease(n.meta) },
		Gate: &n.gate, RequiresLogin: n.requiresLogin, OnExpected: n.replaceMember, Service: n.describeService,
		Autoclean: cfg.Duration("cluster.autoclean"), Heartbeat: cfg.Duration("cluster.heartbeat"), Logger: n.log,
		Always: n.logging.Always.With("node", n.name), ServesWithoutQuorum: cfg.String("cluster.minority.connect") == "allow",
	})
	if err != nil {
		name := "cluster"
		if cfg.String("cluster.listen") == "" {
			name += " (at the host of node.name, unless cluster.listen is set)"
		}
		return startup.ListenError(name, listen, err)
	}
	n.cluster.Handle(cluster.Link, n.cluster.AcceptLink)
	return nil
}

// joinCluster starts serving the other nodes and waits until the metadata here is up to date. After
// cluster.start_wait it returns anyway, because a node can serve clients without a leader.
func (n *Node) joinCluster(ctx context.Context) error {
	if n.cluster == nil {
		return nil
	}
	if n.isConfined && !n.meta.IsAlone() { // the file that marks a member is missing
		return lacksCookie("the node is a member of a cluster")
	}
	n.cluster.ServeAPI(impl.PeerHandler(n.mgmt.nodeAPI))
	n.cluster.Start(n.meta)
	if n.cluster.IsSuperseded() { // it will get no leader
		return nil
	}
	n.warnOfTwoNodes()
	timeout := n.Config().Duration("cluster.start_wait")
	n.supervisor.Extend(timeout + host.ExtendBy)
	err := n.meta.AwaitLeader(ctx, timeout)
	if err != nil && ctx.Err() == nil {
		n.warnOfUnformedCluster()
		n.log.Warn("starting with local metadata, which is read-only and may be stale", "err", err)
		return nil
	}
	if err := n.cluster.CheckRole(ctx); err != nil {
		return &StartError{What: "invalid configuration", Err: err, Code: ExitConfig}
	}
	return ctx.Err()
}

// ensureDefaultUsers calls createDefaultUsers now, or in the background as soon as the cluster has a leader.
func (n *Node) ensureDefaultUsers(ctx context.Context) error {
	n.goBackground(n.shareConfiguredCredentials)
	if n.cluster == nil || n.meta.HasLeader() {
		if err := n.createDefaultUsers(ctx); err == nil || !errors.Is(err, raftstore.ErrNoLeader) {
			return err
		}
	}
	n.goBackground(func(background context.Context) {
		for {
			if n.meta.Sync(background) {
				err := n.createDefaultUsers(background)
				if err == nil {
					return
				}
				if background.Err() == nil && !errors.Is(err, raftstore.ErrNoLeader) {
					n.log.Error("cannot create the default users", "err", err)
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

// peers returns the other nodes of the cluster, for management operations.
func (n *Node) peers() []admin.Node {
	if n.cluster == nil {
		return nil
	}
	var out []admin.Node
	for _, p := range n.cluster.Peers() {
		client, err := n.cluster.Client(p.ID)
		if err != nil {
			n.log.Error("cannot create an API client for a cluster member", "peer_node", p.Name, "err", err)
		}
		out = append(out, peer.New(peer.Options{Name: p.Name, ID: p.ID, Client: client, Down: p.Down || err != nil}))
	}
	return out
}

// localForPeers returns this node's management operations for calls from other nodes, while it is serving.
func (n *Node) localForPeers() (admin.Node, error) {
	if err := n.checkServing(); err != nil {
		return nil, admin.Fail(admin.NodeDown, err.Error())
	}
	return n.mgmt.local, nil
}

// localForQuery is localForPeers for one query. The founders of a cluster compare their plugins before any of them serves.
func (n *Node) localForQuery(query string) (admin.Node, error) {
	if query == settings.MemberQuery && isClosed(n.configured) && !n.isStopping() {
		return n.mgmt.local, nil
	}
	return n.localForPeers()
}

// handOverSessions begins a graceful shutdown by moving the sessions of connected clients to other nodes. It uses at
// most half of the remaining time.
func (n *Node) handOverSessions(ctx context.Context) {
	if n.drain == nil {
		return
	}
	n.drain.Stop()
	if timeout := n.Config().Duration("cluster.handover_timeout"); timeout > 0 && isClosed(n.serving) && !n.restarting.Load() {
		ctx, cancel := context.WithTimeout(ctx, min(timeout, timeLeft(ctx)/2))
		defer cancel()
		n.drain.HandOver(ctx)
	}
}
