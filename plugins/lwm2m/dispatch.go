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

// maxOpen is how many commands a device may have acknowledged and not answered; more wait.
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

// refuse answers a command that is not taken, if there is one and room for its answer.
func (d *device) refuse(c *command, r result) {
	if c != nil && !d.client.Busy() {
		d.answer(c, r)
	}
}

func (d *device) enqueue(c *command) {
	if !d.client.Reserve(c.size) {
		d.refuse(c, failure(codes.ServiceUnavailable, "too much waits for devices: see lwm2m.max_queued"))
		return
	}
	d.queue = append(d.queue, c)
}

// dispatch sends the next command when the device has the one before (RFC 7252, 4.7).
func (d *device) dispatch() {
	for d.due > 0 && d.sending == nil && len(d.open) < maxOpen {
		c := d.queue[0]
		if c.isObserving() && slices.ContainsFunc(d.open, func(o *command) bool { return o.isObserving() && slices.Equal(o.path, c.path) }) {
			return // they have one token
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
	if err == coapnet.ErrTimeout && d.inQueueMode() { // it does so again
		d.due, d.awakeUntil = 0, time.Time{}
	}
	d.answer(c, c.result(m, err, d.g.objects))
	d.client.Then(func(code codes.Code) { // no faster than the engine takes the answers
		if code == codes.Empty {
			d.dispatch()
		}
	})
}

// finish ends a command that has left the queue.
func (d *device) finish(c *command) {
	c.call.Cancel()
	d.client.Free(c.size)
	if d.open = slices.DeleteFunc(d.open, func(o *command) bool { return o == c }); d.sending == c {
		d.sending = nil
	}
}

func (d *device) answer(c *command, r result) { d.report(responses, c, r, nil) }

// report publishes a result, or that it is too large for that. more are further members of the message.
func (d *device) report(to channel, c *command, r result, more map[string]any) {
	d.client.Publish(d.topic(to), c.reply(r, more), func(code codes.Code) {
		if code == codes.RequestEntityTooLarge {
			d.publish(to, c.reply(failure(code, "the answer is larger than mqtt.max_packet_size"), more))
		}
	})
}
