package object

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

type decodeCase struct{ name, at, payload, want string }

// The standard's example of a Device object.
var (
	deviceTLV = "\xc8\x00\x14Open Mobile Alliance\xc8\x01\x16Lightweight M2M Client\xc8\x02\x09345000123\xc3\x031.0" +
		unhex("8606410001410105 88070842000ed842011388 870841007d42010384 c10964 c10a0f 830b410000 c40d5182428f") +
		"\xc6\x0e+02:00\xc1\x10U"
	deviceItems = `/3/0/0="Open Mobile Alliance" /3/0/1="Lightweight M2M Client" /3/0/2="345000123" /3/0/3="1.0" ` +
		`/3/0/6/0=1 /3/0/6/1=5 /3/0/7/0=3800 /3/0/7/1=5000 /3/0/8/0=125 /3/0/8/1=900 /3/0/9=100 /3/0/10=15 ` +
		`/3/0/11/0=0 /3/0/13=1367491215 /3/0/14="+02:00" /3/0/16="U"`
)

var decodeCases = map[Format][]decodeCase{
	TLV: {
		{"instance", "3/0", deviceTLV, deviceItems},
		{"object", "3", "\x08\x00\x79" + deviceTLV, deviceItems},
		{"instance repeated", "3/0", "\x08\x00\x79" + deviceTLV, deviceItems},
		{"instance left out", "3", deviceTLV, deviceItems},
		{"two instances", "2", unhex("0300c10001 0502830241 7f07"), "/2/0/0=1 /2/2/2/127=7"},
		{"no instances", "2", "", ""},
		{"resource instance", "3/0/6/1", unhex("410105"), "/3/0/6/1=5"},
		{"signs", "30000/0", unhex("c102ff c103ff c302ff0000"), "/30000/0/2=-1 /30000/0/3=255 /30000/0/2=-65536"},
		{"floats", "6/0", unhex("c4003fc00000 c4017fc00000 c402ff800000"), `/6/0/0=1.5 /6/0/1="NaN" /6/0/2="-Infinity"`},
		{"empty values", "3/0", unhex("c000 c009"), `/3/0/0="" /3/0/9=null`},
		{"long header", "30000/0", unhex("bf012c000003 410001"), "/30000/0/300/0=1"},
		{"no definition", "99/0", unhex("c10037 c2010001"), `/99/0/0="Nw==" /99/0/1="AAE="`},
		{"temperature", "3303/0", unhex("e4164441ac0000 e3164543656c"), `/3303/0/5700=21.5 /3303/0/5701="Cel"`},
		{"counter", "3200/0", unhex("e1157d37"), "/3200/0/5501=55"},
		{"short header", "3/0", unhex("c800"), "!inside a header"},
		{"short value", "3/0", unhex("c30041"), "!announces 3 bytes and has 1"},
		{"instance in instance", "3", unhex("0200 0000"), "!does not belong in /3/0"},
		{"stray resource instance", "3/0", unhex("410001"), "!does not belong"},
		{"other resource", "3/0/1", unhex("c10964"), "!outside /3/0/1"},
		{"bad boolean", "1/0", unhex("c10602"), "!/1/0/6: 0x02 (length 1) is not of type Boolean"},
	},
	Text: {
		{"string", "3/0/0", " 12", `/3/0/0=" 12"`},
		{"integer", "4/0/2", "-70", "/4/0/2=-70"},
		{"boolean", "1/0/6", "1", "/1/0/6=true"},
		{"float", "6/0/0", "6.667e-11", "/6/0/0=6.667e-11"},
		{"link", "1/0/10", "11:2", `/1/0/10="11:2"`},
		{"base64", "6/0/4", "AQIDBAU=", `/6/0/4="AQIDBAU="`},
		{"bytes", "6/0/4", "\x01", `/6/0/4="AQ=="`},
		{"no definition", "99/0/0", "21.5", `/99/0/0="21.5"`},
		{"bad number", "3/0/9", "full", `!"full" is not of type Integer`},
		{"instance", "3/0", "1", "!not a resource"},
	},
	Opaque: {{"bytes", "99/0/0", "hi", `/99/0/0="aGk="`}},
	JSON: {
		{"base name last", "3/0", `{"e":[{"n":"0","sv":"A"},{"n":"6/1","v":5}],"bn":"/3/0/"}`, `/3/0/0="A" /3/0/6/1=5`},
		{"no base name", "1/0", `{"e":[{"n":"6","bv":false},{"n":"/1/0/10","ov":"11:0"}]}`, `/1/0/6=false /1/0/10="11:0"`},
		{"no slash", "3/0", `{"bn":"/3/0","e":[{"n":"9","v":1}]}`, "/3/0/9=1"},
		{"history", "72/1/2", `{"e":[{"v":22.4,"t":-5},{"v":22.9,"t":-30}],"bt":25462634}`, `/72/1/2=22.4,"time":25462629 /72/1/2=22.9,"time":25462604`},
		{"no entries", "3", `{}`, `!an array "e"`},
		{"cut off", "3", `{"e":[`, "!malformed JSON"},
	},
	SenMLJSON: {
		{"base names", "3", `[{"bn":"/3/0/","n":"0","vs":"A"},{"n":"9","v":9007199254740993},{"bn":"/3/0/2","n":"2/0","vlo":"1:2"}]`,
			`/3/0/0="A" /3/0/9=9007199254740993 /3/0/22/0="1:2"`},
		{"data", "99", `[{"n":"/99/0/0","vd":"-_8"},{"n":"/99/0/1","vb":true},{"n":"/99/1"}]`, `/99/0/0="+/8=" /99/0/1=true`},
		{"base value", "99", `[{"bn":"/99/0/0","bv":10,"v":1},{"v":0.5}]`, "/99/0/0=11 /99/0/0=10.5"},
		{"alternate path", "3", `[{"n":"/lwm2m/3/0/9","v":1}]`, "/3/0/9=1"},
		{"times", "", `[{"bn":"/3/0/9","bt":1.7e9,"v":1},{"t":0.5,"v":2},{"bt":0,"v":3}]`, `/3/0/9=1,"time":1700000000 /3/0/9=2,"time":1700000000.5 /3/0/9=3`},
		{"huge time", "", `[{"n":"/3/0/9","t":1e308,"v":1}]`, "!wrong type"},
		{"newer version", "3", `[{"bver":11}]`, "!version 11"},
		{"mandatory field", "3", `[{"x_":1}]`, "!mandatory"},
		{"nested", "3", `[{"v":[1]}]`, "!array or object"},
		{"numeric name", "3", `[{"n":1}]`, "!wrong type"},
		{"long name", "3", `[{"v":1,"bn":"` + strings.Repeat("/", 256) + `"}]`, "!longer than 255"},
	},
	SenMLCBOR: {
		{"records", "3/0", "\x82\xa3\x21\x65/3/0/\x00\x610\x03\x61A\xa2\x00\x619\x02\x18\x64", `/3/0/0="A" /3/0/9=100`},
		{"indefinite", "1", "\x9f\xbf\x00\x67/1/0/10\x63vlo\x631:2\xff\xff", `/1/0/10="1:2"`},
		{"data", "6", "\x81\xa2\x00\x66/6/0/4\x08\x41\x01", `/6/0/4="AQ=="`},
		{"times", "3", "\x81\xa4\x00\x66/3/0/9\x22\x1a\x65\x53\xf1\x00\x06\x24\x02\x01", `/3/0/9=1,"time":1699999995`},
		{"false count", "3", unhex("9bffffffffffffffff a0"), "!cut off"},
		{"no array", "3", unhex("a0"), "!array of records"},
	},
	CBOR: { // mostly from RFC 8949, appendix A
		{"unsigned", "9/0/0", unhex("1bffffffffffffffff"), "/9/0/0=18446744073709551615"},
		{"negative", "9/0/0", unhex("3903e7"), "/9/0/0=-1000"},
		{"below int64", "9/0/0", unhex("3bffffffffffffffff"), "/9/0/0=-18446744073709552000"},
		{"half", "9/0/0", unhex("f9c400"), "/9/0/0=-4"},
		{"subnormal", "9/0/0", unhex("f90001"), "/9/0/0=5.960464477539063e-8"},
		{"infinity", "9/0/0", unhex("f97c00"), `/9/0/0="Infinity"`},
		{"NaN", "9/0/0", unhex("f97e00"), `/9/0/0="NaN"`},
		{"single", "9/0/0", unhex("fa47c35000"), "/9/0/0=100000"},
		{"double", "9/0/0", unhex("fb3ff199999999999a"), "/9/0/0=1.1"},
		{"decimal", "9/0/0", unhex("c48221196ab3"), "/9/0/0=273.15"},
		{"boolean", "9/0/0", unhex("f5"), "/9/0/0=true"},
		{"epoch", "3/0/13", unhex("c11a514b67b0"), "/3/0/13=1363896240"},
		{"date", "3/0/13", "\xc0\x742013-03-21T20:04:00Z", "/3/0/13=1363896240"},
		{"chunks", "9/0/0", unhex("7f657374726561646d696e67ff"), `/9/0/0="streaming"`},
		{"bignum", "9/0/0", unhex("c24101"), "!bignums"},
		{"leftover", "9/0/0", unhex("0000"), "!ends at offset 1"},
		{"reserved", "9/0/0", unhex("1c"), "!0x1C"},
		{"array", "9/0/0", unhex("80"), "!must be a number"},
	},
}

func testDecode(t *testing.T, formats ...Format) {
	for _, f := range formats {
		for _, c := range decodeCases[formats[0]] {
			t.Run(fmt.Sprint(f, " ", c.name), func(t *testing.T) {
				items, err := sample.Decode(path(c.at), f, []byte(c.payload))
				check(t, show(items), err, c.want)
			})
		}
	}
}

func TestDecodeTLV(t *testing.T)       { testDecode(t, TLV, 1542) }
func TestDecodeText(t *testing.T)      { testDecode(t, Text, 1541) }
func TestDecodeOpaque(t *testing.T)    { testDecode(t, Opaque, 1544) }
func TestDecodeJSON(t *testing.T)      { testDecode(t, JSON, 1543) }
func TestDecodeSenMLJSON(t *testing.T) { testDecode(t, SenMLJSON) }
func TestDecodeSenMLCBOR(t *testing.T) { testDecode(t, SenMLCBOR) }
func TestDecodeCBOR(t *testing.T)      { testDecode(t, CBOR) }

func TestRelativeTime(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		items := must(sample.Decode(nil, SenMLJSON, []byte(`[{"n":"/3/0/9","bt":-60,"t":0.5,"v":1}]`)))
		check(t, fmt.Sprint(items[0].Time-float64(time.Now().Unix())), nil, "-59.5")
	})
}

func TestDecodeLimits(t *testing.T) {
	for n, want := range map[int]string{maxItems: "65536", maxItems + 1: "!more than 65536 values"} {
		items, err := sample.Decode(path("3/0"), TLV, []byte(strings.Repeat("\xc0\x00", n)))
		check(t, fmt.Sprint(len(items)), err, want)
	}
	_, err := sample.Decode(path("3"), 11544, []byte{0})
	check(t, "", err, "!content format 11544")
}
