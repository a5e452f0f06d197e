package clients

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
)

// Retained lists and deletes the retained messages of a cluster.
type Retained struct{ Cluster *admin.Cluster }

// retainedChunk is the number of retained messages that a search reads at a time.
const retainedChunk = 4096

func checkFilter(filter string) error {
	if !topic.ValidFilter(filter) {
		return admin.Fail(admin.BadParam, fmt.Sprintf("%.100q is not a valid topic filter", filter))
	}
	return nil
}

// List returns a page of the retained messages that match a filter, or of all if it is "". Every node has all of
// them. Errors: BadPage, BadParam.
func (r Retained) List(ctx context.Context, filter string, w admin.Window) (admin.Page[*Message], error) {
	return admin.PageOf(r.Cluster, w, func(offset, limit int) (page []*Message, total int, err error) {
		if filter == "" {
			page, total = r.Cluster.Engine.Retained(offset, limit)
			return page, total, nil
		}
		err = checkFilter(filter)
		for at := 0; err == nil; at, err = at+retainedChunk, ctx.Err() {
			chunk, _ := r.Cluster.Engine.Retained(at, retainedChunk)
			for _, m := range chunk {
				if !topic.Match(filter, m.Topic) {
					continue
				}
				if total++; total > offset && len(page) < limit {
					page = append(page, m)
				}
			}
			if len(chunk) < retainedChunk {
				break
			}
		}
		return page, total, err
	})
}

// Page returns the retained messages that match a filter and follow the cursor. Errors: BadPage, BadParam, Forbidden.
func (r Retained) Page(ctx context.Context, p api.ListRetainedMessagesParams) (api.RetainedMessages, error) {
	filter, limit, maxPayload := conv.Or(p.Filter, "#"), conv.Or(p.Limit, 50), conv.Or(p.MaxPayload, maxPayloadLen)
	audit.Target(ctx, "retained messages "+filter)
	out := api.RetainedMessages{Items: []api.RetainedMessage{}}
	after, err := base64.RawURLEncoding.DecodeString(conv.Deref(p.Cursor))
	if err != nil {
		return out, admin.Fail(admin.BadPage, "invalid cursor")
	}
	if err := checkFilterAsCaller(ctx, filter); err != nil {
		return out, err
	}
	size, maxSize := 0, admin.PageBytes(ctx)
	for m := range r.Cluster.Engine.RetainedMatching(filter, string(after)) {
		if n := len(out.Items); n == limit || size >= maxSize {
			out.Next = base64.RawURLEncoding.EncodeToString([]byte(out.Items[n-1].Topic))
			break
		}
		payload := m.Payload[:min(len(m.Payload), cmp.Or(maxPayload, len(m.Payload)))]
		size += len(m.Topic) + len(payload) + len(m.Properties)
		out.Items = append(out.Items, api.RetainedMessage{
			Topic: m.Topic, Payload: conv.NonNil(payload), Size: len(m.Payload), Qos: int(m.QoS), From: m.From, At: m.At.UTC(), Properties: admin.PropertiesOf(m),
		})
	}
	return out, nil
}

// checkFilterAsCaller checks a filter from the query of a URL. Errors: BadParam, Forbidden.
func checkFilterAsCaller(ctx context.Context, filter string) error {
	if err := checkFilter(filter); err != nil {
		return err
	}
	if strings.Contains("/"+filter+"/", "/ /") {
		return admin.Fail(admin.BadParam, fmt.Sprintf("the filter %.100q has a level that is only a space; use the wildcard +, which is written %%2B in a URL", filter))
	}
	return admin.CheckFilter(ctx, filter)
}

// Clear deletes the retained messages that match a filter, on all nodes, and returns their number. Errors: BadParam, Forbidden.
func (r Retained) Clear(ctx context.Context, filter string) (int, error) {
	audit.Target(ctx, "retained messages "+filter)
	if err := checkFilterAsCaller(ctx, filter); err != nil {
		return 0, err
	}
	return r.Cluster.Engine.CleanRetained(filter), r.Cluster.Engine.Sync(ctx)
}

// Delete deletes the retained messages that match a filter, of which there must be one. Errors: BadParam, *[admin.MissingError].
func (r Retained) Delete(ctx context.Context, filter string) error {
	audit.Target(ctx, "retained messages "+filter)
	if err := checkFilter(filter); err != nil {
		return err
	}
	if r.Cluster.Engine.CleanRetained(filter) == 0 {
		return admin.NotFound("no retained message matches %.100q", filter)
	}
	return nil
}
