package bridge_test

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/bridge/bridgetest"
)

func TestMappings(t *testing.T) {
	far := bridgetest.NewRemote(t)
	b := start(t, bridgetest.Settings(far.Address, "forwards=home/#,R/#", "mountpoint=solar/", "mapping.10=home/#,home/,rest/",
		"mapping.2=home/alarm,home/alarm,cloud/alarm", "subscription.1.topic=cmd/#", "receive_mapping.1=cmd/a/#,cmd/a/,in/")...)
	far.Accept(packet.V311, packet.Connack{})
	far.Grant(1)
	b.await(plugins.StateRunning)
	local := b.connect("in/#", "cmd/#")
	for from, to := range map[string]string{"R/1": "solar/R/1", "home/alarm": "cloud/alarm", "home/door": "rest/door"} {
		local.say(from, 1, from)
		m := far.Want(from)
		if string(m.Topic) != to {
			t.Errorf("%s arrives on %s, want %s", from, m.Topic, to)
		}
		far.Ack(packet.TypePuback, m.PacketID)
	}
	for from, to := range map[string]string{"cmd/a/1": "in/1", "cmd/b": "cmd/b"} {
		far.MustSend(bridgetest.Message(from, from, 0, 0))
		local.want(to, 0, from)
	}
}
