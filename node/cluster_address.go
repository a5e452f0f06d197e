package node

import (
	"fmt"
	"net"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/config"
)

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
