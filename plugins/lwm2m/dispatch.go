package lwm2m

import (
	"slices"
	"strings"
	"time"

	"github.com/plgd-dev/go-coap/v3/message"
	"github.com/plgd-dev/go-coap/v3/message/codes"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/coapnet"
)

// maxOpen is the maximum number of unanswered commands per device. Further commands stay queued.
const maxOpen = 16

// Deliver implements coapnet.Device.
func (d *device) Deliver(m *packet.Publish) {
	c, err := parseCommand(m.Payload, d.g.objects)
	if err != nil {
		d.client.Peer().Drop("command")
		d.refuse(c, failure(codes.BadRequest, err.Error()))
		return
	}
	if d.enqueue(c); d.location != "" && (!d.inQueueMode() || time.Now().Before(d.awakeUntil)) {
		d.due = len(d.queue)
		d.dispatch()
	}
}

// refuse publishes an error response to a command, unless c is nil or the client is busy.
func (d *device) refuse(c *command, r result) {
	if c != nil && !d.client.Busy() {
		d.answer(c, r)
	}
}

func (d *device) enqueue(c *command) {
	if !d.client.Reserve(c.size) {
		d.refuse(c, failure(codes.ServiceUnavailable, "the command queue is full: see lwm2m.max_queued"))
		return
	}
	d.queue = append(d.queue, c)
}

// dispatch sends the next command once the device has acknowledged the previous one (RFC 7252, 4.7).
func (d *device) dispatch() {
	for d.due > 0 && d.sending == nil && len(d.open) < maxOpen {
		c := d.queue[0]
		if c.isObserving() && slices.ContainsFunc(d.open, func(o *command) bool { return o.isObserving() && slices.Equal(o.path, c.path) }) {
			return // both commands would use the same token
		}
		d.queue[0], d.due = nil, d.due-1
		if d.queue = d.queue[1:]; len(d.queue) == 0 {
			d.queue = nil
		}
		d.send(c)
	}
}

func (d *device) send(c *command) {
	c.request.WithStrings(message.URIPath, strings.FieldsFunc(d.root+c.path.String(), func(r rune) bool { return r == '/' })...)
	c.call = &coapnet.Call{
		Request: c.request, Token: coapnet.NewToken(), BlockSize: d.g.blockSize,
		Acked: func() {
			d.sending = nil
			d.publish(responses, c.acknowledgement())
			d.dispatch()
		},
		Done: func(m *coapnet.Message, err error) { d.onResponse(c, m, err) },
	}
	if c.isObserving() && !d.beginObserving(c) {
		d.finish(c)
		d.client.Peer().Drop("observations")
		d.answer(c, failure(codes.ServiceUnavailable, "the device has too many observations"))
		return
	}
	d.sending, d.open = c, append(d.open, c)
	c.call.Start(d.client)
}

func (d *device) onResponse(c *command, m *coapnet.Message, err error) {
	if d.finish(c); c.isObserving() {
		d.onObserveResponse(c, m, err)
	}
	if err == coapnet.ErrTimeout && d.inQueueMode() { // the device has gone back to sleep
		d.due, d.awakeUntil = 0, time.Time{}
	}
	d.answer(c, c.result(m, err, d.g.objects))
	d.client.Then(func(code codes.Code) { // waits for the engine to accept the response, which provides back-pressure
		if code == codes.Empty {
			d.dispatch()
		}
	})
}

// finish releases a command that has left the queue.
func (d *device) finish(c *command) {
	c.call.Cancel()
	d.client.Free(c.size)
	if d.open = slices.DeleteFunc(d.open, func(o *command) bool { return o == c }); d.sending == c {
		d.sending = nil
	}
}

func (d *device) answer(c *command, r result) { d.report(responses, c, r, nil) }

// report publishes a result, or an error if the result exceeds the maximum packet size. more holds additional fields
// for the message.
func (d *device) report(to channel, c *command, r result, more map[string]any) {
	d.client.Publish(d.topic(to), c.reply(r, more), func(code codes.Code) {
		if code == codes.RequestEntityTooLarge {
			d.publish(to, c.reply(failure(code, "the response is larger than mqtt.max_packet_size"), more))
		}
	})
}
