package clients

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

// askChange changes the subscriptions of a session, and returns the name of its node.
const askChange admin.Query[subscriptionChange, string] = "subscriptions.change"

type subscriptionChange struct {
	ClientID      string
	Subscriptions []Subscription
	Remove        bool
}

// EndSession disconnects a client and deletes its session, on whichever node has it. Error: ClientOffline if there is no
// session.
func (s *Service) EndSession(ctx context.Context, id string) error {
	end := func(ctx context.Context, n admin.Node) error {
		done, err := askAct.With(action{Do: api.EndSession, Clients: []string{id}, Kicks: true})(ctx, n)
		if err == nil && done == 0 {
			return unknownClient(id)
		}
		return err
	}
	absent := s.requireQuorum(s.cluster.OnOwner(ctx, admin.ClientOffline, end))
	if admin.KindOf(absent) != admin.ClientOffline {
		return absent
	}
	// The nodes answer at different times, so all of them can miss a session that moves.
	known, release, err := s.cluster.Engine.PinSession(ctx, id)
	if err != nil {
		return retryLater("cannot find out whether the session exists: " + err.Error())
	}
	defer release()
	if !known {
		return absent
	}
	return s.cluster.OnOwner(ctx, admin.ClientOffline, end)
}

// kickConcurrency is how many sessions EndSessions ends at a time.
const kickConcurrency = 32

// EndSessions is EndSession for many clients. It skips those that do not exist. If it fails for one, it still ends the other sessions.
func (s *Service) EndSessions(ctx context.Context, ids []string) error {
	return cmp.Or(forEachClient(ids, kickConcurrency, func(id string) error {
		if err := s.EndSession(ctx, id); admin.KindOf(err) != admin.ClientOffline {
			return err
		}
		return nil
	})...)
}

// ChangeSubscriptions adds or removes subscriptions of a session, and returns them with their node. Nothing changes if any of
// them is invalid. Errors: BadParam, ClientOffline if there is no session, Quota.
func (s *Service) ChangeSubscriptions(ctx context.Context, id string, all []Subscription, remove bool) ([]Subscription, error) {
	for _, u := range all {
		switch _, _, shared, ok := topic.ParseShare(u.Topic); {
		case !ok || len(u.Topic) > maxTopic || !packet.ValidText(u.Topic):
			return nil, admin.Fail(admin.BadParam, fmt.Sprintf("%.100q is not a valid topic filter", u.Topic))
		case shared && u.NoLocal: // [MQTT-3.8.3-4]
			return nil, admin.Fail(admin.BadParam, fmt.Sprintf("the shared subscription %.100q cannot have No Local", u.Topic))
		}
	}
	owners := make(chan string, 1)
	err := s.cluster.OnOwner(ctx, admin.ClientOffline, func(ctx context.Context, n admin.Node) error {
		node, err := askChange.With(subscriptionChange{id, all, remove})(ctx, n)
		if err == nil {
			select {
			case owners <- node:
			default:
			}
		}
		return err
	})
	if err != nil {
		return nil, s.requireQuorum(err)
	}
	out, node := make([]Subscription, len(all)), <-owners
	for i, u := range all {
		out[i] = u
		out[i].Node, out[i].ClientID = node, id
	}
	return out, nil
}

// change handles askChange on this node.
func (s *Service) change(ctx context.Context, q subscriptionChange) (node string, err error) {
	e := s.cluster.Engine
	if err := e.AwaitArrival(ctx, q.ClientID); errors.Is(err, engine.ErrNotFound) {
		return "", unknownClient(q.ClientID)
	} else if err != nil {
		return "", retryLater("the session is still moving between nodes")
	}
	for i, u := range q.Subscriptions {
		if q.Remove {
			err = e.Unsubscribe(q.ClientID, u.Topic)
		} else {
			err = e.Subscribe(q.ClientID, engine.Subscription{
				Filter: u.Topic, QoS: packet.QoS(u.QoS), NoLocal: u.NoLocal, RetainAsPublished: u.RetainAsPublished, RetainHandling: byte(u.RetainHandling),
			})
		}
		if errors.Is(err, engine.ErrNotFound) {
			return "", unknownClient(q.ClientID)
		} else if errors.Is(err, engine.ErrBadTopic) {
			return "", admin.Fail(admin.BadParam, fmt.Sprintf("%.400v; the %d filters before it were applied", err, i))
		} else if err != nil {
			return "", admin.Fail(admin.Quota, fmt.Sprintf("%.100q exceeds a limit of the client's zone or tenant; the %d filters before it were applied", u.Topic, i))
		}
	}
	return s.cluster.NodeName(), e.Sync(ctx) // a persistent session must still have the change after a crash
}

// retryLater returns the error for a request that the state of the cluster prevents for now. With NodeDown, OnOwner would skip the node,
// and report that the session does not exist.
func retryLater(why string) error { return admin.Fail(admin.Retryable, why+"; try again") }

// ValidFilter reports whether a client could subscribe to filter, which may have the prefix of a shared subscription.
func ValidFilter(filter string) bool {
	_, _, _, ok := topic.ParseShare(filter)
	return ok
}
