package rules

import (
	"cmp"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
)

// A node with a setting for origins stores the origin in the message. Without one, a rule derives it from the publisher, which is possible
// only while the message is live. An input that is queued therefore records the derived value.

// originField is the field that says where a message was first published. "*" does not select it.
const originField = rulesql.OriginField

// unnamedSite stands for a site whose name was too long to be stored. An empty name would mean a local message.
const unnamedSite = "client/"

// origin returns the origin that the message got when it arrived, or else what is known of its publisher.
func (in *input) origin() rulesql.Value {
	if in.knownOrigin.Kind() == rulesql.Object {
		return in.knownOrigin
	}
	m := in.m
	o, isStored := engine.OriginOf(m)
	if !isStored {
		o = engine.Origin{Time: m.At, ClientID: m.From}
	}
	if !isStored && !in.recorded && in.event == rulesql.MessagePublish { // later, the ID would differ and the client may be another
		o.ID = in.messageField("id").Str()
		if in.e.env.Engine.HasVerifiedUsername(m) {
			o.Username = m.Username
		}
	}
	in.knownOrigin = originValue(o)
	return in.knownOrigin
}

func originValue(o engine.Origin) rulesql.Value {
	site, sites := "", make([]rulesql.Value, len(o.Sites))
	for i, name := range o.Sites {
		site = cmp.Or(name, unnamedSite)
		sites[i] = str(site)
	}
	fields := []rulesql.Member{
		field("clientid", str(o.ClientID)), field("timestamp", number(o.Time.UnixMilli())), field("site", str(site)), field("sites", rulesql.ArrayValue(sites...)),
	}
	if o.ID != "" {
		fields = append(fields, field("id", str(o.ID)))
	}
	if o.Username != "" {
		fields = append(fields, field("username", str(o.Username)))
	}
	return object(fields...)
}

// hasStoredOrigin reports whether the input has a message that got an origin when it arrived.
func (in *input) hasStoredOrigin() bool {
	return in.m != nil && len(engine.PublisherProperties(in.m)) < len(in.m.Properties)
}

// hasOrigin reports whether the origin is known without being derived: it is stored in the message, has been recorded, or has been read.
func (in *input) hasOrigin() bool {
	return in.knownOrigin.Kind() == rulesql.Object || in.hasStoredOrigin()
}

// mustRecordOrigin reports whether the input needs its origin as a field in the queue of r. A dead letter needs it even if r does not read
// it, because the corrected rule may. A source queues all its messages, so it saves those bytes.
func (in *input) mustRecordOrigin(r *rule) bool {
	switch {
	case in.m == nil, in.hasStoredOrigin():
		return false
	case in.recorded:
		return in.hasOrigin()
	}
	return r.readsOrigin || !in.fromSource
}

// origin returns the origin of a sample that does not state one. It is that of a local publisher whose username is verified.
func (in *sampleInput) origin(d rulesql.Dialect) rulesql.Value {
	return originValue(engine.Origin{
		Time: time.UnixMilli(in.Field("timestamp", d).Int()), ID: in.Field("id", d).Str(),
		ClientID: in.client.ClientID, Username: in.Field("username", d).Str(),
	})
}
