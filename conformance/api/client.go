package api

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
)

// mqttSpec describes a client that an example shows.
type mqttSpec struct {
	ID         string
	Username   string // "" for none
	KeepAlive  int    // seconds
	Version    uint   // 3 or 4
	Clean      bool
	ReplyTopic string // where it answers each message with "running", or ""
}

// mqttClient is one connection.
type mqttClient struct {
	*testclient.Client
	spec mqttSpec
}

// connect connects a client. The target's login, if it has one, replaces the username that the example shows.
func (t *Target) connect(ctx context.Context, s mqttSpec) (*mqttClient, error) {
	dialer := &net.Dialer{Timeout: requestTimeout}
	dial := dialer.DialContext
	if t.MQTTOverTLS {
		dial = (&tls.Dialer{NetDialer: dialer, Config: t.TLS}).DialContext
	}
	conn, err := dial(ctx, "tcp", t.MQTT)
	if err != nil {
		return nil, fmt.Errorf("connect %s: %w", s.ID, err)
	}
	username := cmp.Or(t.MQTTUser, s.Username)
	c, err := testclient.Over(conn, packet.Connect{
		Version: packet.Version(s.Version), ClientID: s.ID, CleanStart: s.Clean, KeepAlive: uint16(s.KeepAlive),
		HasUsername: username != "", Username: username, HasPassword: t.MQTTPassword != "", Password: []byte(t.MQTTPassword),
	})
	if err != nil {
		return nil, fmt.Errorf("connect %s: %w", s.ID, err)
	}
	m := &mqttClient{testclient.Run(c, uint16(s.KeepAlive)), s}
	go m.forget()
	return m, nil
}

// forget discards incoming messages, after a reply if the client gives one.
func (c *mqttClient) forget() {
	for {
		select {
		case <-c.Messages():
			if c.spec.ReplyTopic != "" {
				_ = c.Publish(c.spec.ReplyTopic, 0, false, "running") // the example then fails
			}
		case <-c.Over():
			return
		}
	}
}

// leave closes the connection and ends the session.
func (c *mqttClient) leave(ctx context.Context, t *Target) error {
	c.Leave()
	if c.spec.Clean {
		return nil
	}
	s := c.spec
	s.Clean = true
	again, err := t.connect(ctx, s)
	if err != nil {
		return err
	}
	again.Leave()
	return nil
}
