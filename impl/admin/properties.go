package admin

import (
	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// PropertiesOf returns the MQTT 5 properties of a message, or nil if it has none. It omits the stored origin, whose username is not
// for everyone who may read the topic.
func PropertiesOf(m *engine.Message) *api.StreamMessageProperties {
	p := engine.PublisherProperties(m)
	if len(p) == 0 && !m.HasExpiry {
		return nil
	}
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
