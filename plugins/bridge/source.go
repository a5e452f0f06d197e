package bridge

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// cutSource splits a local topic of the form $bridges/mqtt:NAME/TOPIC into mqtt:NAME and TOPIC.
func cutSource(name string) (source, rest string, ok bool) {
	if !strings.HasPrefix(name, plugins.SourcePrefix+"mqtt:") {
		return "", "", false
	}
	return strings.Cut(name[len(plugins.SourcePrefix):], "/")
}

// hookSources diverts the incoming messages that are mounted below a source to the rules, until remove is called. A hook consumes them
// before routing, so no subscriber gets them, whatever the access rules allow.
func (c *client) hookSources() (remove func()) {
	isSource := func(m mapping) bool { _, _, ok := cutSource(m.mount); return ok }
	if !slices.ContainsFunc(c.settings.inMappings, isSource) {
		return func() {}
	}
	return c.env.Engine.AddHooks(name, engine.Hooks{
		Publish: c.divertToRules, DollarOnly: true,
		Foresee: func(*engine.Message) (bool, packet.ReasonCode, string) { return false, packet.Success, "" },
	})
}

func (c *client) divertToRules(m *engine.Message) (handled bool, code packet.ReasonCode) {
	source, remoteTopic, ok := cutSource(m.Topic)
	if !ok || !m.Inside || m.From != c.queue.ClientID() {
		return false, packet.Success
	}
	c.mu.Lock()
	server := c.address
	c.mu.Unlock()
	if _, hostPort, isURL := strings.Cut(server, "://"); isURL {
		server = hostPort
	}
	err := fmt.Errorf("the rule engine is not running: %w", packet.QuotaExceeded)
	if rules := c.env.SourceReceiver(); rules != nil {
		err = rules.ReceiveFromSource(plugins.SourceMessage{Source: source, Server: server, Topic: remoteTopic, Message: m})
	}
	switch {
	case m.QoS > 0 && errors.Is(err, packet.QuotaExceeded):
		c.queue.Failed(err)
		return true, packet.QuotaExceeded
	case err != nil:
		c.queue.DropMessage(m.Topic, err)
	}
	return true, packet.Success
}
