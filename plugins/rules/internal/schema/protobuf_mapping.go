package schema

import (
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
)

// This file has the standard JSON mapping. It never fails: what has no standard form keeps its declared fields.

// mapScalar converts the scalars whose standard form differs from the plain one.
func mapScalar(f protoreflect.FieldDescriptor, v protoreflect.Value) (_ rulesql.Value, ok bool) {
	switch x := v.Interface().(type) {
	case int64:
		return rulesql.QuotedInt(x), true
	case uint64:
		return rulesql.QuotedUint(x), true
	case float32:
		return mapFloat(v.Float(), rulesql.SingleValue(x)), true
	case float64:
		return mapFloat(x, rulesql.DoubleValue(x)), true
	case protoreflect.EnumNumber:
		return rulesql.NullValue(), f.Enum().FullName() == "google.protobuf.NullValue"
	}
	return rulesql.Value{}, false
}

func mapFloat(x float64, plain rulesql.Value) rulesql.Value {
	switch f := plain.Float(); {
	case math.IsNaN(x):
		return rulesql.StringValue("NaN")
	case math.IsInf(x, 1):
		return rulesql.StringValue("Infinity")
	case math.IsInf(x, -1):
		return rulesql.StringValue("-Infinity")
	case f == math.Trunc(f) && math.Abs(f) < 1<<63: // it is written without a fraction
		return rulesql.IntValue(int64(f))
	}
	return plain
}

// wellKnownName returns the name of a type that has a form of its own, or "".
func wellKnownName(d protoreflect.MessageDescriptor) string {
	switch name, _ := strings.CutPrefix(string(d.FullName()), "google.protobuf."); name {
	case string(d.FullName()):
	case "Any", "Timestamp", "Duration", "FieldMask", "Value", "Struct", "ListValue",
		"BoolValue", "BytesValue", "DoubleValue", "FloatValue", "Int32Value", "Int64Value", "StringValue", "UInt32Value", "UInt64Value":
		return name
	}
	return ""
}

// mapMessage returns the standard form of a message whose declared fields have been converted to members.
func (c *converter) mapMessage(m protoreflect.Message, members []rulesql.Member) rulesql.Value {
	switch wellKnownName(m.Descriptor()) {
	case "":
		members = append(members, c.extensions(m)...)
	case "Any":
		if len(members) == 2 {
			return c.mapAny(m, members[0].Value, members[1].Value)
		}
	case "Timestamp", "Duration", "FieldMask":
		if text, err := protojson.Marshal(m.Interface()); err == nil {
			return rulesql.StringValue(strings.Trim(string(text), `"`)) // none of their characters is escaped
		}
	default: // the type wraps one value
		if len(members) == 0 {
			return rulesql.NullValue()
		}
		return members[0].Value
	}
	return rulesql.ObjectValue(members...)
}

// mapAny returns the content of an Any, or its bytes if the schema cannot decode them.
func (c *converter) mapAny(m protoreflect.Message, url, value rulesql.Value) rulesql.Value {
	if url.Str() == "" && value.Str() == "" {
		return rulesql.ObjectValue()
	}
	members := []rulesql.Member{{Key: "@type", Value: url}}
	data, _ := m.Get(m.Descriptor().Fields().Get(1)).Interface().([]byte)
	if contentType, err := c.standard.FindMessageByURL(url.Str()); err == nil {
		if content := contentType.New(); c.unpack(data, content) {
			lenient := *c
			value = lenient.message(content)
			if wellKnownName(content.Descriptor()) == "" {
				for key, field := range value.Members() {
					members = append(members, rulesql.Member{Key: key, Value: field})
				}
				return rulesql.ObjectValue(members...)
			}
		}
	}
	return rulesql.ObjectValue(append(members, rulesql.Member{Key: "value", Value: value})...)
}

// extensions returns the extensions of a message, sorted by name. It omits them if one is malformed.
func (c *converter) extensions(m protoreflect.Message) (members []rulesql.Member) {
	if m.Descriptor().ExtensionRanges().Len() == 0 {
		return nil
	}
	lenient := *c
	add := func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		if f.IsExtension() {
			members = append(members, rulesql.Member{Key: f.JSONName(), Value: lenient.field(f, v)})
		}
		return true
	}
	m.Range(add) // a message that was itself unpacked has them resolved
	if rest := m.New(); c.unpack(m.GetUnknown(), rest) {
		rest.Range(add)
	}
	slices.SortFunc(members, func(a, b rulesql.Member) int { return strings.Compare(a.Key, b.Key) })
	return members
}

// unpack decodes bytes that are opaque without the JSON mapping, and reports whether it could.
func (c *converter) unpack(data []byte, into protoreflect.Message) bool {
	c.spend(len(data))
	options := proto.UnmarshalOptions{RecursionLimit: rulesql.MaxDecodedDepth - c.depth, Resolver: c.standard, AllowPartial: true}
	return options.RecursionLimit > 0 && options.Unmarshal(data, into.Interface()) == nil
}
