package rulesql

import (
	"slices"
	"strings"
	"testing"
)

func TestBinaryFunctions(t *testing.T) {
	for _, c := range cases(`
subbits(hexstr2bin('41AD'), 1, 32, 'float') ==> null
subbits(hexstr2bin('41AD999A'), 1, 64, 'float') ==> null
[subbits(hexstr2bin('7FC00000'), 1, 32, 'float'), try_float(subbits(hexstr2bin('FF800000'), 1, 32, 'float'))] ==> [null,null]
subbits(hexstr2bin('41AD'), 1, 32) ==> null
[bin2hexstr('ab', '0x'), sqlserver_bin2hexstr('hello'), hexstr2bin('0x6162', '0x'), bin2hexstr('')] ==> ["0x6162","0x68656C6C6F","ab",""]
hexstr2bin('6162', '0x') ==> error: does not begin with
base64_encode(hexstr2bin('FBFF')) + base64_encode(hexstr2bin('FBFF'), 'urlsafe') ==> "+/8=-_8="
base64_encode(hexstr2bin('FBFF'), 'no_padding') + base64_encode(hexstr2bin('FBFF'), 'no_padding', 'urlsafe') ==> "+/8-_8"
bin2hexstr(base64_decode('-_8', 'urlsafe', 'no_padding')) ==> "FBFF"
base64_encode('a', 'short') ==> error: one of urlsafe, no_padding
[str_utf8(1.5), str_utf8('é'), bin2hexstr(str_utf16_le('h你'))] ==> ["1.5","é","6800604F"]
str_utf8(hexstr2bin('FF')) ==> error: binary data
json_encode(hexstr2bin('FF')) ==> error: binary data
str(map_put('a.b', hexstr2bin('FF'), map_new())) ==> error: the field "a.b" of the argument is binary data
join_to_string([[hexstr2bin('FF')]]) ==> error: binary data
sprintf('~p', [hexstr2bin('FF')]) ==> error: binary data
bin2hexstr(concat(hexstr2bin('FF'), 'a')) ==> "FF61"
`) {
		want := c[1]
		if !strings.HasPrefix(want, "error:") {
			want = `{"v":` + want + "}"
		}
		check(t, c[0], run("SELECT "+c[0]+` AS v FROM "#"`, 5, ""), want)
	}
}

func TestInvalidJSONIsExplained(t *testing.T) {
	for payload, want := range map[string]string{
		`{"t":NaN}`:         "unexpected 'N' at offset 5",
		"\uFEFF{}":          "byte order mark",
		"{\"t\":\"\xB0C\"}": "unexpected byte 0xB0 at offset 6",
		"{}\x00":            "unexpected byte 0x00 at offset 2",
		`{"t":1`:            "cut off after 6 bytes",
		"":                  "it is empty",
		strings.Repeat("[", 200) + strings.Repeat("]", 200): "nested more than 128",
		strings.Repeat("[", 20000):                          "nested more than 128",
	} {
		check(t, payload, run(`SELECT payload.t FROM "#"`, 5, payload), "error:"+want)
	}
}

func TestDecompressedColumnsHoldJSON(t *testing.T) {
	s, err := Compile(`SELECT gunzip(payload) AS a, unzip(base64_decode(payload.z)) AS b, base64_decode(payload) AS c, base64_decode(payload.s) AS d FROM "#"`, 5)
	if err != nil {
		t.Fatal(err)
	}
	if got := s.JSONColumns(); !slices.Equal(got, []string{"a", "b", "c"}) {
		t.Errorf("got %q", got)
	}
}
