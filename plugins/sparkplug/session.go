package sparkplug

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"sync"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/spbsession"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/spbtopic"
)

// maxOutages limits the outages that are retained for one edge node.
const maxOutages = 64

type session struct {
	spbsession.Session
	bridge int64 // the result of bridgeConnection for the latest message
}

// sessions has the edge nodes that publish on this node, by the topics of their certificates. The limits of the retainer bound them.
type sessions struct {
	mu    sync.Mutex // guards the fields below
	all   map[string]session
	swept int // the number of sessions after the latest sweep
}

// update changes a session, and reports whether it has existed before.
func (t *sessions) update(e *engine.Engine, certificate string, change func(*session)) (existed bool) {
	const minSweep = 1024
	t.mu.Lock()
	defer t.mu.Unlock()
	s, existed := t.all[certificate]
	if !existed && len(t.all) > max(2*t.swept, minSweep) {
		maps.DeleteFunc(t.all, func(name string, _ session) bool { return e.RetainedOf(name) == nil })
		t.swept = len(t.all)
	}
	change(&s)
	t.all[certificate] = s
	return existed
}

// begin starts a session, because the certificate of its NBIRTH has arrived from this plugin or through a bridge.
func (c *certificates) begin(edge spbtopic.Topic, from string) {
	c.sessions.update(c.engine, edge.Certificate(), func(s *session) { *s = session{} })
	if c.engine.RetainedOf(edge.Doubt()) == nil {
		return
	}
	old, _ := spbsession.DoubtOf(c.engine, edge, 0) // an unreadable record has no outages, and is removed
	if len(old.Outages) == 0 || c.retainDoubt(edge, from, spbsession.Doubt{Outages: old.Outages}) != nil {
		c.engine.CleanRetained(edge.Doubt())
	}
}

// follow checks that a message of an edge node continues its session.
func (c *certificates) follow(t spbtopic.Topic, m *engine.Message) {
	name := t.EdgeNode().Certificate()
	birth := c.engine.RetainedOf(name)
	if birth == nil {
		return
	}
	isDeath := t.Type == "NDEATH"
	header := rulesql.ReadSparkplugHeader(m.Payload, isDeath)
	if isDeath {
		if spbsession.Ends(header, rulesql.ReadSparkplugHeader(birth.Payload, true)) {
			c.recordDoubt(t, m, birth, spbsession.Doubt{Death: m.At.UnixMilli()})
		}
		return
	}
	var gap, reconnected bool
	bridge, at := c.bridgeConnection(m), m.At.UnixMilli()
	followed := c.sessions.update(c.engine, name, func(s *session) {
		gap, reconnected = s.Advance(header.Seq, m.Payload), s.bridge != 0 && s.bridge != bridge
		s.bridge = bridge
	})
	if gap {
		c.recordDoubt(t, m, birth, spbsession.Doubt{Gap: at})
	} else if reconnected || (!followed && c.mayHaveMissed(m)) {
		c.recordDoubt(t, m, birth, spbsession.Doubt{Gap: at, Outages: []int64{at}})
	}
}

// bridgeConnection returns a number that changes when the bridge that has delivered m reconnects, or 0 if there is no bridge.
func (c *certificates) bridgeConnection(m *engine.Message) int64 {
	if !m.Inside {
		if client, _ := c.engine.Client(m.From); client.Bridge {
			return client.Connection
		}
		return 0
	}
	for _, o := range c.engine.Outboxes() {
		if o.ClientID() == m.From {
			return o.Listener().Info().Accepted
		}
	}
	return 0
}

// mayHaveMissed reports whether the first message that this plugin sees of an edge node may follow a birth that no node has stored.
func (c *certificates) mayHaveMissed(m *engine.Message) bool {
	client, connected := c.engine.Client(m.From)
	return m.Inside || !connected || client.Bridge || client.ConnectedAt.Before(c.started)
}

// recordDoubt adds the times of more to the doubt about a birth, because of the message m.
func (c *certificates) recordDoubt(t spbtopic.Topic, m, birth *engine.Message, more spbsession.Doubt) {
	old, readable := spbsession.DoubtOf(c.engine, t, spbsession.Checksum(birth.Payload))
	if !readable {
		return // a new record would put fewer messages in doubt
	}
	d := spbsession.Doubt{Birth: old.Birth, Gap: cmp.Or(old.Gap, more.Gap), Death: cmp.Or(old.Death, more.Death)}
	if d.Gap == old.Gap && d.Death == old.Death {
		return
	}
	d.Outages = slices.Concat(old.Outages, more.Outages)
	d.Outages = d.Outages[max(len(d.Outages)-maxOutages, 0):]
	if err := c.retainDoubt(t, m.From, d); err != nil {
		c.engine.CleanRetained(birth.Topic) // it would be trusted
		c.log.Warn("birth certificate removed: cannot record that it is outdated", "topic", birth.Topic, "err", err)
	}
}

func (c *certificates) retainDoubt(edge spbtopic.Topic, from string, d spbsession.Doubt) error {
	text, _ := json.Marshal(d) // numbers always encode
	return c.engine.Retain(&engine.Message{Topic: edge.Doubt(), Payload: text, QoS: 1, From: from})
}

// propertiesOf returns the properties for the certificate of the birth m. Certificates are ordered by their timestamps, so a DBIRTH
// from a device with a slower clock needs a mark.
func (c *certificates) propertiesOf(t spbtopic.Topic, m *engine.Message) []byte {
	edge := c.engine.RetainedOf(t.EdgeNode().Certificate())
	if t.Device == "" || edge == nil {
		return m.Properties
	}
	if rulesql.ReadSparkplugHeader(m.Payload, false).Timestamp >= rulesql.ReadSparkplugHeader(edge.Payload, false).Timestamp {
		return m.Properties
	}
	return spbsession.MarkFollowing(m.Properties, spbsession.Checksum(edge.Payload))
}
