package clients

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/caller"
)

// ErrTooLarge is the cause of the error for a message that exceeds mqtt.max_packet_size.
var ErrTooLarge = errors.New("the message is larger than mqtt.max_packet_size")

// packetOverhead is the size in bytes of a PUBLISH packet without its topic, properties and payload, at most.
const packetOverhead = 5 + 2 + 2 + 4 + 5

// Message is a message that is ready to be sent.
type Message = engine.Message

// Publisher publishes the messages of all REST APIs.
type Publisher struct{ cluster *admin.Cluster }

// NewPublisher returns a Publisher for the local node of c.
func NewPublisher(c *admin.Cluster) Publisher { return Publisher{c} }

// Compose checks a message and builds it for [Publisher.Send]. Errors: BadTopic, BadParam.
func (s Publisher) Compose(in api.NewMessage) (m *engine.Message, err error) {
	if len(in.Topic) > maxTopic || !topic.ValidName(in.Topic) || !packet.ValidText(in.Topic) {
		return nil, admin.Fail(admin.BadTopic, fmt.Sprintf("%.100q is not a valid topic name", in.Topic))
	}
	m = &engine.Message{Topic: in.Topic, Payload: []byte(in.Payload), QoS: packet.QoS(in.Qos), Retain: in.Retain, From: cmp.Or(in.From, "http")}
	if in.Base64 {
		if m.Payload, err = base64.RawStdEncoding.DecodeString(strings.TrimRight(in.Payload, "=\r\n")); err != nil {
			return nil, admin.Fail(admin.BadParam, "the payload is not valid base64: "+err.Error())
		}
	}
	if err := applyProperties(m, in); err != nil {
		return nil, admin.Fail(admin.BadParam, err.Error())
	}
	if err := s.checkSize(m); err != nil {
		return nil, err
	}
	return m, nil
}

func (s Publisher) checkSize(m *engine.Message) error {
	if limit := s.cluster.Config().Bytes("mqtt.max_packet_size"); int64(len(m.Topic)+len(m.Properties)+len(m.Payload)+packetOverhead) > limit {
		return admin.FailBy(admin.BadParam, fmt.Sprintf("%v, which is %d bytes", ErrTooLarge, limit), ErrTooLarge)
	}
	return nil
}

// ComposeAsCaller is Compose for the Lacewing API, whose caller may be limited to topics. Errors: BadTopic, BadParam, Forbidden.
func (s Publisher) ComposeAsCaller(ctx context.Context, in api.NewMessage) (*engine.Message, error) {
	if a := caller.Of(ctx); len(a.Topics()) > 0 {
		if in.From != "" && in.From != a.Name {
			return nil, admin.Fail(admin.Forbidden, fmt.Sprintf("the API key %q has topics, so it publishes under its own ID; omit from", a.Name))
		}
		in.From = a.Name
	}
	m, err := s.Compose(in)
	if err != nil {
		return nil, err
	}
	return m, admin.CheckPublish(ctx, m.Topic)
}

// SendAsCaller checks all messages with ComposeAsCaller, and sends them only if all pass. The error names the first that does not.
func (s Publisher) SendAsCaller(ctx context.Context, all []api.NewMessage) (_ []Sent, err error) {
	messages := make([]*engine.Message, len(all))
	for i, in := range all {
		if messages[i], err = s.ComposeAsCaller(ctx, in); err != nil {
			return nil, admin.FailBy(admin.KindOf(err), fmt.Sprintf("messages[%d]: %v; nothing was published", i, err), err)
		}
	}
	return s.Send(ctx, messages...), nil
}

// ComposeEach is like Compose for each valid one of several topics. Errors: BadTopic if no topic is valid, BadParam.
func (s Publisher) ComposeEach(in api.NewMessage, topics []string) (all []*engine.Message, err error) {
	for _, in.Topic = range topics {
		switch m, err := s.Compose(in); {
		case err == nil:
			all = append(all, m)
		case admin.KindOf(err) != admin.BadTopic:
			return nil, err
		}
	}
	if len(all) == 0 {
		return nil, badTopic(topics)
	}
	return all, nil
}

// SendToEach combines ComposeEach and Send. It also skips the topics that a plugin finds invalid, and returns the first other error.
func (s Publisher) SendToEach(ctx context.Context, in api.NewMessage, topics ...string) error {
	all, err := s.ComposeEach(in, topics)
	if err != nil {
		return err
	}
	err = badTopic(topics)
	for _, sent := range s.Send(ctx, all...) {
		if sent.Err == nil {
			err = nil
		} else if admin.KindOf(sent.Err) != admin.BadTopic {
			return sent.Err
		}
	}
	return err
}

// Validate returns the error with which a validation would reject m. It publishes nothing. Error: PublishRefused.
func (s Publisher) Validate(m *engine.Message) error {
	return admin.PublishError(s.cluster.Engine.ValidateEarly(m), m.Topic)
}

// setProperties takes the user properties from user, and all others from in.
func setProperties(m *engine.Message, in api.MessageProperties, user []api.UserProperty) error {
	isText := func(s string) bool { return len(s) <= packet.MaxString && packet.ValidText(s) }
	var p packet.Properties
	switch format := in.PayloadFormatIndicator; {
	case conv.Deref(format) == 1 && !utf8.Valid(m.Payload):
		return errors.New("payload_format_indicator is 1, but the payload is not valid UTF-8")
	case !isText(in.ContentType):
		return errors.New("content_type is too long or contains an invalid character")
	case in.ResponseTopic != "" && (!isText(in.ResponseTopic) || !topic.ValidName(in.ResponseTopic)):
		return errors.New("response_topic is not a valid topic name")
	case len(in.CorrelationData) > packet.MaxString:
		return errors.New("correlation_data is longer than 65,535 bytes")
	case format != nil:
		p = p.AddPayloadFormat(*format == 1)
	}
	if in.ContentType != "" {
		p = p.AddContentType(in.ContentType)
	}
	if in.ResponseTopic != "" {
		p = p.AddResponseTopic(in.ResponseTopic)
	}
	if in.CorrelationData != "" {
		p = p.AddCorrelationData([]byte(in.CorrelationData))
	}
	for _, u := range user {
		if !isText(u.Key) || !isText(u.Value) {
			return fmt.Errorf("the user property %.40q is too long or contains an invalid character", u.Key)
		}
		p = p.AddUser(u.Key, u.Value)
	}
	m.Properties, m.HasExpiry, m.Expiry = p, in.MessageExpiryInterval != nil, uint32(conv.Deref(in.MessageExpiryInterval))
	return nil
}

// Sent is the result of [Publisher.Send] for one message.
type Sent struct {
	Matched bool  // a subscription on some node matches it
	Err     error // Quota, Retryable, PublishRefused or BadTopic
}

// Send publishes messages in order, and waits until they are stored. They share their commits.
func (s Publisher) Send(ctx context.Context, messages ...*engine.Message) []Sent {
	all, e := make([]Sent, len(messages)), s.cluster.Engine
	for i, result := range e.PublishAll(ctx, messages) {
		name := messages[i].Topic
		if result.Err != nil {
			all[i].Err = admin.PublishError(result.Err, name)
			continue
		}
		all[i].Matched = result.Matched > 0 || hasReceiver(e, name) // an offline session may decline QoS 0
	}
	return all
}

func hasReceiver(e *engine.Engine, name string) bool {
	for range e.EachReceiver(name) {
		return true
	}
	return false
}

// RetainedMessage returns the whole retained message of a topic. Error: *[admin.MissingError].
func (s *Service) RetainedMessage(name string) (*engine.Message, error) {
	if m := s.cluster.Engine.RetainedOf(name); m != nil {
		return m, nil
	}
	return nil, admin.NotFound("the topic %.100q has no retained message", name)
}
