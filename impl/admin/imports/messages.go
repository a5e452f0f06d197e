package imports

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
)

// now returns the time of the cluster.
func (b *batch) now() time.Time { return b.engine.ClusterTime(time.Now()) }

// message converts an imported message. It rejects any message that a client could not have published.
func (b *batch) message(in api.ImportMessage) (*engine.Message, error) {
	m := &engine.Message{
		Topic: in.Topic, Payload: in.Payload, QoS: packet.QoS(in.Qos), Retain: in.Retain, From: in.From,
		Properties: in.Properties, At: b.now(),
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
		return nil, errors.New("a message has an invalid topic, QoS or publisher")
	}
	if !packet.Properties(m.Properties).Valid() {
		return nil, errors.New("a message has invalid properties")
	}
	return m, nil
}

func (b *batch) retained(in api.ImportMessage) {
	m, err := b.message(in)
	switch now := b.now(); {
	case err != nil:
	case len(m.Payload) == 0:
		err = errors.New("the retained message has no payload")
	case m.Expired(now):
		err = errKept
	default:
		if m.HasExpiry { // the retainer counts the expiry from now
			m.Expiry, m.At = m.Expiry-uint32(now.Sub(m.At).Seconds()), now
		}
		err = b.retain(m)
	}
	b.count("retained", in.Topic, 1, err)
}

func (b *batch) retain(m *engine.Message) error {
	it := item{id: identify("retained", m.Topic), source: fingerprintOf(m.Payload), volatile: b.volatile}
	old := b.engine.RetainedOf(m.Topic)
	if old != nil {
		it.here = fingerprintOf(old.Payload)
		it.same = it.here == it.source
	}
	it.put = func() (fingerprint, error) { return it.source, b.engine.Retain(m) }
	// A bridge with MQTT 3.1.1 may have delivered the same message first, without its properties.
	if it.same && hasProperties(m) && !hasProperties(old) {
		if _, err := it.put(); err != nil {
			return err
		}
	}
	return b.reconcile(it)
}

func hasProperties(m *engine.Message) bool { return m.HasExpiry || len(m.Properties) > 0 }

func (b *batch) delayed(d api.ImportDelayed) {
	id := identity(digest(fmt.Appendf(nil, "delayed %d %d", d.Due.Unix(), d.Twin), []byte(d.Message.Topic), d.Message.Payload))
	m, err := b.message(d.Message)
	if _, imported := b.receipts[id]; err == nil && !imported { // never import twice: the first copy may have been published already
		if err = b.engine.Delay(m, m.Topic, d.Due); err != nil {
			err = fmt.Errorf("the delayed_publish plugin is not loaded or has reached its limit: %w", err)
		} else {
			b.addReceipt(id, receipt{here: present})
		}
	}
	b.count("delayed", d.Message.Topic, 1, err)
}

func (b *batch) session(ctx context.Context, in api.ImportSession) {
	got, ended, err := b.importSession(ctx, in)
	name, missing := in.ClientId, cmp.Or(err, errors.New("the session was only partly imported: check the limits of its zone"))
	b.count("sessions", name, 1, err)
	b.count("subscriptions", name, got.Subscriptions, nil)
	b.count("subscriptions", name, len(in.Subscriptions)-got.Subscriptions, missing)
	imported := b.receipts[identify("session", name)].here == present
	if errors.Is(err, errKept) && !imported && (in.Ends == nil || in.Ends.After(b.now())) {
		missing = errors.New("the client connected before its session was imported, so its queued messages at the source were not imported")
	}
	b.count("queued", name, got.Queued, nil)
	b.count("queued", name, ended, errKept)
	b.count("queued", name, len(in.Queue)-got.Queued-ended, missing)
}

// importSession imports a session. It also returns the number of queued messages that had expired.
func (b *batch) importSession(ctx context.Context, in api.ImportSession) (none engine.Imported, ended int, err error) {
	id, now := identify("session", in.ClientId), b.now()
	// A session that has expired here was not deleted. If the source still has it, its client has returned there.
	if _, exists := b.engine.Session(in.ClientId); !exists && b.imported(id) && !b.receipts[id].expired(now) || in.Ends != nil && in.Ends.Before(now) {
		return none, 0, errKept
	}
	s := engine.ImportedSession{ClientID: in.ClientId, Username: in.Username, Parts: map[string]engine.Parts{}, IsPaced: b.pagesQueues}
	if in.Ends != nil {
		s.Ends = *in.Ends
	}
	for _, u := range in.Subscriptions {
		sub := engine.Subscription{
			Filter: u.Filter, Share: u.Share, QoS: packet.QoS(u.Qos), NoLocal: u.NoLocal,
			RetainAsPublished: u.RetainAsPublished, RetainHandling: u.RetainHandling, ID: u.Id,
		}
		s.Subscriptions, s.Parts[sub.Name()] = append(s.Subscriptions, sub), engine.NewParts(slices.Clone(u.Parts))
	}
	for _, q := range in.Queue {
		switch m, err := b.message(q); {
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
		got, err, r.source = none, errKept, expiryMark(nil)
	} else {
		r = receipt{expiryMark(in.Ends), present}
	}
	b.addReceipt(id, r)
	return got, ended, err
}
