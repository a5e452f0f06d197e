package lwm2m

import (
	"cmp"

	"github.com/plgd-dev/go-coap/v3/message"
	"github.com/plgd-dev/go-coap/v3/message/codes"

	"github.com/lacewing-mqtt/lacewing/plugins/internal/coapnet"
	"github.com/lacewing-mqtt/lacewing/plugins/lwm2m/internal/object"
)

// handleSend handles the Send operation of LwM2M 1.1, with which a device reports values that nobody has asked for.
func (g *gateway) handleSend(r *coapnet.Request) {
	d := g.sender(r.Peer)
	if d == nil || d.location == "" {
		r.Peer.Drop("not_registered")
		r.Refuse(codes.BadRequest, "not registered")
		return
	}
	d.client.Admit(r, d.connectPacket(d.lifetime), func() { d.publishSent(r) })
}

// sender returns the device that uses a peer, or nil. A Send has no location, so only the address or the DTLS identity
// can identify the device.
func (g *gateway) sender(p *coapnet.Peer) *device {
	if c := p.Client(); c != nil {
		return c.Device().(*device)
	}
	identity := p.Identity()
	return g.devices[deviceKey{g.tenants.provenName(identity), identity}]
}

// publishSent publishes the values of a Send as a notification. The device may delete them once it has the response, so
// the response waits until the engine has accepted the message.
func (d *device) publishSent(r *coapnet.Request) {
	format, _ := r.Uint(message.ContentFormat)
	if f := object.Format(format); f != object.SenMLJSON && f != object.SenMLCBOR {
		r.Peer.Drop("malformed")
		r.Answer(codes.UnsupportedMediaType)
		return
	}
	items, err := d.objects().Decode(nil, object.Format(format), r.Payload)
	if err != nil {
		r.Peer.Drop("malformed")
		r.Refuse(codes.BadRequest, err.Error())
		return
	}
	data := resultOf(codes.Content)
	data.ReqPath, data.Content = "/dp", items
	d.client.PublishConfirmed(d.topic(notifications), marshal(map[string]any{"msgType": "notify", "data": data}), func(code codes.Code) {
		r.Answer(cmp.Or(code, codes.Changed))
		d.Heard()
	})
}
