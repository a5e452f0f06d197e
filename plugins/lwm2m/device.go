package lwm2m

import (
	"net/netip"
	"time"

	"github.com/plgd-dev/go-coap/v3/message"
	"github.com/plgd-dev/go-coap/v3/message/codes"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/coapnet"
)

// device is an LwM2M client, from its first registration request onward.
type device struct {
	deviceKey
	registration
	g        *gateway
	client   *coapnet.Client
	location string         // empty until the device is registered
	origin   netip.AddrPort // the address from which it registered

	awakeUntil   time.Time               // in queue mode, when the device goes back to sleep
	queue        []*command              // commands that have not been sent yet
	due          int                     // how many queued commands may be sent now; the others wait for the next update
	sending      *command                // the command that has not been acknowledged yet
	open         []*command              // commands that have been sent and not answered
	observations map[string]*observation // by path
}

// connectPacket returns the CONNECT for the device. It has a client ID and no credentials.
func (d *device) connectPacket(lifetime time.Duration) packet.Connect {
	return packet.Connect{ClientID: d.endpoint, KeepAlive: uint16(min(lifetime/time.Second, 1<<16-1))}
}

func (d *device) topic(c channel) string { return d.g.topic(c, d.endpoint, d.origin.Addr()) }

// register subscribes to the device's command topic and then answers r. A device that registers again has lost its
// state, so commands in progress fail and observations end. Queued commands are still sent.
func (d *device) register(r *coapnet.Request, reg report) {
	filter := d.g.topic(commands, d.endpoint, r.Peer.Addr().Addr())
	if was := d.topic(commands); d.location != "" && was != filter {
		d.client.Unsubscribe(was)
	}
	d.client.Subscribe(packet.Subscription{Filter: filter, NoLocal: true}, 0, func(code codes.Code) {
		if code != codes.Empty {
			r.Refuse(code, "not authorized to subscribe to the command topic")
			d.client.Close()
			return
		}
		d.abortSent("the device has registered again")
		if d.origin != r.Peer.Addr() { // a new location, which the previous address does not know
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

// handleUpdate handles a registration update or a deregistration.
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

// renew restarts the lifetime, with a grace period for an update in transit, and sends the queued commands.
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

// abortSent ends the observations and fails the commands that have been sent.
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

// abortAll is like abortSent, and also fails the queued commands.
func (d *device) abortAll(why string) {
	d.abortSent(why)
	for _, c := range d.queue {
		d.client.Peer().Drop("undelivered")
		d.answer(c, failure(codes.ServiceUnavailable, why))
	}
	d.queue, d.due = nil, 0
}

// Ended implements coapnet.Device. The client is gone, so the failures of its commands are not published.
func (d *device) Ended() {
	delete(d.g.devices, d.deviceKey)
	delete(d.g.locations, d.location)
	if d.g.proven[d.endpoint] == d {
		delete(d.g.proven, d.endpoint)
	}
	d.abortAll("")
}

var _ coapnet.Device = (*device)(nil)
