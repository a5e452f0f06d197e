package lwm2m

import (
	"net/netip"
	"time"

	"github.com/plgd-dev/go-coap/v3/message"
	"github.com/plgd-dev/go-coap/v3/message/codes"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/coapnet"
)

// device is one from its first registration on.
type device struct {
	deviceKey
	registration
	g        *gateway
	client   *coapnet.Client
	location string         // "" until it is registered
	origin   netip.AddrPort // of its registration

	awakeUntil   time.Time               // until when, in queue mode
	queue        []*command              // not sent yet
	due          int                     // how many of them need not wait for an update
	sending      *command                // not acknowledged yet
	open         []*command              // sent and not answered
	observations map[string]*observation // by path
}

// connectPacket is its login: a client id, and no more.
func (d *device) connectPacket(lifetime time.Duration) packet.Connect {
	return packet.Connect{ClientID: d.endpoint, KeepAlive: uint16(min(lifetime/time.Second, 1<<16-1))}
}

func (d *device) topic(c channel) string { return d.g.topic(c, d.endpoint, d.origin.Addr()) }

// register answers r when commands can reach the device. One that registers again has forgotten all that was in progress;
// what has waited for it goes out.
func (d *device) register(r *coapnet.Request, reg report) {
	filter := d.g.topic(commands, d.endpoint, r.Peer.Addr().Addr())
	if was := d.topic(commands); d.location != "" && was != filter {
		d.client.Unsubscribe(was)
	}
	d.client.Subscribe(packet.Subscription{Filter: filter, NoLocal: true}, 0, func(code codes.Code) {
		if code != codes.Empty {
			r.Refuse(code, "it may not subscribe to its commands")
			d.client.Close()
			return
		}
		d.abortSent("the device has registered anew")
		if d.origin != r.Peer.Addr() { // who has registered from elsewhere does not know the new one
			delete(d.g.locations, d.location)
			d.location, d.origin = d.g.newLocation(), r.Peer.Addr()
			d.g.locations[d.location] = d
		}
		if d.identity.Name != "" {
			d.g.proven[d.endpoint] = d
		}
		r.Respond(coapnet.NewMessage(codes.Created, nil).WithStrings(message.LocationPath, "rd", d.location))
		d.publish(registrations, reg.message("register"))
		d.renew(reg)
	})
}

// handleUpdate handles an update, or the end of the registration.
func (d *device) handleUpdate(r *coapnet.Request) {
	if r.Code == codes.DELETE {
		d.abortAll("the device has deregistered")
		d.client.Then(func(codes.Code) {
			d.client.Close()
			r.Answer(codes.Deleted)
		})
		return
	}
	reg, err := d.updatedBy(r, &d.g.settings)
	if err != nil {
		r.Refuse(codes.BadRequest, err.Error())
		return
	}
	if r.Answer(codes.Changed); reg.objects != nil {
		d.publish(updates, reg.message("update"))
	}
	d.renew(reg)
}

// renew begins the lifetime anew, with a little more for an update that is on its way, and sends what has waited.
func (d *device) renew(reg report) {
	d.registration, d.awakeUntil = reg.registration, time.Now().Add(d.g.window)
	d.client.Live(d.lifetime, min(d.lifetime/10, coapnet.MaxTransmitWait))
	if d.g.autoObserve {
		d.observeAll(reg.objects)
	}
	d.due = len(d.queue)
	d.dispatch()
}

func (d *device) publish(c channel, payload []byte) {
	d.client.Publish(d.topic(c), payload, func(codes.Code) {})
}

// abortSent ends what the device has been sent.
func (d *device) abortSent(why string) {
	for _, o := range d.observations {
		o.end()
	}
	for len(d.open) > 0 {
		c := d.open[0]
		d.finish(c)
		d.answer(c, failure(codes.ServiceUnavailable, why))
	}
}

// abortAll is forget, and for what it has not been sent.
func (d *device) abortAll(why string) {
	d.abortSent(why)
	for _, c := range d.queue {
		d.client.Peer().Drop("undelivered")
		d.answer(c, failure(codes.ServiceUnavailable, why))
	}
	d.queue, d.due = nil, 0
}

// Ended implements coapnet.Device. There is no client any more that could publish.
func (d *device) Ended() {
	delete(d.g.devices, d.deviceKey)
	delete(d.g.locations, d.location)
	if d.g.proven[d.endpoint] == d {
		delete(d.g.proven, d.endpoint)
	}
	d.abortAll("")
}

var _ coapnet.Device = (*device)(nil)
