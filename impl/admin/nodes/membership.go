package nodes

import (
	"context"
	"errors"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// askDrain is the query that starts or stops a drain, or makes a node leave.
const askDrain admin.Query[string, bool] = "node.drain"

// Members manages a node's cluster membership. Its errors are shown to operators.
type Members interface {
	Drain(ctx context.Context, force bool) error
	StopDrain()
	Leave(ctx context.Context, now bool) error
	ForceLeave(ctx context.Context, name string) error
}

// The arguments of askDrain.
const (
	drainBegin = "begin"
	drainForce = "force"
	drainEnd   = "end"
	drainLeave = "leave"
)

// drain handles askDrain: it starts or stops draining this node, or makes it leave the cluster.
func (s *Service) drain(ctx context.Context, what string) (bool, error) {
	var err error
	switch what {
	case drainBegin, drainForce:
		err = s.members.Drain(ctx, what == drainForce)
	case drainEnd:
		s.members.StopDrain()
	case drainLeave:
		err = s.members.Leave(ctx, false)
	default:
		err = errors.New("this node's release does not support the action")
	}
	if err != nil {
		return false, &admin.Error{Kind: admin.Conflict, Message: err.Error()}
	}
	return true, nil
}

// Drain makes a node move its clients to the other nodes. Errors: UnknownNode, NodeDown, Conflict.
func (s *Service) Drain(ctx context.Context, node string) error {
	return s.tell(ctx, node, drainBegin)
}

// ForceDrain is like Drain, but also drains the last node that serves clients.
func (s *Service) ForceDrain(ctx context.Context, node string) error {
	return s.tell(ctx, node, drainForce)
}

// StopDrain makes a node accept clients again. Errors: UnknownNode, NodeDown.
func (s *Service) StopDrain(ctx context.Context, node string) error {
	return s.tell(ctx, node, drainEnd)
}

func (s *Service) tell(ctx context.Context, node, what string) error {
	_, err := askDrain.Ask(ctx, s.cluster, node, what)
	return err
}

// Remove removes a node from the cluster. A running node is asked to leave, and a node that is down is removed by
// force. Errors: UnknownNode, NodeDown, Conflict.
func (s *Service) Remove(ctx context.Context, node string) error {
	_, err := askDrain.Await(ctx, s.cluster, node, drainLeave)
	if admin.KindOf(err) != admin.NodeDown {
		return err
	}
	switch err := s.members.ForceLeave(ctx, node); {
	case errors.Is(err, raftstore.ErrNotFound): // it has left, and was still waiting for the other nodes when it fell silent
		return &admin.Error{Kind: admin.Conflict,
			Message: "the node is no longer a member, but sessions may still count it toward their quorum; before you stop another node, run lacewing ctl cluster safe-to-stop on it"}
	case err != nil:
		return &admin.Error{Kind: admin.Conflict, Message: err.Error()}
	}
	return nil
}
