package lwm2m

import (
	"hash/crc32"
	"time"

	"github.com/plgd-dev/go-coap/v3/message"

	"github.com/lacewing-mqtt/lacewing/plugins/internal/coapnet"
)

// maxObservations is the most of one device.
const maxObservations = 1024

// observation is a path that the device reports on.
type observation struct {
	d          *device
	command    *command // that has asked for it last
	token      coapnet.Token
	blockFetch *coapnet.Call // fetches the blocks of a notification

	// Of the latest notification.
	sequence, digest uint32
	at               time.Time
}

// observeAll asks for the paths that are not observed yet, as commands do that have no members of their own.
func (d *device) observeAll(paths []string) {
	for _, path := range paths[:min(len(paths), maxObservations)] {
		c, err := parseCommand(marshal(map[string]any{"msgType": "observe", "data": map[string]string{"path": path}}), d.g.objects)
		if err == nil && d.observations[c.path.String()] == nil {
			d.enqueue(c)
		}
	}
}

// beginObserving gives an observe or cancel-observe the token that its path has (RFC 7641, 3.3.1 and 3.6). It reports false
// at the limit.
func (d *device) beginObserving(c *command) bool {
	was := d.observations[c.path.String()]
	if was != nil {
		c.call.Token = was.token
	}
	if c.kind != "observe" {
		return true
	}
	if was == nil && len(d.observations) >= maxObservations || !d.client.Reserve(c.size) {
		return false
	}
	if was.end(); d.observations == nil {
		d.observations = map[string]*observation{}
	}
	o := &observation{d: d, command: c, token: c.call.Token}
	d.observations[c.path.String()] = o
	d.client.Observe(o.token, o.notify)
	return true
}

// onObserveResponse takes the answer to such a command. One without the option says that no notifications follow.
func (d *device) onObserveResponse(c *command, m *coapnet.Message, err error) {
	switch o := d.observations[c.path.String()]; {
	case o == nil:
	case c.kind != "observe" || err != nil || !m.Success() || !m.Options.HasOption(message.Observe):
		o.end()
	default:
		o.acceptIfNewer(m)
	}
}

// acceptIfNewer notes a notification, and reports whether it is later than those before (RFC 7641, 3.4). Some devices do not count:
// the same number with other content is news.
func (o *observation) acceptIfNewer(m *coapnet.Message) bool {
	sequence, _ := m.Uint(message.Observe)
	ahead, digest := (sequence-o.sequence)%(1<<24), crc32.ChecksumIEEE(m.Payload)
	if time.Since(o.at) <= 128*time.Second && (ahead >= 1<<23 || ahead == 0 && digest == o.digest) {
		return false
	}
	o.sequence, o.digest, o.at = sequence, digest, time.Now()
	return true
}

func (o *observation) notify(m *coapnet.Message) {
	d := o.d
	if !m.Success() || !m.Options.HasOption(message.Observe) { // the last one
		o.end()
	} else if !o.acceptIfNewer(m) {
		d.client.Peer().Drop("overtaken")
		return
	}
	more := map[string]any{"msgType": "notify", "seqNum": o.sequence}
	o.blockFetch.Cancel()
	o.blockFetch = &coapnet.Call{Request: o.command.request, Token: coapnet.NewToken(), Done: func(m *coapnet.Message, err error) {
		o.blockFetch = nil
		d.report(notifications, o.command, o.command.result(m, err, d.g.objects), more)
	}}
	o.blockFetch.Complete(d.client, m)
}

// end forgets it. o may be nil.
func (o *observation) end() {
	if o != nil {
		o.blockFetch.Cancel()
		o.d.client.Forget(o.token)
		o.d.client.Free(o.command.size)
		delete(o.d.observations, o.command.path.String())
	}
}
