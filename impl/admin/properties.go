package admin

import (
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// PropertiesOf returns the MQTT 5 properties of a message, or nil if it has none.
func PropertiesOf(m *engine.Message) *api.StreamMessageProperties {
	if len(m.Properties) == 0 && !m.HasExpiry {
		return nil
	}
	p := packet.Properties(m.Properties)
	out := &api.StreamMessageProperties{ContentType: string(p.ContentType()), CorrelationData: p.CorrelationData(), ResponseTopic: string(p.ResponseTopic())}
	if p.UTF8Payload() {
		out.PayloadFormatIndicator = 1
	}
	if m.HasExpiry {
		out.MessageExpiryInterval = new(int64(m.Expiry))
	}
	for key, value := range p.User() {
		out.UserProperties = append(out.UserProperties, api.UserProperty{Key: string(key), Value: string(value)})
	}
	return out
}
