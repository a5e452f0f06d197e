package node

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/settings"
	"github.com/lacewing-mqtt/lacewing/impl/peer"
	"github.com/lacewing-mqtt/lacewing/internal/featurelevel"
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

// openClusterPort is the advice for a node whose cluster port is confined.
const openClusterPort = "set node.cookie to the same secret on all nodes, and restart the node"

var errConfined = fmt.Errorf("%w: the cluster port listens only on loopback, because node.cookie is not set; %s", cluster.ErrRefused, openClusterPort)

// clusterAddress returns the listen address of the cluster port. A node that has nothing to do with a cluster needs no cookie,
// whatever its name is. Its port is then confined to loopback.
func clusterAddress(cfg *config.Config, hostname string) (address string, isConfined bool) {
	switch at := cfg.String("cluster.listen"); {
	case strings.Contains(at, ":"):
		return at, false
	case at != "":
		return ":" + at, false
	}
	address = net.JoinHostPort(strings.Trim(hostname, "[]"), cluster.DefaultPort)
	if cfg.Secret("node.cookie").Reveal() == "" && isStandalone(cfg) && !cluster.IsLoopback(address) {
		return net.JoinHostPort("127.0.0.1", cluster.DefaultPort), true
	}
	return address, false
}

// isStandalone reports whether the node neither looks for other nodes, nor has been in a cluster with any.
func isStandalone(cfg *config.Config) bool {
	dir := cfg.String("node.data_dir")
	return !cluster.WaitsForPeers(cfg.String("cluster.discovery"), dir) && cluster.MemberMark(dir) == ""
}

// lacksCookie returns the error of a node that needs node.cookie.
func lacksCookie(reason string) error {
	return &StartError{Code: ExitConfig, What: reason + " and node.cookie is not set: set it to the same secret on all nodes, or set cluster.listen = off"}
}

// Deployments that come from EMQX often have one or two nodes, which needs no quorum there. These warnings appear at any log level.

// countFounders returns the number of nodes that discovery needs to form a cluster, and the key that says so.
func countFounders(cfg *config.Config) (count int, key string) {
	switch cfg.String("cluster.discovery") {
	case "static":
		return len(slices.Compact(slices.Sorted(slices.Values(cfg.List("cluster.static.seeds"))))), "cluster.static.seeds"
	case "dns":
		return cfg.Int("cluster.dns.expect"), "cluster.dns.expect"
	}
	return 0, ""
}

func (n *Node) warnOfTwoNodes() {
	cfg, size := n.Config(), len(n.meta.Members())
	isOwnSeed := func(seed string) bool { return seed == n.name || strings.HasPrefix(seed, n.name+":") }
	isFounder := cfg.String("cluster.discovery") == "dns" || slices.ContainsFunc(cfg.List("cluster.static.seeds"), isOwnSeed)
	if founders, _ := countFounders(cfg); size == 0 && isFounder {
		size = founders
	}
	if size == 2 {
		n.logging.Always.Warn("the cluster has two nodes: while either is down, the other rejects clients with persistent sessions",
			"node", n.name, "fix", "add a third node, which can be a small one with cluster.role = tiebreaker, or run a single node")
	}
}

// warnOfUnformedCluster is called when the start has waited for a leader in vain.
func (n *Node) warnOfUnformedCluster() {
	if founders, key := countFounders(n.Config()); key != "" && n.meta.IsEmpty() {
		n.logging.Always.Warn("rejecting all clients until the node has formed or joined a cluster", "node", n.name, "needed_nodes", founders,
			"fix", "start that many nodes with the same cookie, or correct "+key)
	}
}

// applyLevel keeps the engine from storing what an older member could not read.
func (n *Node) applyLevel() {
	n.engine.StoreGroupGrants(n.meta.HasLevel(featurelevel.GroupGrants))
	n.engine.StoreOrigins(n.meta.HasLevel(featurelevel.Origins))
}
