package rulesql

import (
	"math"
	"slices"
	"unsafe"

	"google.golang.org/protobuf/encoding/protowire"
)

// This file reads the Protobuf messages of Sparkplug B as they are. sparkplug.go gives their values a meaning.

// wireKind is the Protobuf type of a field.
type wireKind uint8

const (
	wireUint32 wireKind = iota
	wireUint64
	wireFloat
	wireDouble
	wireBool
	wireString
	wireBytes
	wireMessage
)

var wireTypes = [...]protowire.Type{
	wireUint32: protowire.VarintType, wireUint64: protowire.VarintType, wireBool: protowire.VarintType,
	wireFloat: protowire.Fixed32Type, wireDouble: protowire.Fixed64Type,
	wireString: protowire.BytesType, wireBytes: protowire.BytesType, wireMessage: protowire.BytesType,
}

// wireField describes a field. Its number is its position in a message, counted from 1.
type wireField struct {
	name     string
	kind     wireKind
	repeated bool
	message  messageID // if kind is wireMessage
}

type messageID uint8

const (
	payloadMessage messageID = iota
	metricMessage
	metadataMessage
	propertySetMessage
	propertySetListMessage
	propertyMessage
	dataSetMessage
	rowMessage
	elementMessage
	templateMessage
	parameterMessage
)

var valueFields = []wireField{
	{name: "int_value", kind: wireUint32}, {name: "long_value", kind: wireUint64}, {name: "float_value", kind: wireFloat},
	{name: "double_value", kind: wireDouble}, {name: "boolean_value", kind: wireBool}, {name: "string_value", kind: wireString},
}

func nested(name string, m messageID) wireField { return wireField{name, wireMessage, false, m} }
func listOf(name string, m messageID) wireField { return wireField{name, wireMessage, true, m} }

var sparkplugMessages = [...][]wireField{
	payloadMessage: {
		{name: "timestamp", kind: wireUint64}, listOf("metrics", metricMessage), {name: "seq", kind: wireUint64},
		{name: "uuid", kind: wireString}, {name: "body", kind: wireBytes},
	},
	metricMessage: slices.Concat([]wireField{
		{name: "name", kind: wireString}, {name: "alias", kind: wireUint64}, {name: "timestamp", kind: wireUint64}, {name: "datatype", kind: wireUint32},
		{name: "is_historical", kind: wireBool}, {name: "is_transient", kind: wireBool}, {name: "is_null", kind: wireBool},
		nested("metadata", metadataMessage), nested("properties", propertySetMessage),
	}, valueFields, []wireField{
		{name: "bytes_value", kind: wireBytes}, nested("dataset_value", dataSetMessage), nested("template_value", templateMessage),
	}),
	metadataMessage: {
		{name: "is_multi_part", kind: wireBool}, {name: "content_type", kind: wireString}, {name: "size", kind: wireUint64}, {name: "seq", kind: wireUint64},
		{name: "file_name", kind: wireString}, {name: "file_type", kind: wireString}, {name: "md5", kind: wireString}, {name: "description", kind: wireString},
	},
	propertySetMessage:     {{name: "keys", kind: wireString, repeated: true}, listOf("values", propertyMessage)},
	propertySetListMessage: {listOf("propertyset", propertySetMessage)},
	propertyMessage: slices.Concat([]wireField{{name: "type", kind: wireUint32}, {name: "is_null", kind: wireBool}}, valueFields,
		[]wireField{nested("propertyset_value", propertySetMessage), nested("propertysets_value", propertySetListMessage)}),
	dataSetMessage: {
		{name: "num_of_columns", kind: wireUint64}, {name: "columns", kind: wireString, repeated: true},
		{name: "types", kind: wireUint32, repeated: true}, listOf("rows", rowMessage),
	},
	rowMessage:     {listOf("elements", elementMessage)},
	elementMessage: valueFields,
	templateMessage: {
		{name: "version", kind: wireString}, listOf("metrics", metricMessage), listOf("parameters", parameterMessage),
		{name: "template_ref", kind: wireString}, {name: "is_definition", kind: wireBool},
	},
	parameterMessage: slices.Concat([]wireField{{name: "name", kind: wireString}, {name: "type", kind: wireUint32}}, valueFields),
}

// wireValue is one occurrence of a field. The zero value is an absent field.
type wireValue struct {
	*wireField
	n uint64 // a number or the bits of a float
	s string // a string, bytes or a message
}

func (v wireValue) present() bool { return v.wireField != nil }

// scalar returns a value that is not a message. An absent one is null.
func (v wireValue) scalar() Value {
	if !v.present() {
		return NullValue()
	}
	switch v.kind {
	case wireUint32:
		return IntValue(int64(uint32(v.n)))
	case wireUint64:
		return UnsignedValue(v.n)
	case wireFloat:
		return SingleValue(math.Float32frombits(uint32(v.n)))
	case wireDouble:
		return DoubleValue(math.Float64frombits(v.n))
	case wireBool:
		return BoolValue(v.n != 0)
	case wireString:
		return StringValue(v.s)
	}
	return BytesValue(v.s)
}

// eachField calls visit with the number and the value of each known field of a message, which lies below depth others.
func (a args) eachField(m messageID, data string, depth int, visit func(number int, v wireValue)) {
	a.checkDepth(depth + 1)
	a.e.spend(len(data))
	fields, b := sparkplugMessages[m], unsafe.Slice(unsafe.StringData(data), len(data))
	advance := func(n int) {
		if n < 0 {
			a.failf("the data is not a Sparkplug B payload, or is cut off")
		}
		b = b[n:]
	}
	for len(b) > 0 {
		number, wireType, n := protowire.ConsumeTag(b)
		if advance(n); wireType == protowire.StartGroupType { // skipping a group would recurse
			advance(-1)
		}
		if int(number) > len(fields) {
			advance(protowire.ConsumeFieldValue(number, wireType, b))
			continue
		}
		v := wireValue{wireField: &fields[number-1]}
		switch packed := v.repeated && v.kind == wireUint32 && wireType == protowire.BytesType; {
		case packed:
			var list []byte
			list, n = protowire.ConsumeBytes(b)
			for advance(n); len(list) > 0; list = list[n:] {
				v.n, n = protowire.ConsumeVarint(list)
				advance(min(n, 0))
				a.e.spend(valueCost)
				visit(int(number), v)
			}
			continue
		case wireType != wireTypes[v.kind]:
			n = -1
		case wireType == protowire.VarintType:
			v.n, n = protowire.ConsumeVarint(b)
		case wireType == protowire.Fixed64Type:
			v.n, n = protowire.ConsumeFixed64(b)
		case wireType == protowire.Fixed32Type:
			var bits uint32
			bits, n = protowire.ConsumeFixed32(b)
			v.n = uint64(bits)
		default:
			var content []byte
			content, n = protowire.ConsumeBytes(b)
			v.s = unsafe.String(unsafe.SliceData(content), len(content))
		}
		if advance(n); v.repeated {
			a.e.spend(valueCost)
		}
		visit(int(number), v)
	}
}

// rawMessage returns a message as an object with the names of its fields. A repeated field is an array, even if it is empty.
func (a args) rawMessage(m messageID, data string, depth int) Value {
	a.e.spend(2 * valueCost)
	fields := sparkplugMessages[m]
	var members []Member
	var lists [4][]Member // no repeated field has a higher number
	a.eachField(m, data, depth, func(number int, v wireValue) {
		var value Value
		if v.kind == wireMessage {
			value = a.rawMessage(v.message, v.s, depth+1)
		} else {
			value = v.scalar()
		}
		if v.repeated {
			lists[number-1] = append(lists[number-1], Member{Value: value})
		} else {
			a.e.spend(valueCost)
			members = setMember(members, v.name, value)
		}
	})
	for i, f := range fields {
		if f.repeated {
			members = append(members, Member{f.name, newContainer(Array, lists[i])})
		}
	}
	return newContainer(Object, members)
}
