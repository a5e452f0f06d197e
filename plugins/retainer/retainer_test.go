package retainer

import (
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

func TestOversizedMessageRemovesPrevious(t *testing.T) {
	b := plugintest.Start(t, Descriptor(), "retainer.max_payload_size=4")
	c := b.Connect(plugintest.Anonymous("c"))
	c.Publish("r", "old", true)
	c.Publish("r", "too large", true)
	c.Subscribe("r")
	c.WantNothing("the previous message is out of date")
}

// TestRetained keeps messages up to the limits, which may change meanwhile, and for a time.
func TestRetained(t *testing.T) {
	b := plugintest.Start(t, Descriptor(), "retainer.expiry_interval=1h", "retainer.max_payload_size=4")
	p := b.Connect(plugintest.Anonymous("p"))
	late := func() *plugintest.Client {
		c := b.Connect(plugintest.Anonymous("late"))
		c.Subscribe("r/#")
		return c
	}
	p.Publish("r/1", "kept", true)
	p.Publish("r/big", "12345", true)
	c := late()
	c.Want("r/1", "kept")
	c.WantNothing("the payload of r/big is above the limit")

	b.Configure(map[string]string{"retainer.max_retained_messages": "1", "retainer.expiry_interval": "1h"})
	p.Publish("r/big", "12345", true)
	c.Want("r/big", "12345") // it is routed all the same
	c = late()
	c.Want("r/1", "kept")
	c.WantNothing("there is room for one message")

	b.Pass(time.Hour + time.Second)
	late().WantNothing("it is older than an hour")
}
