package lwm2m

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/plgd-dev/go-coap/v3/message"
	"github.com/plgd-dev/go-coap/v3/message/codes"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/coapnet"
)

// maxOpen is the maximum number of unanswered commands per device. Further commands stay queued.
const maxOpen = 16

// Deliver implements coapnet.Device.
func (d *device) Deliver(m *packet.Publish, delivery coapnet.Delivery) {
	c, err := parseCommand(m.Payload, d.objects())
	if c == nil {
		d.client.Peer().Drop("command")
		d.client.Ack(delivery)
		return
	}
	c.delivery, c.expiry = delivery, plugins.ExpiryOf(m)
	switch {
	case err != nil:
		d.client.Peer().Drop("command")
		d.refuse(c, failure(codes.BadRequest, err.Error()))
	case d.retired != "":
		d.client.Peer().Drop("undelivered")
		d.refuse(c, failure(codes.ServiceUnavailable, d.retired))
	default:
		// While commands are due, the session refills the queue, and those commands were due as well.
		d.enqueue(c)
		if d.location != "" && (!d.inQueueMode() || d.due > 0 || time.Now().Before(d.awakeUntil)) {
			d.sendQueued()
		}
	}
}

// sendQueued starts sending all queued commands to a device that is awake.
func (d *device) sendQueued() {
	d.due = len(d.queue)
	d.dispatch()
}

// refuse publishes an error response to a command. A busy client omits the responses to QoS 0 commands, because nothing
// limits their number.
func (d *device) refuse(c *command, r result) {
	if c.delivery.InSession() || !d.client.Busy() {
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
	if c.expiry.Passed() {
		d.drop(c, "expired", "the command has expired")
		return
	}
	c.request.WithStrings(message.URIPath, strings.FieldsFunc(d.root+c.path.String(), func(r rune) bool { return r == '/' })...)
	c.formats = c.candidates(d.capabilities)
	c.useNextFormat() // parseCommand has checked that one of them works
	c.call = d.newCall(c, coapnet.NewToken())
	if c.isObserving() && !d.beginObserving(c) {
		d.drop(c, "observations", "the device has too many observations")
		return
	}
	d.sending, d.open = c, append(d.open, c)
	c.call.Start(d.client)
}

// drop fails a command that has left the queue and will not be sent. reason is the label of the metric.
func (d *device) drop(c *command, reason, why string) {
	d.finish(c)
	d.client.Peer().Drop(reason)
	d.answer(c, failure(codes.ServiceUnavailable, why))
}

func (d *device) newCall(c *command, token coapnet.Token) *coapnet.Call {
	return &coapnet.Call{
		Request: c.request, Token: token, BlockSize: d.g.blockSize,
		Acked: func() {
			if d.sending == c {
				d.sending = nil
			}
			d.publish(responses, c.acknowledgement())
			d.settle(c)
			d.dispatch()
		},
		Done: func(m *coapnet.Message, err error) { d.onResponse(c, m, err) },
	}
}

func (d *device) onResponse(c *command, m *coapnet.Message, err error) {
	if err == nil {
		d.awakeUntil = time.Now().Add(d.g.window)
	}
	if err == nil && rejectsFormat(m.Code) && c.useNextFormat() {
		token := coapnet.NewToken()
		if c.isObserving() {
			token = c.call.Token
		}
		c.call, d.sending = d.newCall(c, token), cmp.Or(d.sending, c)
		c.call.Start(d.client)
		return
	}
	d.finish(c)
	if c.isObserving() {
		d.onObserveResponse(c, m, err)
	}
	if err == coapnet.ErrTimeout && d.inQueueMode() { // the device has gone back to sleep
		d.due, d.awakeUntil = 0, time.Time{}
	}
	d.answer(c, c.result(m, err, d.objects()))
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
	d.open = slices.DeleteFunc(d.open, func(o *command) bool { return o == c })
	if d.sending == c {
		d.sending = nil
	}
}

// answer publishes the final response to a command.
func (d *device) answer(c *command, r result) {
	d.report(responses, c, r, nil, d.g.net.UsesQoS1())
	d.settle(c)
}

// settle removes a command from the session, so that it is not sent again after a restart.
func (d *device) settle(c *command) {
	d.client.Ack(c.delivery)
	c.delivery = coapnet.Delivery{}
}

// report publishes a result, or an error if the result exceeds the maximum packet size. more holds additional fields
// for the message. confirmed selects QoS 1.
func (d *device) report(to channel, c *command, r result, more map[string]any, confirmed bool) {
	publish, payload := d.client.Publish, c.reply(r, more)
	if confirmed {
		publish = d.client.PublishConfirmed
	}
	publish(d.topic(to), payload, func(code codes.Code) {
		switch {
		case code == codes.RequestEntityTooLarge:
			d.publish(to, c.reply(failure(code, "the response is larger than mqtt.max_packet_size"), more))
		case code == codes.ServiceUnavailable && confirmed:
			// The engine has no room. CoAP cannot reject a notification without ending its observation, so the value goes
			// out with QoS 0.
			d.client.Peer().Drop("not_stored")
			d.publish(to, payload)
		case code == codes.Forbidden && confirmed:
			// The access rules may allow QoS 0, and the device does not learn of a denial.
			d.publish(to, payload)
		}
	})
}
