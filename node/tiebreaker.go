package node

import (
	"errors"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
)

var (
	errTiebreaker = errors.New("the node is a tiebreaker, which serves no clients (cluster.role)")
	errNoServer   = errors.New("the node is a tiebreaker, but its cluster has no server; run lacewing ctl cluster join NODE, or remove cluster.role and restart it")
)

// checkRole returns an error if a node cannot have the role that is configured.
func checkRole(cfg *config.Config) error {
	if cfg.IsTiebreaker() && cfg.String("cluster.listen") == "off" {
		return errors.New("cluster.role = tiebreaker needs the cluster port, but cluster.listen is off; remove one of the two settings")
	}
	return nil
}

// takeRole fixes the node's role until it stops.
func (n *Node) takeRole() error {
	if err := checkRole(n.Config()); err != nil {
		return &StartError{What: "invalid configuration", Err: err, Code: ExitConfig}
	}
	n.gate.Set(gate.Tiebreaker, reasonIf(n.Config().IsTiebreaker(), errTiebreaker))
	return nil
}

// IsTiebreaker reports whether the node was started with cluster.role = tiebreaker.
func (n *Node) IsTiebreaker() bool { return n.gate.Has(gate.Tiebreaker) }

// maxUnwritten returns how much a tiebreaker buffers for each copy whose disk is slow. It is 0, for the default, on a server.
func (n *Node) maxUnwritten() int64 {
	const share = 32 // of the memory limit; a failover can leave five copies on the node
	if !n.IsTiebreaker() {
		return 0
	}
	return int64(n.startMemory / share)
}
