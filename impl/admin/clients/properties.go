package clients

import (
	"errors"
	"maps"
	"math"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
)

// applyProperties gives m the properties of a request, which has them in one of two forms.
func applyProperties(m *engine.Message, in api.NewMessage) error {
	raw := in.RawProperties
	if raw == nil {
		p := conv.Deref(in.Properties)
		var user []api.UserProperty
		for _, key := range slices.Sorted(maps.Keys(p.UserProperties)) {
			user = append(user, api.UserProperty{Key: key, Value: p.UserProperties[key]})
		}
		return setProperties(m, p, user)
	}
	p := api.MessageProperties{
		ContentType: raw.ContentType, CorrelationData: string(raw.CorrelationData),
		MessageExpiryInterval: raw.MessageExpiryInterval, ResponseTopic: raw.ResponseTopic,
	}
	switch expiry := conv.Deref(raw.MessageExpiryInterval); {
	case in.Properties != nil:
		return errors.New("a message can have properties or raw_properties, but not both")
	case expiry < 0 || expiry > math.MaxUint32:
		return errors.New("message_expiry_interval must be between 0 and 4294967295")
	case raw.PayloadFormatIndicator == 1:
		p.PayloadFormatIndicator = new(1)
	case raw.PayloadFormatIndicator != 0:
		return errors.New("payload_format_indicator must be 0 or 1")
	}
	return setProperties(m, p, raw.UserProperties)
}
