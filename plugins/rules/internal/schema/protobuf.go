package schema

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
)

// byteCost is the work of unmarshaling one byte. It is charged in advance, because two bytes can become a whole message.
const byteCost = 32

const protocCommand = "protoc --include_imports --descriptor_set_out=FILE NAME.proto"

// Protobuf is a set of Protobuf message types.
type Protobuf struct {
	types map[string]protoreflect.MessageDescriptor // by full name
	// short has the types by their names without a package. It has nil for a name that occurs in several packages.
	short map[string]protoreflect.MessageDescriptor
	// standard resolves extensions and Any. It is nil unless the standard JSON mapping is used.
	standard *dynamicpb.Types
}

// ParseProtobuf reads a FileDescriptorSet. With jsonMapping, values follow the standard JSON mapping of Protobuf.
func ParseProtobuf(descriptorSet []byte, jsonMapping bool) (*Protobuf, error) {
	var set descriptorpb.FileDescriptorSet
	if proto.Unmarshal(descriptorSet, &set) != nil || len(set.File) == 0 {
		return nil, errors.New("the file is not a Protobuf descriptor set: create one with " + protocCommand)
	}
	files, err := protodesc.NewFiles(&set)
	if err != nil {
		return nil, fmt.Errorf("the descriptor set is incomplete or invalid (%s): create it with %s", describe(err), protocCommand)
	}
	s := &Protobuf{types: map[string]protoreflect.MessageDescriptor{}, short: map[string]protoreflect.MessageDescriptor{}}
	files.RangeFiles(func(f protoreflect.FileDescriptor) bool {
		s.add(f.Messages(), string(f.Package())+".")
		return true
	})
	if jsonMapping {
		s.standard = dynamicpb.NewTypes(files)
	}
	return s, nil
}

// MessageTypes returns the full names of the message types, sorted.
func (s *Protobuf) MessageTypes() []string { return slices.Sorted(maps.Keys(s.types)) }

func (s *Protobuf) add(messages protoreflect.MessageDescriptors, packagePrefix string) {
	for i := range messages.Len() {
		m := messages.Get(i)
		if m.IsMapEntry() {
			continue
		}
		name := strings.TrimPrefix(string(m.FullName()), packagePrefix)
		if _, taken := s.short[name]; taken {
			s.short[name] = nil
		} else {
			s.short[name] = m
		}
		s.types[string(m.FullName())] = m
		s.add(m.Messages(), packagePrefix)
	}
}

// describe returns the text of one of the library's errors without its prefix, whose space varies between builds.
func describe(err error) string {
	return strings.TrimSpace(strings.TrimPrefix(err.Error(), "proto:"))
}

func (s *Protobuf) find(messageType string) protoreflect.MessageDescriptor {
	if m := s.types[messageType]; m != nil {
		return m
	}
	return s.short[messageType]
}

// CheckType implements rulesql.Schema.
func (s *Protobuf) CheckType(messageType string) error {
	if s.find(messageType) != nil {
		return nil
	}
	problem := fmt.Sprintf("the schema has no message type %.100q", messageType)
	if _, ambiguous := s.short[messageType]; ambiguous {
		problem = fmt.Sprintf("several packages have the message type %.100q", messageType)
	} else if messageType == "" {
		problem = "a Protobuf schema needs a message type"
	}
	return fmt.Errorf("%s: use one of %.300s", problem, strings.Join(s.MessageTypes(), ", "))
}

// Decode implements rulesql.Schema.
func (s *Protobuf) Decode(data rulesql.Value, messageType string, spend func(int)) (rulesql.Value, error) {
	return s.decode(data, messageType, converter{spend: spend, standard: s.standard})
}

// Check validates data without the JSON mapping, so that not even its cost decides whether a message is valid.
func (s *Protobuf) Check(data rulesql.Value, messageType string, spend func(int)) error {
	_, err := s.decode(data, messageType, converter{spend: spend})
	return err
}

func (s *Protobuf) decode(data rulesql.Value, messageType string, c converter) (rulesql.Value, error) {
	if data.Kind() != rulesql.String {
		return data, fmt.Errorf("the data must be a string, not %v", data.Kind())
	}
	c.spend(byteCost * min(len(data.Str()), rulesql.MaxWork))
	m := dynamicpb.NewMessage(s.find(messageType))
	options := proto.UnmarshalOptions{RecursionLimit: rulesql.MaxDecodedDepth}
	if err := options.Unmarshal([]byte(data.Str()), m); err != nil {
		return data, fmt.Errorf("the payload is not a valid %s: %s", messageType, describe(err))
	}
	v := c.message(m)
	return v, c.err
}

// converter turns Protobuf values into those of rules.
type converter struct {
	spend    func(int)
	standard *dynamicpb.Types // nil without the JSON mapping
	depth    int
	err      error
}

// message returns an object with the fields in the order of their declaration. A field that does not track its presence has
// its default value if it is absent.
func (c *converter) message(m protoreflect.Message) rulesql.Value {
	c.depth++
	defer func() { c.depth-- }()
	fields := m.Descriptor().Fields()
	c.spend((fields.Len() + 2) * valueCost)
	// The library treats a declared field with the wrong wire type as unknown. It has checked the encoding.
	for unknown := m.GetUnknown(); len(unknown) > 0; {
		number, _, n := protowire.ConsumeField(unknown)
		if f := fields.ByNumber(number); f != nil {
			c.err = fmt.Errorf("the field %s is not encoded as its type, %v", f.FullName(), f.Kind())
		}
		if n < 0 {
			break
		}
		unknown = unknown[n:]
	}
	var members []rulesql.Member
	for i := range fields.Len() {
		if f := fields.Get(i); m.Has(f) || !f.HasPresence() {
			members = append(members, rulesql.Member{Key: c.name(f), Value: c.field(f, m.Get(f))})
		}
	}
	if c.standard != nil {
		return c.mapMessage(m, members)
	}
	return rulesql.ObjectValue(members...)
}

func (c *converter) name(f protoreflect.FieldDescriptor) string {
	if c.standard != nil {
		return f.JSONName()
	}
	return string(f.Name())
}

func (c *converter) field(f protoreflect.FieldDescriptor, v protoreflect.Value) rulesql.Value {
	switch {
	case f.IsList():
		elements := make([]rulesql.Value, v.List().Len())
		for i := range elements {
			elements[i] = c.single(f, v.List().Get(i))
		}
		return rulesql.ArrayValue(elements...)
	case f.IsMap():
		var members []rulesql.Member
		v.Map().Range(func(key protoreflect.MapKey, value protoreflect.Value) bool {
			members = append(members, rulesql.Member{Key: key.String(), Value: c.single(f.MapValue(), value)})
			return true
		})
		slices.SortFunc(members, func(a, b rulesql.Member) int {
			order := 0
			if c.standard != nil && f.MapKey().Kind() != protoreflect.StringKind {
				order = cmp.Compare(rulesql.ParseNumber(a.Key).Float(), rulesql.ParseNumber(b.Key).Float())
			}
			return cmp.Or(order, strings.Compare(a.Key, b.Key))
		})
		return rulesql.ObjectValue(members...)
	}
	return c.single(f, v)
}

func (c *converter) single(f protoreflect.FieldDescriptor, v protoreflect.Value) rulesql.Value {
	if c.standard != nil {
		if mapped, ok := mapScalar(f, v); ok {
			return mapped
		}
	}
	switch x := v.Interface().(type) {
	case bool:
		return rulesql.BoolValue(x)
	case int32, int64:
		return rulesql.IntValue(v.Int())
	case uint32, uint64:
		return rulesql.UnsignedValue(v.Uint())
	case float32:
		return rulesql.SingleValue(x)
	case float64:
		return rulesql.DoubleValue(x)
	case string:
		return rulesql.StringValue(x)
	case []byte:
		return rulesql.BytesValue(string(x))
	case protoreflect.EnumNumber:
		if named := f.Enum().Values().ByNumber(x); named != nil {
			return rulesql.StringValue(string(named.Name()))
		}
		return rulesql.IntValue(int64(x))
	}
	return c.message(v.Message())
}
