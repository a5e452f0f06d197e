package stomp

import (
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/inproc"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

func (c *conn) send(f *frame) error {
	p, err := c.publication(f)
	if err != nil {
		return err
	}
	return c.doOrHold(f, step{publish: p, receipt: f.receipt()})
}

// publication converts a SEND to a PUBLISH and checks it against the zone's limits.
func (c *conn) publication(f *frame) (*packet.Publish, error) {
	destination, err := f.need("destination")
	if err != nil {
		return nil, err
	}
	if c.zone.ForeseePublish(destination, 0, false, 0) == packet.TopicNameInvalid {
		return nil, malformed("Invalid destination %.100q", destination)
	}
	p := &packet.Publish{Topic: []byte(destination), Payload: f.body}
	if kind := f.get("content-type"); kind != "" {
		p.Properties = p.Properties.AddContentType(kind)
	}
	for _, h := range f.headers {
		if !reserved(h.name) {
			p.Properties = p.Properties.AddUser(h.name, h.value)
		}
	}
	largest := *p
	largest.QoS = 1
	if largest.Size(packet.V5) > min(c.zone.MaxPacketSize, packet.MaxRemaining) {
		return nil, tooLong("Message")
	}
	return p, nil
}

// publish sends p to the engine. If confirmed is true, a RECEIPT depends on the result, so p is sent with QoS 1 where
// the zone allows that.
func (c *conn) publish(p *packet.Publish, r receipt, confirmed bool) error {
	if !confirmed {
		return c.sendToEngine(p)
	}
	if c.zone.MaxQoS > 0 {
		p.QoS, p.PacketID = 1, requestID
		return c.request(p, r)
	}
	if err := c.mayPublish(p); err != nil {
		return err
	}
	if err := c.sendToEngine(p); err != nil {
		return err
	}
	return c.confirm(r)
}

// mayPublish checks the access rules in advance. The engine checks them again when p is published.
func (c *conn) mayPublish(p *packet.Publish) error {
	info, ok := c.link.Client.Info()
	if !ok {
		return inproc.ErrClosed
	}
	answer := make(chan packet.ReasonCode, 1)
	c.engine.CheckAccess(&info, engine.ActionPublish, c.engine.MountTopic(info.Mountpoint, string(p.Topic)), func(code packet.ReasonCode) { answer <- code })
	select {
	case code := <-answer:
		return refusal(code)
	case <-c.ended:
		return inproc.ErrClosed
	}
}
