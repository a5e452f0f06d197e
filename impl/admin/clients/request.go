package clients

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
)

const (
	defaultReplyTimeout = 10 // in seconds
	correlationLen      = 16
)

// Request publishes a command and returns its reply. A Retryable error with the code Stopping or Overloaded means that the command
// has not been published. Errors: BadTopic, BadParam, Forbidden, Retryable, those of [Sent], and the codes NoSubscribers and NoReply.
func (s Publisher) Request(ctx context.Context, in api.NewRequest) (api.Reply, error) {
	timeout := cmp.Or(in.Timeout, defaultReplyTimeout)
	match, err := s.composeRequest(ctx, in, timeout)
	if err != nil {
		return api.Reply{}, err
	}
	if err := admin.BeginWait(ctx); err != nil {
		return api.Reply{}, err
	}
	pending, err := s.sendCommand(ctx, match)
	if err != nil {
		return api.Reply{}, err
	}
	defer pending.Close()

	// The timer starts after the command's expiry interval has, so that the command never outlives the request.
	timer := time.NewTimer(time.Duration(timeout) * time.Second)
	defer timer.Stop()
	why := fmt.Sprintf("within %d s", timeout)
	select {
	case m := <-pending.Reply():
		return api.Reply{Payload: conv.NonNil(m.Payload), From: m.From, Properties: admin.PropertiesOf(m)}, nil
	case <-timer.C:
	case <-ctx.Done():
		why = "before the node had to stop"
	}
	return api.Reply{}, admin.Refuse(admin.NoReply, "no reply on %.100q %s; the device may have run the command", in.ReplyTopic, why)
}

// composeRequest checks a request, and builds its command.
func (s Publisher) composeRequest(ctx context.Context, in api.NewRequest, timeout int) (match engine.ReplyMatch, err error) {
	m, err := s.ComposeAsCaller(ctx, api.NewMessage{
		Topic: in.Topic, Payload: in.Payload, Base64: in.Base64, Qos: in.Qos, From: in.From, Properties: in.Properties, RawProperties: in.RawProperties,
	})
	if err != nil {
		return match, err
	}
	match = engine.ReplyMatch{Command: m, Topic: in.ReplyTopic, Filter: cmp.Or(in.ReplyFilter, in.ReplyTopic), Contains: []byte(in.ReplyContains)}
	p := packet.Properties(m.Properties)
	switch {
	case m.HasExpiry || len(p.CorrelationData()) > 0:
		return match, admin.Fail(admin.BadParam, "the node sets correlation_data and message_expiry_interval of a request; omit them")
	case topic.DelayLen(m.Topic) > 0:
		return match, admin.Fail(admin.BadTopic, "a request cannot be a delayed message")
	case !topic.ValidName(match.Topic) || !packet.ValidText(match.Topic):
		return match, admin.Fail(admin.BadTopic, fmt.Sprintf("reply_topic %.100q is not a valid topic name; a filter belongs in reply_filter", match.Topic))
	case !topic.ValidFilter(match.Filter) || strings.Contains(match.Filter, "#"):
		return match, admin.Fail(admin.BadTopic, fmt.Sprintf("reply_filter %.100q is not a valid topic filter without #", match.Filter))
	}
	if len(p.ResponseTopic()) == 0 {
		p = p.AddResponseTopic(match.Topic)
	}
	var correlation [correlationLen]byte
	rand.Read(correlation[:]) // never returns an error
	m.Properties, m.HasExpiry, m.Expiry = p.AddCorrelationData(correlation[:]), true, uint32(timeout)
	return match, cmp.Or(s.checkSize(m), admin.CheckFilter(ctx, match.Topic), admin.CheckFilter(ctx, match.Filter))
}

// sendCommand subscribes to the reply, and then publishes the command.
func (s Publisher) sendCommand(request context.Context, match engine.ReplyMatch) (*engine.PendingReply, error) {
	ctx, cancel := context.WithTimeout(request, admin.ChangeTimeout)
	defer cancel()
	pending, err := s.cluster.Engine.ExpectReply(ctx, match)
	switch {
	case errors.Is(err, engine.ErrBadTopic):
		return nil, admin.Fail(admin.BadTopic, "reply_filter must match reply_topic, and neither can have a prefix such as $share/ or $local/")
	case err != nil:
		return nil, &admin.Error{Kind: admin.Retryable, Code: admin.Overloaded, Message: "the command was not sent: " + err.Error()}
	}
	sent := s.Send(ctx, match.Command)[0]
	switch {
	case sent.Err == nil && !sent.Matched && len(pending.Reply()) == 0: // a rule may have replied already
		err = admin.Refuse(admin.NoSubscribers, "no subscription matches %.100q", match.Command.Topic)
	case sent.Err != nil && ctx.Err() == nil: // otherwise the command may have been published, and only its commit is late
		err = sent.Err
	default:
		return pending, nil
	}
	pending.Close()
	return nil, err
}
