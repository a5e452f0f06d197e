package lwm2m

import (
	"hash/crc32"
	"net/netip"
	"slices"
	"time"

	"github.com/plgd-dev/go-coap/v3/message"
	"github.com/plgd-dev/go-coap/v3/message/codes"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/coapnet"
	"github.com/lacewing-mqtt/lacewing/plugins/lwm2m/internal/object"
)

// device is an LwM2M client, from its first registration request onward.
type device struct {
	deviceKey
	storedName string // the endpoint name with the prefix of its tenant, if any
	registration
	g        *gateway
	client   *coapnet.Client
	location string         // empty until the device is registered
	origin   netip.AddrPort // the address from which it registered
	retired  string         // why the registration is ending; empty while it lasts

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

func (d *device) objects() *object.Definitions { return d.g.objects.For(d.versions) }

// register subscribes to the device's command topic and then answers r. A device that registers again has lost its
// state, so commands in progress fail and observations end. Queued commands are still sent.
func (d *device) register(r *coapnet.Request, reg report) {
	filter := d.g.topic(commands, d.endpoint, r.Peer.Addr().Addr())
	if was := d.topic(commands); d.location != "" && was != filter {
		d.client.Unsubscribe(was)
	}
	id := crc32.ChecksumIEEE([]byte(filter))%packet.MaxSubscriptionID + 1 // tells it from the filters of earlier registrations
	d.client.Subscribe(packet.Subscription{Filter: filter, QoS: 1, NoLocal: true}, id, func(code codes.Code) {
		if d.retired != "" {
			r.Answer(codes.ServiceUnavailable)
			return
		}
		if code != codes.Empty {
			r.Refuse(code, "not authorized to subscribe to the command topic")
			if d.client.Resumed() {
				d.client.Close() // the commands stay in the session for a device that is authorized
			} else {
				d.client.Discard()
			}
			return
		}
		d.client.RemoveStale(id)
		d.abortSent("the device has registered again")
		if d.location == "" || d.origin != r.Peer.Addr() { // a new location, which the previous address does not know
			delete(d.g.locations, d.location)
			d.location, d.origin = d.g.newLocation(), r.Peer.Addr()
			d.g.locations[d.location] = d
		}
		if d.identity.Name != "" {
			d.g.proven[d.storedName] = d
		}
		r.Respond(coapnet.NewMessage(codes.Created, nil).WithStrings(message.LocationPath, "rd", d.location))
		d.publish(registrations, reg.message("register"))
		d.renew(reg)
	})
}

// handleUpdate handles a registration update or a deregistration.
func (d *device) handleUpdate(r *coapnet.Request) {
	if d.retired != "" {
		r.Answer(codes.NotFound)
		return
	}
	if r.Code == codes.DELETE {
		d.retire("the device has deregistered", func() {
			d.client.Discard()
			r.Answer(codes.Deleted)
		})
		return
	}
	reg, err := d.updatedBy(r, d.g)
	if err != nil {
		r.Refuse(codes.BadRequest, err.Error())
		return
	}
	r.Answer(codes.Changed)
	if reg.objects != nil {
		d.publish(updates, reg.message("update"))
	}
	d.renew(reg)
}

// renew restarts the lifetime, with a grace period for an update in transit, and sends the queued commands.
func (d *device) renew(reg report) {
	d.registration = reg.registration
	d.client.Live(d.lifetime, min(d.lifetime/10, coapnet.MaxTransmitWait))
	if d.g.autoObserve {
		d.observeAll(reg.objects)
	}
	d.Heard()
}

// Heard implements coapnet.PersistentDevice. A device in queue mode that sends a message is awake.
func (d *device) Heard() {
	d.awakeUntil = time.Now().Add(d.g.window)
	d.sendQueued()
}

// MayTakeOver implements coapnet.PersistentDevice. Only a device that has proven its endpoint name may.
func (d *device) MayTakeOver() bool { return d.g.tenants.provenName(d.identity) == d.endpoint }

// TimedOut implements coapnet.PersistentDevice.
func (d *device) TimedOut() {
	if d.retired == "" {
		d.retire("the registration has expired", d.client.Expire)
	}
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

// retire ends the registration. It fails all commands, including those in the queue of the session, and then calls
// disconnect.
func (d *device) retire(why string, disconnect func()) {
	d.unlist()
	d.retired = why
	d.abortSent(why)
	for _, c := range d.queue {
		d.drop(c, "undelivered", why)
	}
	d.queue, d.due = nil, 0
	d.client.WhenIdle(func(codes.Code) { disconnect() })
}

// unlist removes the device from the gateway's tables, unless another has taken its place.
func (d *device) unlist() {
	if d.g.devices[d.deviceKey] == d {
		delete(d.g.devices, d.deviceKey)
	}
	delete(d.g.locations, d.location)
	if d.g.proven[d.storedName] == d {
		delete(d.g.proven, d.storedName)
	}
}

// Ended implements coapnet.Device. The commands that the session keeps are sent after the device's next registration,
// on any node. The others fail.
func (d *device) Ended() {
	d.unlist()
	for _, o := range d.observations {
		o.end()
	}
	for _, c := range slices.Concat(d.open, d.queue) {
		if !c.delivery.InSession() {
			d.client.Peer().Drop("undelivered")
			d.client.PublishAfterEnd(d.topic(responses), c.reply(failure(codes.ServiceUnavailable, "the device has been disconnected"), nil))
		}
	}
	d.open, d.queue, d.due = nil, nil, 0
}

var _ coapnet.PersistentDevice = (*device)(nil)
