package connectors

import (
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
)

// The limits of the decoded payloads of one response.
const (
	maxDecodedBytes = 4 << 20
	maxDecodeTime   = time.Second
)

// Place says where a message is recorded.
type Place = rules.Place

// PayloadDecoder decodes the payloads of one response.
type PayloadDecoder struct {
	engine   *rules.Engine // nil if nothing is decoded
	room     int
	deadline time.Time
}

// PayloadDecoder returns a decoder, which does nothing unless wanted is set.
func (s *Rules) PayloadDecoder(wanted bool) *PayloadDecoder {
	if !wanted {
		return &PayloadDecoder{}
	}
	return &PayloadDecoder{rules.Of(s.cluster.Plugins), maxDecodedBytes, time.Now().Add(maxDecodeTime)}
}

// Decode returns the decoded form of a payload whose complete size is size. It returns nil if the format is unknown, and for the
// rest of a response that has reached its limits.
func (p *PayloadDecoder) Decode(topic string, payload []byte, size int, at time.Time, place Place) *api.DecodedPayload {
	if p.engine == nil || p.room <= 0 || time.Now().After(p.deadline) {
		return nil
	}
	d, known := p.engine.Decode(topic, payload, at, place)
	out := &api.DecodedPayload{Format: d.Format, Warning: d.Warning}
	switch {
	case !known:
		return nil
	case len(payload) < size: // a prefix of a Protobuf message may be valid too
		out.Error = "the payload is too large to decode here"
	case d.Err != nil:
		out.Error = d.Err.Error()
	case d.Format == rules.FormatSparkplug:
		out.Json, out.Values = string(d.JSON), string(d.Values)
		for _, s := range d.Samples {
			out.Samples = append(out.Samples, api.DecodedSamples{At: s.At.UTC(), Values: string(s.Values)})
			p.room -= len(s.Values)
		}
	default:
		out.Json = string(d.JSON)
	}
	p.room -= len(out.Json) + len(out.Values)
	return out
}
