package schema

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/fieldmaskpb"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

const meterFile = `name: "meter.proto" package: "p"
	message_type {
		name: "Meter" extension_range {start: 10 end: 20}
		field {name: "pulse_count" number: 1 label: LABEL_OPTIONAL type: TYPE_INT64}
		field {name: "levels" number: 2 label: LABEL_REPEATED type: TYPE_FLOAT}
		field {name: "slots" number: 3 label: LABEL_REPEATED type: TYPE_MESSAGE type_name: ".p.Meter.SlotsEntry"}
		nested_type {
			name: "SlotsEntry" options {map_entry: true}
			field {name: "key" number: 1 label: LABEL_OPTIONAL type: TYPE_INT32}
			field {name: "value" number: 2 label: LABEL_OPTIONAL type: TYPE_UINT64}
		}
	}
	extension {name: "spare" number: 10 label: LABEL_OPTIONAL type: TYPE_MESSAGE type_name: ".p.Meter" extendee: ".p.Meter"}`

func mappedTypes(t testing.TB) *Protobuf {
	set := &descriptorpb.FileDescriptorSet{File: []*descriptorpb.FileDescriptorProto{{}}}
	testkit.Must(t, prototext.Unmarshal([]byte(meterFile), set.File[0]))
	for _, m := range []proto.Message{&anypb.Any{}, &emptypb.Empty{}, &fieldmaskpb.FieldMask{}, &structpb.Value{}, &timestamppb.Timestamp{}, &wrapperspb.Int64Value{}} {
		set.File = append(set.File, protodesc.ToFileDescriptorProto(m.ProtoReflect().Descriptor().ParentFile()))
	}
	data, err := proto.Marshal(set)
	testkit.Must(t, err)
	s, err := ParseProtobuf(data, true)
	testkit.Must(t, err)
	return s
}

func TestMappingAgreesWithLibraryAndNeverRejects(t *testing.T) {
	s := mappedTypes(t)
	for _, c := range []struct{ messageType, text, want string }{ // without want, the library has the result
		{"Meter", `pulse_count: 9 levels: [1, 21.7, nan, -inf] slots {key: 10 value: 1} slots {key: 9} [p.spare] {[p.spare] {}}`, ""},
		{"Any", `[x/p.Meter] {pulse_count: -1}`, ""},
		{"Any", `[x/google.protobuf.Timestamp] {seconds: 1 nanos: 5000}`, ""},
		{"Any", `[x/google.protobuf.Empty] {}`, ""},
		{"Any", ``, ""},
		{"Value", `list_value {values {null_value: 0} values {struct_value {}} values {number_value: 2}}`, ""},
		{"Int64Value", ``, ""},
		{"FieldMask", `paths: ["a_b", "c"]`, ""},
		{"Any", `type_url: "x/p.Newer" value: "a"`, `{"@type":"x/p.Newer","value":"YQ=="}`},
		{"Any", `type_url: "x/p.Meter" value: "a"`, `{"@type":"x/p.Meter","value":"YQ=="}`},
		{"Value", ``, `null`},
		{"Value", `number_value: nan`, `"NaN"`},
		{"FieldMask", `paths: "sensor_1"`, `{"paths":["sensor_1"]}`},
		{"Timestamp", `nanos: -1`, `{"seconds":"0","nanos":-1}`},
	} {
		m := dynamicpb.NewMessage(s.find(c.messageType))
		testkit.Must(t, prototext.UnmarshalOptions{Resolver: s.standard}.Unmarshal([]byte(c.text), m))
		payload, err := proto.Marshal(m)
		testkit.Must(t, err)
		want := bytes.NewBufferString(c.want)
		if c.want == "" {
			text, err := protojson.MarshalOptions{EmitDefaultValues: true, Resolver: s.standard}.Marshal(m)
			testkit.Must(t, err)
			testkit.Must(t, json.Compact(want, text))
		}
		v, err := s.Decode(rulesql.StringValue(string(payload)), c.messageType, func(int) {})
		if got := (rulesql.Row{Value: v}).AppendJSON(nil); err != nil || string(got) != want.String() {
			t.Errorf("%s {%s}: got %s, %v, want %s", c.messageType, c.text, got, err, want)
		}
		if strings.HasPrefix(c.text, "pulse_count") && v.Member("pulseCount") != rulesql.QuotedInt(9) {
			t.Error("a 64-bit integer is an ordinary string")
		}
		testkit.Must(t, rulesql.Validate(s, payload, c.messageType, false))
	}
}

func FuzzMappingKeepsValidity(f *testing.F) {
	s := mappedTypes(f)
	f.Add("\x52\x01\xff")                      // a malformed extension
	f.Add("\x0a\x09x/p.Meter\x12\x02\x0a\x00") // an Any whose content has a wrong wire type
	f.Fuzz(func(t *testing.T, payload string) {
		for _, name := range s.MessageTypes() {
			_, err := s.Decode(rulesql.StringValue(payload), name, func(int) {})
			if plain := s.Check(rulesql.StringValue(payload), name, func(int) {}); (err == nil) != (plain == nil) {
				t.Errorf("%s: got %v with the mapping, and %v without", name, err, plain)
			}
		}
	})
}
