package clients

import (
	"context"
	"errors"

	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

// maxTopic is the maximum topic length in bytes in both API versions.
const maxTopic = 4096

// Publication is one message for one or more topics.
type Publication struct {
	Topics   []string
	Payload  []byte
	QoS      byte
	Retain   bool
	ClientID string // labels the sender; not authenticated
}

// Publish routes a message to every valid topic of p and skips the invalid ones. Errors: BadTopic if no topic is valid.
func (s *Service) Publish(ctx context.Context, p Publication) error {
	sent := false
	for _, t := range p.Topics {
		if len(t) > maxTopic || !topic.ValidName(t) {
			continue
		}
		err := s.cluster.Local.Publish(ctx, admin.Message{Topic: t, Payload: p.Payload, QoS: p.QoS, Retain: p.Retain, From: p.ClientID})
		if err != nil && !errors.Is(err, &admin.Error{Kind: admin.BadTopic}) {
			return err
		}
		sent = sent || err == nil
	}
	if !sent {
		return badTopic(p.Topics)
	}
	return nil
}

// SubscribeRequest subscribes to topic filters on behalf of a client.
type SubscribeRequest struct {
	ClientID string
	Topics   []string
	QoS      byte
}

// Subscribe adds every valid filter of r to the client's session, whether or not the client is connected. Errors:
// BadTopic if no filter is valid, SessionNotFound, Quota.
func (s *Service) Subscribe(ctx context.Context, r SubscribeRequest) error {
	filters := validFilters(r.Topics)
	if len(filters) == 0 {
		return badTopic(r.Topics)
	}
	return s.cluster.OnOwner(ctx, admin.SessionNotFound, func(ctx context.Context, n admin.Node) error {
		for _, f := range filters {
			if err := n.Subscribe(ctx, r.ClientID, f, r.QoS); err != nil {
				return err
			}
		}
		return nil
	})
}

// UnsubscribeRequest unsubscribes from topic filters on behalf of a client.
type UnsubscribeRequest struct {
	ClientID string
	Topics   []string
}

// Unsubscribe removes every valid filter of r from the client's session. Removing a filter that the session does not
// have succeeds. Errors: BadTopic, SessionNotFound.
func (s *Service) Unsubscribe(ctx context.Context, r UnsubscribeRequest) error {
	filters := validFilters(r.Topics)
	if len(filters) == 0 {
		return badTopic(r.Topics)
	}
	return s.cluster.OnOwner(ctx, admin.SessionNotFound, func(ctx context.Context, n admin.Node) error {
		for _, f := range filters {
			if err := n.Unsubscribe(ctx, r.ClientID, f); err != nil {
				return err
			}
		}
		return nil
	})
}

func validFilters(topics []string) []string {
	valid := make([]string, 0, len(topics))
	for _, t := range topics {
		if _, _, _, ok := topic.ParseShare(t); ok && len(t) <= maxTopic {
			valid = append(valid, t)
		}
	}
	return valid
}

func badTopic(topics []string) error {
	subject := ""
	if len(topics) > 0 {
		subject = topics[0]
	}
	return admin.FailOn(admin.BadTopic, subject, "bad topic")
}
