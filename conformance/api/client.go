package api

import (
	"context"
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

func connect(ctx context.Context, addr string, s mqttSpec) (*mqttClient, error) {
	var d net.Dialer
	conn, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("connect %s: %w", s.ID, err)
	}
	c, err := testclient.Over(conn, packet.Connect{
		Version: packet.Version(s.Version), ClientID: s.ID, CleanStart: s.Clean, KeepAlive: uint16(s.KeepAlive),
		HasUsername: s.Username != "", Username: s.Username,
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
func (c *mqttClient) leave(ctx context.Context, addr string) error {
	c.Leave()
	if c.spec.Clean {
		return nil
	}
	s := c.spec
	s.Clean = true
	again, err := connect(ctx, addr, s)
	if err != nil {
		return err
	}
	again.Leave()
	return nil
}
