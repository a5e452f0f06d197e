package coap

import (
	"bytes"
	"container/list"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/plgd-dev/go-coap/v3/message"
	"github.com/plgd-dev/go-coap/v3/message/codes"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/coapnet"
)

// psMethods holds the handlers for requests under /ps, where each topic is a resource with a content format and a last
// value. Reading a resource requires the right to subscribe. Creating, writing or deleting one requires the right to
// publish.
var psMethods = map[codes.Code]func(*device, *coapnet.Request, string){
	codes.GET: (*device).read, codes.PUT: (*device).write, codes.POST: (*device).post, codes.DELETE: (*device).remove,
}

// resource is a topic under /ps.
type resource struct {
	name    string // including the client's mountpoint
	format  message.MediaType
	maxAge  time.Duration
	value   *coapnet.Message
	written time.Time
	place   *list.Element
}

func (r *resource) Key() string { return r.name }

func (r *resource) cost() int64 { return int64(400 + len(r.name) + len(r.value.Payload)) }

// topics holds the resources of this node.
type topics struct {
	topic.Names[resource, *resource]
	order         list.List // least recently written first
	size, maxSize int64     // bytes
}

func (t *topics) remove(name string) {
	if r := t.Delete(name); r != nil {
		t.order.Remove(r.place)
		t.size -= r.cost()
	}
}

// resource returns the named resource, or nil. It removes one that a deleted tenant has left behind.
func (g *gateway) resource(name string) *resource {
	r := g.topics.Get(name)
	if r != nil && g.engine.PrecedesTenant(name, r.written) {
		g.topics.remove(name)
		return nil
	}
	return r
}

// storeResource stores a resource with its value, and evicts the oldest resources if the size limit is exceeded.
func (d *device) storeResource(r resource, payload []byte) {
	const leastBlock = 16
	t := &d.g.topics
	t.remove(r.name)
	r.value, r.written, r.place = contentWithETag(bytes.Clone(payload), r.format, leastBlock), time.Now(), t.order.PushBack(&r)
	t.Set(r.name, &r)
	for t.size += r.cost(); t.size > t.maxSize; d.client.Peer().Drop("topics") {
		t.remove(t.order.Front().Value.(*resource).name)
	}
}

// refresh updates a resource with a value that was delivered to an observer, possibly from an MQTT client.
func (d *device) refresh(name string, payload []byte) {
	if r := d.g.resource(name); r != nil {
		d.storeResource(*r, payload)
	}
}

// newResource returns the resource that a request would create.
func (d *device) newResource(r *coapnet.Request, name string) resource {
	res := resource{name: d.client.Mountpoint() + name, format: message.AppOctets, maxAge: time.Minute} // RFC 7252, 5.10.5
	if f, err := r.Options.ContentFormat(); err == nil {
		res.format = f
	}
	if seconds, ok := r.Uint(message.MaxAge); ok {
		res.maxAge = time.Duration(seconds) * time.Second
	}
	return res
}

// created returns the response for a new topic. It has no location if a level of the topic cannot be a Location-Path
// option (RFC 7252, 5.10.7).
func created(name string) *coapnet.Message {
	m, segments := coapnet.NewMessage(codes.Created, nil), strings.Split("ps/"+name, "/")
	if slices.ContainsFunc(segments, func(s string) bool { return s == "." || s == ".." || len(s) > 255 }) {
		return m
	}
	return m.WithStrings(message.LocationPath, segments...)
}

// withAccess checks the access rules and calls then with the named resource, or with nil if it does not exist. If
// access is denied, it answers r instead.
func (d *device) withAccess(r *coapnet.Request, action engine.Action, name string, then func(*resource)) {
	if mounted := d.client.Mountpoint() + name; !topic.ValidName(mounted) {
		r.Refuse(codes.BadRequest, "invalid topic name")
	} else if d.checkTopicName(r, name) {
		d.client.May(action, name, onSuccess(r, func() { then(d.g.resource(mounted)) }))
	}
}

// post creates a topic under parent if the payload is in link format. Otherwise it publishes the payload.
func (d *device) post(r *coapnet.Request, parent string) {
	if f, _ := r.Options.ContentFormat(); f != message.AppLinkFormat {
		d.write(r, parent)
		return
	}
	name, format, ok := parseTopicLink(r.Payload)
	if !ok {
		r.Refuse(codes.BadRequest, "expected <NAME>;ct=FORMAT")
		return
	}
	if parent != "" {
		name = strings.TrimSuffix(parent, "/") + "/" + name
	}
	d.withAccess(r, engine.ActionPublish, name, func(*resource) {
		res := d.newResource(r, name)
		res.format = format
		d.storeResource(res, nil)
		r.Respond(created(name))
	})
}

func parseTopicLink(body []byte) (name string, format message.MediaType, ok bool) {
	links, err := coapnet.Links(string(body))
	if err != nil || len(links) != 1 || len(body) > coapnet.MaxBlock {
		return "", 0, false
	}
	name, _ = url.PathUnescape(links[0].Target) // empty after an error
	number, err := strconv.ParseUint(links[0].Attribute("ct"), 10, 16)
	return name, message.MediaType(number), err == nil && name != "" && packet.ValidText(name)
}

func (d *device) write(r *coapnet.Request, name string) {
	d.withAccess(r, engine.ActionPublish, name, func(was *resource) {
		res, answer := d.newResource(r, name), created(name)
		if was != nil {
			if r.Options.HasOption(message.ContentFormat) && res.format != was.format {
				r.Refuse(codes.BadRequest, "content format differs from the topic's")
				return
			}
			res.format, answer = was.format, coapnet.NewMessage(codes.Changed, nil)
		}
		publish := d.client.Publish
		if d.g.net.IsConfirmed(r.Message) {
			publish = d.client.PublishConfirmed
		}
		publish(name, r.Payload, onSuccess(r, func() {
			d.storeResource(res, r.Payload)
			r.Respond(answer)
		}))
	})
}

func (d *device) read(r *coapnet.Request, name string) {
	if d.nextBlock(r, name) {
		return
	}
	observe, observing := r.Uint(message.Observe)
	if observing && observe != 0 {
		d.cancelFor(r, name)
	}
	d.withAccess(r, engine.ActionSubscribe, name, func(res *resource) {
		if res == nil {
			r.Answer(codes.NotFound)
			return
		}
		if f, err := r.Options.Accept(); err == nil && f != res.format {
			r.Answer(codes.NotAcceptable)
			return
		}
		value := coapnet.NewMessage(codes.Content, nil).WithFormat(res.format)
		if left := res.maxAge - time.Since(res.written); left > 0 {
			value = res.value.Clone().WithUint(message.MaxAge, uint32(left/time.Second))
		}
		if b, _ := r.Block(message.Block2); observing && observe == 0 && b.Offset == 0 {
			d.observe(r, name, res.name, value)
		} else {
			r.Respond(value)
		}
	})
}

// remove deletes a topic, and those of its subtopics that the device may publish to.
func (d *device) remove(r *coapnet.Request, name string) {
	d.withAccess(r, engine.ActionPublish, name, func(res *resource) {
		if res == nil {
			r.Answer(codes.NotFound)
			return
		}
		d.g.topics.remove(res.name)
		d.removeRange(r, res.name+"/", res.name+string(rune('/'+1)))
	})
}

func (d *device) removeRange(r *coapnet.Request, first, end string) {
	found, _ := d.g.topics.Range(first, end, 0, 1, nil)
	if len(found) == 0 {
		r.Answer(codes.Deleted)
		return
	}
	name := found[0].name
	d.client.May(engine.ActionPublish, strings.TrimPrefix(name, d.client.Mountpoint()), func(code codes.Code) {
		switch code {
		case codes.ServiceUnavailable: // the client has ended
			r.Answer(codes.ServiceUnavailable)
			return
		case codes.Empty:
			d.g.topics.remove(name)
		}
		d.removeRange(r, name+"\x00", end)
	})
}
