package schema

import (
	"encoding/hex"
	"os"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

const readingSchema = `{"type":"object","required":["celsius"],"properties":{"celsius":{"type":"number","multipleOf":0.1,"maximum":100},"at":{"format":"date-time"}}}`

// wantError checks that err contains want, or is nil if want is empty.
func wantError(t *testing.T, what string, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("%.60q: got %v, want %q", what, err, want)
	}
}

func TestJSON(t *testing.T) {
	s, err := ParseJSON(readingSchema)
	testkit.Must(t, err)
	for payload, want := range map[string]string{
		`{"celsius":21.7}`:               "",
		`{"celsius":"x"}`:                "at '/celsius': got string, want number",
		`{"celsius":1e999999999}`:        "maximum",
		`{"celsius":1,"at":"yesterday"}`: "date-time",
		`{}`:                             "missing property 'celsius'",
		`{"celsius":1`:                   "cut off",
		"":                               "empty",
		`{"celsius":"x","w":[` + strings.Repeat("1.5,", 12000) + "1]}":                "want number",
		`{"celsius":1,"w":` + strings.Repeat("[", 40) + strings.Repeat("]", 40) + "}": "nested more than 32",
	} {
		wantError(t, payload, rulesql.Validate(s, []byte(payload), "", false), want)
	}
}

func TestExponentialCheckFails(t *testing.T) {
	for _, draft := range []string{"", `"$schema":"http://json-schema.org/draft-07/schema#",`} {
		s, err := ParseJSON(`{` + draft + `"type":"array","anyOf":[{"items":{"$ref":"#"}},{"items":{"$ref":"#"}},{"items":{"$ref":"#"}}]}`)
		testkit.Must(t, err)
		payload := []byte(strings.Repeat("[", 30) + "1" + strings.Repeat("]", 30))
		wantError(t, "quick", rulesql.Validate(s, payload, "", true), rulesql.ErrSlow.Error())
		if draft == "" {
			wantError(t, "slow", rulesql.Validate(s, payload, "", false), "too complex")
		}
		wantError(t, "afterwards", rulesql.Validate(s, []byte("[[]]"), "", true), "")
	}
}

func TestInvalidSchemas(t *testing.T) {
	other := testkit.WriteFile(t, t.TempDir()+"/other.json", []byte("{}"))
	for source, want := range map[string]string{
		`{"$ref":"file://` + other + `"}`: "other documents are not loaded",
		`{"$ref":"other.json"}`:           "refers to other.json",
		`{"type":"numbr"}`:                "not a valid JSON Schema: at '/type'",
		`{"type":"number",}`:              "unexpected '}' at offset 17",
	} {
		_, err := ParseJSON(source)
		wantError(t, source, err, want)
	}
	source, err := os.ReadFile("testdata/reading.proto")
	testkit.Must(t, err)
	_, err = ParseProtobuf(source, false)
	wantError(t, "a .proto file", err, "protoc --include_imports")
}

func TestKeywords(t *testing.T) {
	const pets = `{"oneOf":[{"properties":{"k":{"const":"cat"}},"required":["lives"]},{"properties":{"k":{"const":"dog"},"age":{"type":"number"}}}]}`
	for _, c := range [][3]string{
		{`{"anyOf":[{"type":"null"},{"type":"number","maximum":5}]}`, "6", "maximum"},
		{pets, `{"k":"dog","age":"x"}`, "at '/age'"},
		{`{"pattern":"^a\\u0020\\uD83D\\uDE00\\\\u0020$"}`, `"a 😀\\u0020"`, ""},
		{`{"enum":[1.0,"2",[3,{"a":null}]]}`, "1", ""},
		{`{"enum":[1.0,"2",[3,{"a":null}]]}`, `[3.0,{"a":null}]`, ""},
		{`{"enum":[1,"2"]}`, "2", "must be one of"},
	} {
		s, err := ParseJSON(c[0])
		testkit.Must(t, err)
		wantError(t, c[0], rulesql.Validate(s, []byte(c[1]), "", false), c[2])
	}
	for _, pattern := range []string{"a{1,2048}", "^(?!x)"} {
		_, err := ParseJSON(`{"pattern":"` + pattern + `"}`)
		wantError(t, pattern, err, "syntax of RE2")
	}
	s, err := ParseJSON(`{"x-unit":"C","properties":{"mine":{"requried":["a"]}}}`)
	if err != nil || len(s.Warnings()) != 1 || !strings.Contains(s.Warnings()[0], "requried") {
		t.Errorf("got %+v, %v", s, err)
	}
}

func TestLongListsOfCodes(t *testing.T) {
	var codes []string
	for i := range 300 {
		codes = append(codes, strconv.Itoa(i))
	}
	payload := []byte("[" + strings.Repeat("299,", 99) + "299]")
	s, err := ParseJSON(`{"items":{"enum":[` + strings.Join(codes, ",") + `]}}`)
	testkit.Must(t, err)
	if n := testing.AllocsPerRun(1, func() { testkit.Must(t, rulesql.Validate(s, payload, "", false)) }); n > 3000 {
		t.Errorf("100 elements take %v allocations, so each is compared with each code", n)
	}
	s, err = ParseJSON(`{"items":{"anyOf":[{"const":` + strings.Join(codes, `},{"const":`) + `}]}}`)
	testkit.Must(t, err)
	wantError(t, "constants", rulesql.Validate(s, payload, "", true), rulesql.ErrSlow.Error())
}

func TestStandardJSONMapping(t *testing.T) {
	set, err := proto.Marshal(&descriptorpb.FileDescriptorSet{File: []*descriptorpb.FileDescriptorProto{protodesc.ToFileDescriptorProto(structpb.File_google_protobuf_struct_proto)}})
	testkit.Must(t, err)
	payload, err := proto.Marshal(&structpb.Struct{Fields: map[string]*structpb.Value{"t": structpb.NewNumberValue(2.5)}})
	testkit.Must(t, err)
	for standard, want := range map[bool]string{true: `{"t":2.5}`, false: `{"fields":{"t":{"number_value":2.5}}}`} {
		s, err := ParseProtobuf(set, standard)
		testkit.Must(t, err)
		if v, err := s.Decode(rulesql.StringValue(string(payload)), "Struct", func(int) {}); err != nil || v.Text() != want {
			t.Errorf("got %s, %v, want %s", v.Text(), err, want)
		}
	}
}

// reading is a plant.Reading that protoc has encoded.
const reading = "0d9a99ad41100518ffffffffffffffffff0120012a02010232060a01611201623a01ff42050d0000803f"

func readingTypes(t testing.TB) *Protobuf {
	set, err := os.ReadFile("testdata/reading.pb") // from reading.proto
	testkit.Must(t, err)
	s, err := ParseProtobuf(set, false)
	testkit.Must(t, err)
	return s
}

func TestProtobuf(t *testing.T) {
	s := readingTypes(t)
	payload, _ := hex.DecodeString(reading)
	v, err := s.Decode(rulesql.StringValue(string(payload)), "Reading", func(int) {})
	const want = `{"celsius":21.7,"offset":-3,"serial":"18446744073709551615","state":"ON","samples":[1,2],"tags":{"a":"b"},"raw":"/w==",` +
		`"previous":{"celsius":1.0,"offset":0,"serial":0,"state":"OFF","samples":[],"tags":{},"raw":"","unit":""},"unit":""}`
	if err != nil || v.Text() != want {
		t.Errorf("got %s, %v\nwant %s", v.Text(), err, want)
	}
	for name, want := range map[string]string{"plant.Reading": "", "Reading": "", "": "needs a message type", "reading": "use one of plant.Reading"} {
		wantError(t, name, s.CheckType(name), want)
	}
	var deep []byte
	for range 40 {
		deep = protowire.AppendBytes([]byte{8<<3 | 2}, deep)
	}
	for payload, want := range map[string]string{
		"\xf8\x07\x01":                    "", // a field of a newer version
		"\x08\x01":                        "plant.Reading.celsius is not encoded as its type",
		"\x4a\x01\xff":                    "UTF-8",
		string(payload[:len(payload)-1]):  "not a valid Reading",
		string(deep):                      "depth",
		strings.Repeat("\x10\x01", 1<<20): "too large",
	} {
		wantError(t, payload, rulesql.Validate(s, []byte(payload), "Reading", false), want)
	}
}

func FuzzProtobuf(f *testing.F) {
	s := readingTypes(f)
	seed, _ := hex.DecodeString(reading)
	f.Add(seed)
	f.Fuzz(func(t *testing.T, payload []byte) {
		if v, err := s.Decode(rulesql.StringValue(string(payload)), "Reading", func(int) {}); err == nil && v.CheckText("it") != nil {
			t.Errorf("got %s, which JSON cannot express", v.Text())
		}
	})
}

func FuzzJSON(f *testing.F) {
	f.Add(readingSchema, `{"celsius":21.5}`)
	f.Add(`{"$defs":{"a":{"$ref":"#"}},"$ref":"#/$defs/a","uniqueItems":true}`, `[1,1.0]`)
	f.Fuzz(func(t *testing.T, source, payload string) {
		s, err := ParseJSON(source)
		if _, invalid := rulesql.ParseJSON(payload); err == nil && rulesql.Validate(s, []byte(payload), "", true) == nil && invalid != nil {
			t.Error("a payload that is not JSON passes")
		}
	})
}
