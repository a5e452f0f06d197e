package coap

import (
	"slices"

	"github.com/plgd-dev/go-coap/v3/message"
	"github.com/plgd-dev/go-coap/v3/message/codes"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/coapnet"
)

// maxObservations is the most of one device.
const maxObservations = 256

// device is all requests with the same credentials, from wherever they come.
type device struct {
	g            *gateway
	key          deviceKey
	client       *coapnet.Client
	observations []*observation // one for a filter
	lastID       uint32         // of a subscription
	requests     uint32         // counts them
}

// renewKeepAlive begins its keep alive anew.
func (d *device) renewKeepAlive() { d.client.Live(d.g.keepAlive, d.g.keepAlive/2) }

// resume goes on with the notifications that have not reached the device, since it has sent a request.
func (d *device) resume() {
	d.requests++
	for _, o := range d.observations {
		o.resume()
	}
}

// find gives the observation of a filter, or nil.
func (d *device) find(filter string) *observation {
	if i := slices.IndexFunc(d.observations, func(o *observation) bool { return o.filter == filter }); i >= 0 {
		return d.observations[i]
	}
	return nil
}

// observe answers r with first when the subscription is in place. resource is the name of a topic beneath /ps, or "".
func (d *device) observe(r *coapnet.Request, filter, resource string, first *coapnet.Message) {
	was := d.find(filter)
	if was != nil && was.peer == r.Peer && slices.Equal(was.token, r.Token) { // RFC 7641, 4.1
		r.Respond(first.WithUint(message.Observe, was.sequence))
		return
	}
	if was == nil && len(d.observations) >= maxObservations {
		r.Peer.Drop("observations")
		r.Refuse(codes.ServiceUnavailable, "too many observations")
		return
	}
	o := &observation{d: d, filter: filter, resource: resource, token: slices.Clone(r.Token)}
	if was != nil {
		o.id = was.id
	} else {
		d.lastID = d.lastID%packet.MaxSubscriptionID + 1
		o.id = d.lastID
	}
	block, _ := r.Block(message.Block2)
	o.blockSize = block.Size
	o.format, _ = first.Options.ContentFormat() // it has one
	d.client.Subscribe(packet.Subscription{Filter: filter, QoS: 1}, o.id, onSuccess(r, func() {
		if was := d.find(filter); was != nil { // what has waited for it still does
			o.queue, was.queue = was.queue, nil
			was.end()
		}
		o.peer, d.observations = r.Peer.Hold(), append(d.observations, o)
		r.Respond(first.WithUint(message.Observe, 0))
		o.notify()
	}))
}

// Deliver implements coapnet.Device.
func (d *device) Deliver(m *packet.Publish) {
	for _, o := range d.observations {
		if !slices.Contains(m.SubscriptionIDs, o.id) {
			continue
		}
		if o.resource != "" {
			d.refresh(o.resource, m.Payload)
		}
		if d.client.Reserve(len(m.Topic) + len(m.Properties) + len(m.Payload)) {
			o.queue = append(o.queue, m)
			o.notify()
		}
	}
}

// Ended implements coapnet.Device. Observers are told (RFC 7641, 4.2).
func (d *device) Ended() {
	delete(d.g.devices, d.key)
	for len(d.observations) > 0 {
		o := d.observations[0]
		o.peer.Tell(&coapnet.Message{Code: codes.ServiceUnavailable, Token: o.token})
		o.end()
	}
}

var _ coapnet.Device = (*device)(nil)
