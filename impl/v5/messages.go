package v5

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	gen "github.com/lacewing-mqtt/lacewing/gen/v5"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/clients"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/impl/internal/emqx"
)

// The MQTT 5 reason codes that the responses contain.
const (
	noMatchingSubscribers       = 16
	implementationSpecificError = 131
	topicNameInvalid            = 144
	quotaExceeded               = 151
)

// compose builds a message. If it is invalid, compose returns nil and the body of the response.
func (h *Handlers) compose(in gen.Message) (*clients.Message, gen.PublishResult) {
	m, err := h.admin.Publisher.Compose(api.NewMessage{
		Topic: in.Topic, Payload: in.Payload, Base64: in.PayloadEncoding == "base64", Qos: in.Qos, Retain: in.Retain,
		From: "http_api", Properties: new(api.MessageProperties(in.Properties)),
	})
	switch {
	case err == nil:
		return m, gen.PublishResult{}
	case admin.KindOf(err) == admin.BadTopic:
		return nil, result(topicNameInvalid, "topic_name_invalid")
	case errors.Is(err, clients.ErrTooLarge):
		return nil, result(quotaExceeded, "packet_too_large")
	}
	return nil, result(implementationSpecificError, emqx.Text(err))
}

func result(code int, message string) gen.PublishResult {
	return gen.PublishResult{ReasonCode: code, Message: message}
}

// describeSent returns the status and the body of the response for a message.
func describeSent(sent clients.Sent) (int, gen.PublishResult) {
	switch err := sent.Err; {
	case err != nil && (admin.KindOf(err) == admin.PublishRefused || admin.KindOf(err) == admin.BadTopic):
		return http.StatusBadRequest, result(implementationSpecificError, "a plugin rejected the message: "+emqx.Text(err))
	case err != nil && admin.KindOf(err) == admin.Quota:
		return http.StatusServiceUnavailable, result(quotaExceeded, "quota_exceeded")
	case err != nil:
		return http.StatusServiceUnavailable, result(implementationSpecificError, "failed_to_dispatch")
	case !sent.Matched:
		return http.StatusAccepted, result(noMatchingSubscribers, "no_matching_subscribers")
	}
	var id [16]byte
	rand.Read(id[:]) // never returns an error
	return http.StatusOK, gen.PublishResult{Id: fmt.Sprintf("%X", id)}
}

// Publish handles POST /publish.
func (h *Handlers) Publish(ctx context.Context, r gen.PublishRequestObject) (gen.PublishResponseObject, error) {
	m, refusal := h.compose(*r.Body)
	if m == nil {
		return gen.Publish400JSONResponse(refusal), nil
	}
	switch status, body := describeSent(h.admin.Publisher.Send(ctx, m)[0]); status {
	case http.StatusOK:
		return gen.Publish200JSONResponse(body), nil
	case http.StatusAccepted:
		return gen.Publish202JSONResponse(body), nil
	case http.StatusBadRequest:
		return gen.Publish400JSONResponse(body), nil
	default:
		return gen.Publish503JSONResponse(body), nil
	}
}

// PublishBulk handles POST /publish/bulk.
func (h *Handlers) PublishBulk(ctx context.Context, r gen.PublishBulkRequestObject) (gen.PublishBulkResponseObject, error) {
	var all []*clients.Message
	for _, in := range *r.Body {
		m, refusal := h.compose(in)
		if m == nil {
			return gen.PublishBulk400JSONResponse(refusal), nil
		}
		if err := h.admin.Publisher.Validate(m); err != nil {
			_, refusal = describeSent(clients.Sent{Err: err})
			return gen.PublishBulk400JSONResponse(refusal), nil
		}
		all = append(all, m)
	}
	var results gen.PublishResults
	highest := http.StatusOK
	var rejected []int
	for i, sent := range h.admin.Publisher.Send(ctx, all...) {
		status, body := describeSent(sent)
		if status == http.StatusBadRequest {
			rejected = append(rejected, i)
		}
		results, highest = append(results, body), max(highest, status)
	}
	switch highest {
	case http.StatusOK:
		return gen.PublishBulk200JSONResponse(results), nil
	case http.StatusAccepted:
		return gen.PublishBulk202JSONResponse(results), nil
	case http.StatusBadRequest: // a retry cannot succeed, and would duplicate the other messages
		first := results[rejected[0]]
		first.Message += fmt.Sprintf("; all messages were published except those at the indexes %v", rejected)
		return gen.PublishBulk400JSONResponse(first), nil
	}
	var failed gen.PublishBulk503JSONResponse
	err := failed.FromPublishResults(results)
	return failed, err
}

// ListRetained handles GET /mqtt/retainer/messages.
func (h *Handlers) ListRetained(ctx context.Context, r gen.ListRetainedRequestObject) (gen.ListRetainedResponseObject, error) {
	w := h.window(r.Params.Page, r.Params.Limit)
	p, err := clients.Retained{Cluster: h.admin.Cluster}.List(ctx, r.Params.Topic, w)
	return gen.ListRetained200JSONResponse{Meta: emqx.Meta(w, p), Data: conv.Map(p.Rows, func(m *clients.Message) gen.RetainedSummary {
		id := sha256.Sum256(fmt.Append(nil, m.Topic, " ", m.At.UnixMilli())) // messages have no ID, but programs expect one
		return gen.RetainedSummary{
			Msgid: fmt.Sprintf("%X", id[:16]), Topic: m.Topic, Qos: int(m.QoS), PublishAt: formatTime(m.At), FromClientid: m.From, FromUsername: m.Username,
		}
	})}, err
}

// DeleteRetained handles DELETE /mqtt/retainer/message/{topic}.
func (h *Handlers) DeleteRetained(ctx context.Context, r gen.DeleteRetainedRequestObject) (gen.DeleteRetainedResponseObject, error) {
	return gen.DeleteRetained204Response{}, clients.Retained{Cluster: h.admin.Cluster}.Delete(ctx, r.Topic)
}

// GetRetained handles GET /mqtt/retainer/message/{topic}.
func (h *Handlers) GetRetained(_ context.Context, r gen.GetRetainedRequestObject) (gen.GetRetainedResponseObject, error) {
	m, err := h.admin.Clients.RetainedMessage(r.Topic)
	if err != nil {
		return nil, err
	}
	return gen.GetRetained200JSONResponse{Topic: m.Topic, Qos: int(m.QoS), Payload: base64.StdEncoding.EncodeToString(m.Payload), PublishAt: formatTime(m.At)}, nil
}
