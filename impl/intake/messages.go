package intake

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
)

// message refuses what a client could not have published.
func message(in api.ImportMessage) (*engine.Message, error) {
	m := &engine.Message{
		Topic: in.Topic, Payload: in.Payload, QoS: packet.QoS(in.Qos), Retain: in.Retain, From: in.From,
		Properties: in.Properties, At: time.Now(),
	}
	if in.At != nil && in.At.Before(m.At) && in.At.Unix() > 0 {
		m.At = *in.At
	}
	if in.Expiry != nil {
		m.Expiry, m.HasExpiry = *in.Expiry, true
	}
	if in.Username != nil {
		m.Username, m.HasUsername = *in.Username, true
	}
	if !topic.ValidName(m.Topic) || !packet.ValidString([]byte(m.Topic)) ||
		!m.QoS.Valid() || max(len(m.From), len(m.Username)) > packet.MaxString {
		return nil, errors.New("topic, QoS or publisher of a message is not valid")
	}
	if !packet.Properties(m.Properties).Valid() {
		return nil, errors.New("the properties of a message are not valid")
	}
	return m, nil
}

func (b *batch) retained(in api.ImportMessage) {
	m, err := message(in)
	switch now := time.Now(); {
	case err != nil:
	case len(m.Payload) == 0:
		err = errors.New("it has no payload")
	case m.Expired(now):
		err = errKept
	default:
		if m.HasExpiry { // the retainer counts from now
			m.Expiry, m.At = m.Expiry-uint32(now.Sub(m.At).Seconds()), now
		}
		err = b.retain(m)
	}
	b.count("retained", in.Topic, 1, err)
}

func (b *batch) retain(m *engine.Message) error {
	it := item{id: identify("retained", m.Topic), source: markOf(m.Payload)}
	old := b.engine.RetainedOf(m.Topic)
	if old != nil {
		it.here = markOf(old.Payload)
		it.same = it.here == it.source
	}
	it.put = func() (mark, error) {
		err := b.engine.Retain(m)
		if err == nil && b.engine.RetainedOf(m.Topic) == old {
			err = errors.New("it is beyond retainer.max_payload_size or retainer.max_retained_messages")
		}
		return it.source, err
	}
	return b.settle(it)
}

func (b *batch) delayed(d api.ImportDelayed) {
	id := identity(digest(fmt.Appendf(nil, "delayed %d %d", d.Due.Unix(), d.Twin), []byte(d.Message.Topic), d.Message.Payload))
	m, err := message(d.Message)
	if _, came := b.receipts[id]; err == nil && !came { // never again: nobody knows whether it still waits
		if err = b.engine.Delay(m, m.Topic, d.Due); err != nil {
			err = fmt.Errorf("the plugin delayed_publish is not loaded, or at a limit: %w", err)
		} else {
			b.note(id, receipt{here: present})
		}
	}
	b.count("delayed", d.Message.Topic, 1, err)
}

func (b *batch) session(ctx context.Context, in api.ImportSession) {
	got, ended, err := b.importSession(ctx, in)
	name, lacking := in.ClientId, cmp.Or(err, errors.New("the session has not taken all: see the limits of its zone"))
	b.count("sessions", name, 1, err)
	b.count("subscriptions", name, got.Subscriptions, nil)
	b.count("subscriptions", name, len(in.Subscriptions)-got.Subscriptions, lacking)
	imported := b.receipts[identify("session", name)].here == present
	if errors.Is(err, errKept) && !imported && (in.Ends == nil || in.Ends.After(time.Now())) {
		lacking = errors.New("its client was here before its session: what waits for it at the source has not come")
	}
	b.count("queued", name, got.Queued, nil)
	b.count("queued", name, ended, errKept)
	b.count("queued", name, len(in.Queue)-got.Queued-ended, lacking)
}

// importSession also says of how many queued messages the time is over.
func (b *batch) importSession(ctx context.Context, in api.ImportSession) (none engine.Imported, ended int, err error) {
	id, now := identify("session", in.ClientId), time.Now()
	if _, there := b.engine.Session(in.ClientId); !there && b.came(id) || in.Ends != nil && in.Ends.Before(now) {
		return none, 0, errKept
	}
	s := engine.ImportedSession{ClientID: in.ClientId, Username: in.Username}
	if in.Ends != nil {
		s.Ends = *in.Ends
	}
	for _, u := range in.Subscriptions {
		s.Subscriptions = append(s.Subscriptions, engine.Subscription{
			Filter: u.Filter, Share: u.Share, QoS: packet.QoS(u.Qos), NoLocal: u.NoLocal,
			RetainAsPublished: u.RetainAsPublished, RetainHandling: u.RetainHandling, ID: u.Id,
		})
	}
	for _, q := range in.Queue {
		switch m, err := message(q); {
		case err != nil:
			return none, 0, err
		case m.Expired(now):
			ended++
		default:
			s.Queue = append(s.Queue, m)
		}
	}
	got, err := b.engine.ImportSession(ctx, s)
	if err != nil {
		return none, 0, err
	}
	r := b.receipts[id]
	if got.InUse {
		got, err = none, errKept
	} else {
		r.here = present
	}
	b.note(id, r)
	return got, ended, err
}
