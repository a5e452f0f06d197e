package term

import (
	"reflect"
	"strings"
	"testing"
)

var cases = map[string]any{
	"b\xff\xff\xff\xfe": int64(-2), "n\x05\x01\x00\x00\x00\x00\x01": int64(-1 << 32),
	"d\x00\x01\xe4": Atom("ä"), "w\x02ä": Atom("ä"), "m\x00\x00\x00\x01x": "x",
	"h\x02jk\x00\x01A": Tuple{List{}, List{int64('A')}}, "t\x00\x00\x00\x01s\x01ka\x07": Map{Atom("k"), int64(7)},
	"F12345678": Opaque("F12345678"),
	"":          nil, "jj": nil, "l\xff\xff\xff\xffj": nil, "p\x00\x00\x00\x00": nil, strings.Repeat("h\x01", 1000) + "j": nil,
}

func TestDecode(t *testing.T) {
	for in, want := range cases {
		if got, err := Decode([]byte("\x83" + in)); !reflect.DeepEqual(got, want) || (err != nil) != (want == nil) {
			t.Errorf("%.30q: got %#v, %v; want %#v", in, got, err, want)
		}
	}
	if Key(Tuple{Atom("a")}) == Key(Tuple{"a"}) {
		t.Error("an atom has the key of a binary")
	}
}

func FuzzDecode(f *testing.F) {
	for in := range cases {
		f.Add([]byte("\x83" + in))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if v, err := Decode(b); err == nil {
			if _, err := Decode(b[:len(b)-1]); err == nil {
				t.Errorf("%s is a term without its last byte", Key(v))
			}
		}
	})
}
