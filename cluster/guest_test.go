//go:build integration || !race

package cluster_test

import (
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func hello(id string, change []func(*packet.Connect)) packet.Connect {
	p := packet.Connect{ClientID: id, CleanStart: true}
	for _, x := range change {
		x(&p)
	}
	return p
}

// visit connects a client of MQTT 5.0 once, which answers by itself.
func (b *box) visit(id string, change ...func(*packet.Connect)) (*testclient.Client, error) {
	return testclient.Dial(b.MQTT, hello(id, change))
}

// knock connects a client once, which does what it is told.
func (b *box) knock(id string, change ...func(*packet.Connect)) (*testclient.Conn, error) {
	return testclient.Open(b.MQTT, hello(id, change))
}

// over reports the end of a connection, if it has come, and its reason.
func over(c *testclient.Client) (packet.ReasonCode, bool) {
	select {
	case <-c.Over():
		return c.Reason(), true
	default:
		return 0, false
	}
}

// ended gives the reason with which a connection was ended, whatever came before.
func ended(c *testclient.Conn) (packet.ReasonCode, error) {
	for end := time.Now().Add(testkit.Timeout); ; {
		p, err := c.Next(max(time.Until(end), 1))
		if err != nil {
			return 0, err
		}
		if d, ok := p.(*packet.Disconnect); ok {
			return d.Code, nil
		}
	}
}
