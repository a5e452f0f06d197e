package rulesql

import (
	"encoding/hex"
	"encoding/json"
	"os"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
)

func unhex(t testing.TB, digits string) string {
	t.Helper()
	b, err := hex.DecodeString(digits)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// tahu returns the payloads that Eclipse Tahu has encoded, by name.
func tahu(t testing.TB) map[string]string {
	text, err := os.ReadFile("testdata/tahu.txt")
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]string{}
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) == 2 {
			all[f[0]] = unhex(t, f[1])
		}
	}
	return all
}

// edgeMessage is a message with a birth certificate.
type edgeMessage struct {
	message
	birth   *Birth
	unknown int
}

func (m *edgeMessage) Birth(bool) (*Birth, error) { return m.birth, nil }
func (m *edgeMessage) ReportUnknownMetric(string) { m.unknown++ }
func (m *edgeMessage) Schema(string) Schema       { return nil }

// evaluate returns the value of an expression as JSON, or "error: " and the error.
func evaluate(t testing.TB, expression string, in Input) string {
	return evaluateRows(t, "SELECT "+expression+` AS v FROM "#"`, in)
}

// evaluateRows returns the column v of each row as JSON, separated by spaces.
func evaluateRows(t testing.TB, sql string, in Input) string {
	s, err := Compile(sql, 5)
	if err != nil {
		t.Fatal(err)
	}
	var e Evaluator
	e.Reset(in)
	rows, err := e.Run(s)
	if err != nil {
		return "error: " + err.Error()
	}
	var values []string
	for _, row := range rows {
		values = append(values, string(Row{Value: row.Member("v")}.AppendJSON(nil)))
	}
	return strings.Join(values, " ")
}

const metricValues = `FOREACH spb_metrics(payload) AS m DO m.value AS v FROM "#"`

func TestSparkplugFromTahu(t *testing.T) {
	payloads := tahu(t)
	for name, want := range map[string]string{
		"js-scalars": `-7 -300 -12 -5000000000 250 4000000000 21.7 null true "é" 1767000000000 "/wA=" null`,
		"py-scalars": `-7 -300 -12 -5000000000 4000000000 "18446744073709551615"`,
		"py-arrays":  `[-23,123] [-1] [30,52360] ["18446744073709551615"] [1.23,89.341] [12.354213] [1767000000000]`,
		"js-complex": `{"columns":["n","s"],"types":["Int16","String"],"rows":[[-1,"a"],[2,"b"]]} ` +
			`{"template_ref":"Motor","is_definition":false,"parameters":{"poles":-4},"metrics":{"rpm":-900}}`,
		"js-deflate": "-12",
		"js-gzip":    "-12",
	} {
		check(t, name, evaluateRows(t, metricValues, message(payloads[name])), want)
	}
	details := message(payloads["js-details"])
	check(t, "all fields", evaluate(t, "spb_metrics(payload)", details),
		`[{"name":"temp","alias":7,"datatype":"Float","value":1.5,"timestamp":1766999999995,"is_historical":true,"is_transient":false,"properties":{"engUnit":"C","low":-40},"raw":null}]`)
	check(t, "the payload's time", evaluate(t, "map_get('timestamp', first(spb_metrics(payload)))", message(payloads["js-gzip"])), "1767000000000")
	check(t, "spb_decode", evaluate(t, "spb_decode(payload)", details),
		`{"timestamp":1767000000000,"seq":3,"metrics":[{"name":"temp","alias":7,"timestamp":1766999999995,"datatype":9,"is_historical":true,`+
			`"properties":{"keys":["engUnit","low"],"values":[{"type":12,"string_value":"C"},{"type":2,"int_value":4294967256}]},"float_value":1.5}]}`)
}

func TestSparkplugNamesAndTypesComeFromTheBirth(t *testing.T) {
	payloads := tahu(t)
	birth, err := ParseBirth([]byte(payloads["py-birth"]), true)
	if err != nil {
		t.Fatal(err)
	}
	in := &edgeMessage{message: message(payloads["py-data"]), birth: birth}
	check(t, "spb_metrics", evaluateRows(t, `FOREACH spb_metrics(payload) AS m DO [m.name, m.datatype, m.value, m.raw.value] AS v FROM "#"`, in),
		`["Motor/Temp","Int32",-12,null] ["Running","Boolean",true,null] [null,null,null,5]`)
	check(t, "spb_decode", evaluateRows(t, `FOREACH spb_decode(payload) AS p, p.metrics AS m DO [m.name, m.int_value] AS v FROM "#"`, in),
		`["Motor/Temp",4294967284] ["Running",null] [null,5]`)
	if in.unknown != 2 {
		t.Errorf("the unknown alias was reported %d times, want once for each call", in.unknown)
	}
}

// embed returns a length-delimited Protobuf field.
func embed(number protowire.Number, content string) string {
	return string(protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), content))
}

func TestSparkplugEdgeCases(t *testing.T) {
	array := func(t byte, data string) string { return embed(2, "\x20"+string(t)+embed(16, data)) }
	deep := ""
	for range 20 {
		deep = embed(2, embed(18, deep))
	}
	for payload, want := range map[string]string{
		array(32, "\x0c\x00\x00\x00\x34\xd0"):                                    "[false,false,true,true,false,true,false,false,true,true,false,true]",
		array(33, "ABC\x00\x00hello\x00"):                                        `["ABC","","hello"]`,
		embed(2, "\x20\x07\x58\x05\xf8\x07\x01"):                                 "5",                                             // a UInt32 in long_value, and an unknown field
		embed(2, "\x20\x04\x50\xff\xff\xff\xff\x0f"):                             "-1",                                            // an Int64 in int_value
		embed(2, embed(17, embed(3, "\x01")+embed(4, embed(1, "\x08\xff\x01")))): `{"columns":[],"types":["Int8"],"rows":[[-1]]}`, // packed types
		"55.49":                             "error: not a Sparkplug B payload",
		`{"temp":21.5}`:                     "error: not a Sparkplug B payload",
		"\x12\x05\x0a":                      "error: cut off",
		deep:                                "error: nested more than 32",
		strings.Repeat("\x12\x00", 200_000): "error: exceeds the limit",
	} {
		check(t, hex.EncodeToString([]byte(payload)), evaluateRows(t, metricValues, message(payload)), want)
	}
}

func TestMalformedMetricAffectsOnlyItself(t *testing.T) {
	for bad, want := range map[string]string{
		"\x20\x17" + embed(16, "\x01\x02\x03"):         `[null,"AQID","the 3 bytes of a value of type Int16Array are not a multiple of 2"]`,
		"\x20\x20" + embed(16, ""):                     `[null,"","a BooleanArray is shorter than its count"]`,
		"\x20\x20" + embed(16, "\xff\xff\xff\xff\x00"): `[null,"/////wA=","a BooleanArray is shorter than its count"]`,
	} {
		in := message(embed(2, embed(1, "bad")+bad) + embed(2, embed(1, "good")+"\x20\x03\x50\x07"))
		check(t, bad, evaluateRows(t, `FOREACH spb_metrics(payload) AS m DO [m.value, m.raw.value, m.raw.reason] AS v FROM "#"`, in), want+" [7,null,null]")
	}
}

func TestValuesThatContradictTheirBirth(t *testing.T) {
	birth, err := ParseBirth([]byte(embed(2, embed(1, "int8")+"\x10\x01\x20\x01")+embed(2, embed(1, "float")+"\x10\x02\x20\x09")+
		embed(2, embed(1, "a")+"\x10\x03\x20\x01")+embed(2, embed(1, "b")+"\x10\x03\x20\x01")), false)
	if err != nil {
		t.Fatal(err)
	}
	for fields, want := range map[string]string{
		"\x10\x01\x50\xf4\x01": `["int8",-12,null]`, "\x10\x01\x50\xf4\xff\xff\xff\x0f": `["int8",-12,null]`,
		"\x10\x01\x50\xac\x02": `["int8",null,300]`, "\x10\x02\x50\x05": `["float",null,5]`, "\x10\x03\x50\x05": `[null,null,5]`,
	} {
		in := &edgeMessage{message: message(embed(2, fields)), birth: birth}
		check(t, fields, evaluateRows(t, `FOREACH spb_samples(payload) AS m DO [m.name, m.value, m.raw.value] AS v FROM "#"`, in), want)
	}
}

func TestEachSampleIsARow(t *testing.T) {
	const sql = `FOREACH spb_samples(payload) AS m DO [m.name, m.value, m.timestamp, m.is_historical, m.is_transient] AS v FROM "#"`
	rpm := func(fields string) string { return embed(2, embed(1, "rpm")+"\x20\x03"+fields) }
	motor := func(content string) string { return embed(2, embed(1, "Motor")+"\x18\x09\x20\x13"+embed(18, content)) }
	in := message(motor(rpm("\x18\x01\x28\x01\x50\x0a")+rpm("\x30\x01\x50\x0b")) + motor(rpm("\x50\x00")+"\x28\x01"))
	check(t, "an instance and a definition", evaluateRows(t, sql, in), `["Motor/rpm",10,1,true,false] ["Motor/rpm",11,9,false,true]`)
	if got := evaluate(t, "spb_metrics(payload)", in); !strings.Contains(got, "only spb_samples returns") {
		t.Errorf("spb_metrics omits a sample silently: %s", got)
	}
	if got := evaluateRows(t, sql, message(strings.Repeat(rpm("\x50\x01"), 15_000))); strings.Count(got, "rpm") != 15_000 {
		t.Errorf("a large buffer gives %.100s", got)
	}
}

// Most examples without an error are from RFC 8949.
const cborCases = `
1bffffffffffffffff ==> "18446744073709551615"
3bffffffffffffffff ==> "-18446744073709551616"
c249010000000000000000 ==> "18446744073709551616"
3903e7 ==> -1000
f93e00 ==> 1.5
fa47c35000 ==> 100000.0
fb3ff199999999999a ==> 1.1
fa4996b43a ==> 1234567.25
c48221196ab3 ==> 273.15
c482211bffffffffffffffff ==> "18446744073709551615e-2"
c4821a7fffffff01 ==> "1e2147483647"
d901008263616263d81900 ==> error: tag 25 is not supported
d9dfff8319e000816174f94d60 ==> error: tag 57343 is not supported
a201616161316162 ==> error: two keys
f97c00 ==> null
f7 ==> null
c11a514b67b0 ==> 1363896240
5f42010243030405ff ==> "AQIDBAU="
7f657374726561646d696e67ff ==> "streaming"
a201020304 ==> {"1":2,"3":4}
bf61610161629f0203ffff ==> {"a":1,"b":[2,3]}
826161bf61626163ff ==> ["a",{"b":"c"}]
9bffffffffffffffff00 ==> error: cut off after 10 bytes
0000 ==> error: ends at offset 1
81ff ==> error: unexpected byte 0xFF at offset 1
a18000 ==> error: is an array
`

const messagePackCases = `
85a1619901ffd1ff38ce00011170d3ffffff0000000000cfffffffffffffffffcb3ff8000000000000c0c3a173d921787878787878787878787878787878787878787878787878787878787878787878a162c401ff01d5056162a174d7ff77359400695247c0 ==> {"a":[1,-1,-200,70000,-1099511627776,"18446744073709551615",1.5,null,true],"s":"xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx","b":"/w==","1":{"type":5,"data":"YWI="},"t":"2025-12-29T09:20:00.5Z"}
ca41ad999a ==> 21.700000762939453
ca4f000000 ==> 2147483648.0
de0001a16190 ==> {"a":[]}
ddffffffff ==> error: cut off
c1 ==> error: unexpected byte 0xC1 at offset 0
`

func TestCBORAndMessagePack(t *testing.T) {
	for function, table := range map[string]string{"cbor_decode": cborCases, "msgpack_decode": messagePackCases} {
		for _, c := range cases(table) {
			check(t, c[0], evaluate(t, function+"(payload)", message(unhex(t, c[0]))), c[1])
		}
	}
	for _, c := range [][3]string{
		{"cbor_decode", strings.Repeat("\x81", 32) + "\x00", strings.Repeat("[", 32) + "0" + strings.Repeat("]", 32)},
		{"cbor_decode", strings.Repeat("\x81", 33) + "\x00", "error: nested more than 32"},
		{"cbor_decode", strings.Repeat("\xc1", 1000), "error: nested more than 32"},
		{"cbor_decode", "\x9f" + strings.Repeat("\x80", 1<<20), "error: exceeds the limit"},
		{"msgpack_decode", strings.Repeat("\x91", 1000), "error: nested more than 32"},
	} {
		check(t, c[0], evaluate(t, c[0]+"(payload)", message(c[1])), c[2])
	}
}

// fuzzDecoder checks that expressions give an error or valid JSON, also with the payload as its own birth certificate.
func fuzzDecoder(f *testing.F, expressions ...string) {
	f.Fuzz(func(t *testing.T, payload string) {
		ReadSparkplugHeader([]byte(payload), true)
		birth, _ := ParseBirth([]byte(payload), true) // nil after an error
		for _, x := range expressions {
			if got := evaluate(t, x, &edgeMessage{message: message(payload), birth: birth}); !strings.HasPrefix(got, "error: ") && !json.Valid([]byte(got)) {
				t.Errorf("%s gives %q", x, got)
			}
		}
	})
}

func FuzzSparkplug(f *testing.F) {
	for _, payload := range tahu(f) {
		f.Add(payload)
	}
	fuzzDecoder(f, "spb_metrics(payload)", "spb_samples(payload)", "spb_decode(payload)")
}

func FuzzCBOR(f *testing.F) {
	for _, c := range cases(cborCases) {
		f.Add(unhex(f, c[0]))
	}
	fuzzDecoder(f, "cbor_decode(payload)")
}

func FuzzMessagePack(f *testing.F) {
	for _, c := range cases(messagePackCases) {
		f.Add(unhex(f, c[0]))
	}
	fuzzDecoder(f, "msgpack_decode(payload)")
}
