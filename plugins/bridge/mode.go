package bridge

import (
	"context"
	"errors"
	"fmt"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// This file decides whether an MQTT 3 connection has the bridge flag, and keeps the subscriptions at the remote broker in that mode.
// See "The bridge flag" in DESIGN.md.

// modeChoice is what a client remembers about the flag between two attempts.
type modeChoice struct {
	doubted bool // a connection without the flag has been given up, to try the flag once more
	logged  bool // the last connection had no flag
}

// doubtsFallback reports whether a connection that had to omit the flag is given up. If the remote session has subscriptions that were
// made with the flag, one failure was more likely a fault of the network, and does not justify renewing them.
func (c *client) doubtsFallback(isFallback, renews bool) bool {
	m := &c.mode
	if m.doubted = isFallback && renews && !m.doubted; m.doubted {
		return true
	}
	if isFallback && !m.logged {
		c.log.Info("remote broker refused the bridge flag; connected without it")
	}
	m.logged = isFallback
	return false
}

// recordMode records that all subscriptions have the mode of this connection.
func (r *relay) recordMode() {
	if r.renewing = false; len(r.wanted) > 0 && r.record.Flagged == r.remoteEchoes() {
		r.record.Flagged = !r.remoteEchoes()
		r.saveProgress(context.Background())
	}
}

// A remote broker echoes despite the flag if echoEvidence of the first echoSample messages that match a subscription come back.
const echoSample, echoEvidence = 16, 12

// echoCheck finds out whether a remote broker that has accepted the flag echoes messages all the same. It never drops a message.
type echoCheck struct {
	echoes
	sent, returned int
}

// sampleEcho records an outgoing message that must not come back.
func (r *relay) sampleEcho(p *packet.Publish) {
	if x := &r.echoCheck; r.flagged && x.sent < echoSample && matches(r.session.subscribed, p.Topic) {
		x.sent++
		x.expect(p)
	}
}

// checkEcho looks at an incoming message, and reports when the evidence is complete.
func (r *relay) checkEcho(p *packet.Publish) {
	if x := &r.echoCheck; x.consume(p) {
		if x.returned++; x.returned == echoEvidence {
			advice := fmt.Sprintf("set %s = mqttv5, or %s = off", r.keyName("proto_ver"), r.keyName("bridge_mode"))
			if r.settings.source == plugins.SourceAPI { // the configuration's keys do not apply to it
				advice = "run lacewing ctl bridges set " + r.name + " bridge_mode=off, or proto_ver=mqttv5"
			}
			r.setEchoing(errors.New("it ignores the bridge flag, so local subscribers get those messages twice; " + advice))
		}
	}
}

func (c *client) setEchoing(why error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.echoing = why
}
