package lwm2m

import (
	"hash/crc32"
	"time"

	"github.com/plgd-dev/go-coap/v3/message"

	"github.com/lacewing-mqtt/lacewing/plugins/internal/coapnet"
)

// maxObservations is the maximum number of observations per device.
const maxObservations = 1024

// observation is a path for which the device sends a notification whenever the value changes (RFC 7641).
//
// A path has at most one observation. While it is in device.observations, its token is registered with the CoAP client and
// its command's size is reserved; end releases both. It is registered before its request is sent, so that a notification
// that overtakes the response is not rejected.
type observation struct {
	d          *device
	command    *command // the latest observe command for the path; notifications echo its fields
	token      coapnet.Token
	blockFetch *coapnet.Call // fetches the remaining blocks of a large notification

	// The sequence number, payload checksum and arrival time of the latest notification.
	sequence, digest uint32
	at               time.Time
}

// observeAll queues an observe command for each path that is not observed yet. It implements lwm2m.auto_observe.
func (d *device) observeAll(paths []string) {
	for _, path := range paths[:min(len(paths), maxObservations)] {
		c, err := parseCommand(marshal(map[string]any{"msgType": "observe", "data": map[string]string{"path": path}}), d.objects())
		if err == nil && d.observations[c.path.String()] == nil {
			d.enqueue(c)
		}
	}
}

// beginObserving prepares an observe or cancel-observe command. If the path is already observed, the command reuses
// that observation's token (RFC 7641, 3.3.1 and 3.6). An observe command also registers a new observation. The result
// is false if a limit prevents that.
func (d *device) beginObserving(c *command) bool {
	was := d.observations[c.path.String()]
	if was != nil {
		c.call.Token = was.token
	}
	if c.kind != "observe" {
		if was != nil { // a cancellation repeats the options of the observation (RFC 7641, 3.6)
			c.formats = nil
			c.request.Options = c.request.Options.Remove(message.Accept)
			c.request.WithStrings(message.Accept, was.command.request.Strings(message.Accept)...)
		}
		return true
	}
	// The new observation replaces the old one only after the limits have been checked, so a refusal leaves the old one running.
	if was == nil && len(d.observations) >= maxObservations || !d.client.Reserve(c.size) {
		return false
	}
	was.end()
	if d.observations == nil {
		d.observations = map[string]*observation{}
	}
	o := &observation{d: d, command: c, token: c.call.Token}
	d.observations[c.path.String()] = o
	d.client.Observe(o.token, o.notify)
	return true
}

// onObserveResponse handles the response to an observe or cancel-observe command. The observation continues only after
// a successful response to observe that has the Observe option.
func (d *device) onObserveResponse(c *command, m *coapnet.Message, err error) {
	switch o := d.observations[c.path.String()]; {
	case o == nil:
	case c.kind != "observe" || err != nil || !m.Success() || !m.Options.HasOption(message.Observe):
		o.end()
	default:
		o.acceptIfNewer(m)
	}
}

// acceptIfNewer reports whether a notification is newer than the previous one (RFC 7641, 3.4), and records it if so.
// Some devices never increment the sequence number, so the same number with a different payload counts as newer.
func (o *observation) acceptIfNewer(m *coapnet.Message) bool {
	sequence, _ := m.Uint(message.Observe)
	// Sequence numbers have 24 bits and wrap around, so a distance in the upper half of that range means older. After 128
	// seconds the numbers say nothing about the order.
	ahead, digest := (sequence-o.sequence)%(1<<24), crc32.ChecksumIEEE(m.Payload)
	if time.Since(o.at) <= 128*time.Second && (ahead >= 1<<23 || ahead == 0 && digest == o.digest) {
		return false
	}
	o.sequence, o.digest, o.at = sequence, digest, time.Now()
	return true
}

// notify handles a notification, and reports its value once all of its blocks have arrived. A newer notification cancels
// that fetch, because the device now serves the blocks of the newer value. A notification that ends the observation is
// reported too.
func (o *observation) notify(m *coapnet.Message) {
	d := o.d
	if !m.Success() || !m.Options.HasOption(message.Observe) { // the device has ended the observation
		o.end()
	} else if !o.acceptIfNewer(m) {
		d.client.Peer().Drop("overtaken")
		return
	}
	more := map[string]any{"msgType": "notify", "seqNum": o.sequence}
	confirmed := d.g.net.IsConfirmed(m)
	o.blockFetch.Cancel()
	o.blockFetch = &coapnet.Call{Request: o.command.request, Token: coapnet.NewToken(), Done: func(m *coapnet.Message, err error) {
		o.blockFetch = nil
		d.report(notifications, o.command, o.command.result(m, err, d.objects()), more, confirmed)
	}}
	o.blockFetch.Complete(d.client, m)
}

// end removes the observation. o may be nil.
func (o *observation) end() {
	if o != nil {
		o.blockFetch.Cancel()
		o.d.client.Forget(o.token)
		o.d.client.Free(o.command.size)
		delete(o.d.observations, o.command.path.String())
	}
}
