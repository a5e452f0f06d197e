// Package sparkplug is the plugin that makes the broker a Sparkplug Aware MQTT Server. It retains each NBIRTH and DBIRTH on
// $sparkplug/certificates/ followed by its topic. Retained messages are persisted and copied to all nodes. The rule engine reads the
// names and data types of metrics from them, unless the plugin has recorded a [spbsession.Doubt].
package sparkplug

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/eventalarm"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/spbtopic"
)

// Descriptor describes the plugin.
func Descriptor() plugins.Descriptor {
	return plugins.Descriptor{
		Name:        spbtopic.Plugin,
		Description: "Sparkplug birth certificates",
		New:         func() plugins.Plugin { return new(certificates) },

		NoAccessControl: true,
	}
}

type certificates struct {
	engine *engine.Engine
	log    *slog.Logger
	alarms *eventalarm.Set
	remove func()

	started  time.Time
	sessions sessions
}

// Start implements plugins.Plugin.
func (c *certificates) Start(_ context.Context, env plugins.Env) error {
	c.engine, c.log, c.alarms = env.Engine, loglimit.Logger(env.Logger, 5, 10*time.Second), eventalarm.New(env.Engine)
	c.started, c.sessions.all = c.engine.ClusterTime(time.Now()), map[string]session{}
	c.engine.SetImpliedFilters(birthFilters)
	c.remove = c.engine.AddHooks(spbtopic.Plugin, engine.Hooks{
		Publish: protect, Accepted: c.observe,
		Foresee: func(m *engine.Message) (handled bool, code packet.ReasonCode, why string) {
			if handled, code = protect(m); code.Failed() {
				why = "clients cannot publish below " + spbtopic.Root + "/"
			}
			return handled, code, why
		},
	})
	return nil
}

// Stop implements plugins.Plugin. The certificates remain as ordinary retained messages.
func (c *certificates) Stop(context.Context) error {
	c.remove()
	c.engine.SetImpliedFilters(nil)
	c.alarms.Close()
	return nil
}

// protect keeps clients from forging certificates.
func protect(m *engine.Message) (handled bool, code packet.ReasonCode) {
	if !m.Inside && spbtopic.IsReserved(m.Topic) {
		return false, packet.NotAuthorized
	}
	return false, packet.Success
}

// observe sees each message before the rules do.
func (c *certificates) observe(m *engine.Message) {
	if !strings.Contains(m.Topic, spbtopic.Namespace) {
		return
	}
	t, ok := spbtopic.Parse(m.Topic)
	if !ok || t.IsCommand() {
		return
	}
	if spbtopic.IsReserved(t.Prefix) {
		var isCertificate bool
		t.Prefix, isCertificate = strings.CutSuffix(t.Prefix, spbtopic.Root+"/"+spbtopic.Certificates+"/")
		if isCertificate && m.Retain && t.Type == "NBIRTH" {
			c.begin(t, m.From)
		}
		return
	}
	if t.IsBirth() && spbtopic.MayHaveCertificates(t.Prefix) {
		c.store(t, m)
	}
	c.follow(t, m)
}

// store publishes the certificate of a birth. It is retained before the birth itself is routed, and so before the publisher's
// next message is read.
func (c *certificates) store(t spbtopic.Topic, m *engine.Message) {
	// With QoS 1, a limit gives an error. From makes the certificate count toward the publisher's share of the store.
	name := t.Certificate()
	var err error = engine.ErrBadTopic
	if len(name) <= packet.MaxString {
		certificate := engine.Message{Topic: name, Payload: m.Payload, Properties: c.propertiesOf(t, m), QoS: 1, Retain: true, From: m.From, At: m.At}
		// A node that is catching up with its cluster refuses QoS 1, and the edge node would not repeat its birth.
		if _, err = c.engine.Publish(&certificate); errors.Is(err, packet.ServerUnavailable) {
			certificate.QoS = 0
			_, err = c.engine.Publish(&certificate)
		}
	}
	if stored := c.engine.RetainedOf(name); err == nil && len(m.Payload) > 0 && (stored == nil || !stored.At.After(m.At) && string(stored.Payload) != string(m.Payload)) {
		err = errors.New("the retainer did not keep it: check that the plugin retainer is loaded")
	} else if errors.Is(err, packet.QuotaExceeded) {
		err = errors.New("it exceeds a limit of the retainer, a quota, a queue or the store")
	}
	if err != nil {
		c.engine.CleanRetained(name) // the previous certificate would give the new aliases wrong names
		c.log.Warn("birth certificate not stored", "topic", m.Topic, "clientid", m.From, "err", err)
		c.alarms.Raise(alarm.SparkplugBirthRefused.New(fmt.Sprintf("the birth on %.200q was not stored: %v", m.Topic, err)))
	}
}

// birthFilters returns the filter for the births whose certificates a filter receives. Only a filter with the level $sparkplug needs
// one: a + does not stand for that level (see topic.Hidden), and a # that does matches the births too.
func birthFilters(filter string) []string {
	if !strings.Contains(filter, spbtopic.Root) { // the engine also asks about the topic of each checked delivery
		return nil
	}
	levels := strings.Split(filter, "/")
	i := slices.Index(levels, spbtopic.Root)
	if i < 0 || !spbtopic.MayHaveCertificates(strings.Join(levels[:i], "/")+"/") || !matchesCertificates(levels[i:]) {
		return nil
	}
	below := []string{"#"}
	if len(levels) > i+3 {
		below = levels[i+3:]
	}
	return []string{strings.Join(slices.Concat(levels[:i], []string{spbtopic.Namespace}, below), "/")}
}

// maxCertificateLevels is the number of levels of $sparkplug/certificates/spBv1.0/GROUP/DBIRTH/EDGE/DEVICE.
const maxCertificateLevels = 7

// matchesCertificates reports whether the levels of a filter match the topic of any certificate or doubt without a prefix.
func matchesCertificates(levels []string) bool {
	for i, level := range levels {
		switch {
		case level == "#":
			return true
		case level == "+", i == 1 && level == spbtopic.Doubts:
		case i < 3 && level != [...]string{spbtopic.Root, spbtopic.Certificates, spbtopic.Namespace}[i], i == 4 && level != "NBIRTH" && level != "DBIRTH":
			return false
		}
	}
	return len(levels) == maxCertificateLevels-1 || len(levels) == maxCertificateLevels
}
