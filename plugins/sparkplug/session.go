package sparkplug

import (
	"cmp"
	"encoding/json"
	"maps"
	"sync"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/spbsession"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/spbtopic"
)

// sessions has the edge nodes that publish on this node, by the topics of their certificates. The limits of the retainer bound them.
type sessions struct {
	mu    sync.Mutex // guards the fields below
	all   map[string]spbsession.Session
	swept int // the number of sessions after the latest sweep
}

// update changes a session, and reports whether it has existed before.
func (t *sessions) update(e *engine.Engine, certificate string, change func(*spbsession.Session)) (existed bool) {
	const minSweep = 1024
	t.mu.Lock()
	defer t.mu.Unlock()
	s, existed := t.all[certificate]
	if !existed && len(t.all) > max(2*t.swept, minSweep) {
		maps.DeleteFunc(t.all, func(name string, _ spbsession.Session) bool { return e.RetainedOf(name) == nil })
		t.swept = len(t.all)
	}
	change(&s)
	t.all[certificate] = s
	return existed
}

// begin starts a session, because the certificate of its NBIRTH has arrived from this plugin or through a bridge.
func (c *certificates) begin(edge spbtopic.Topic) {
	c.sessions.update(c.engine, edge.Certificate(), func(s *spbsession.Session) { *s = spbsession.Session{} })
	if name := edge.Doubt(); c.engine.RetainedOf(name) != nil {
		c.engine.CleanRetained(name)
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
	var gap bool
	followed := c.sessions.update(c.engine, name, func(s *spbsession.Session) { gap = s.Advance(header.Seq) })
	if gap || (!followed && c.mayHaveMissed(m)) {
		c.recordDoubt(t, m, birth, spbsession.Doubt{Gap: m.At.UnixMilli()})
	}
}

// mayHaveMissed reports whether the first message that this plugin sees of an edge node may follow a birth that no node has stored.
func (c *certificates) mayHaveMissed(m *engine.Message) bool {
	client, connected := c.engine.Client(m.From)
	return m.Inside || !connected || client.Bridge || client.ConnectedAt.Before(c.started)
}

// recordDoubt adds the times of more to the doubt about a birth, because of the message m.
func (c *certificates) recordDoubt(t spbtopic.Topic, m, birth *engine.Message, more spbsession.Doubt) {
	old := spbsession.DoubtOf(c.engine, t, spbsession.Checksum(birth.Payload))
	d := spbsession.Doubt{old.Birth, cmp.Or(old.Gap, more.Gap), cmp.Or(old.Death, more.Death)}
	if d == old {
		return
	}
	text, _ := json.Marshal(d) // numbers always encode
	if err := c.engine.Retain(&engine.Message{Topic: t.Doubt(), Payload: text, QoS: 1, From: m.From}); err != nil {
		c.engine.CleanRetained(birth.Topic) // it would be trusted
		c.log.Warn("birth certificate removed: cannot record that it is outdated", "topic", birth.Topic, "err", err)
	}
}
