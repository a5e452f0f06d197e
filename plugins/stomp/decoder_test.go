package stomp

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

var (
	versions = []version{"", v10, v11, v12}
	roomy    = frameLimits{headers: 1000, line: 1 << 20, body: 1 << 20}
)

var decodings = []struct {
	v           version
	input, want string
}{
	{v12, "|\r|SEND\r|a:b\r|\r|body", `[{"a" "b"}] "body"`},
	{v12, `SEND|a\c:\r\n\\n||`, `[{"a:" "\r\n\\n"}] ""`},
	{v12, "SEND|ack: b:c |d:||", `[{"ack" " b:c "} {"d" ""}] ""`},
	{v11, "SEND|a:b\r||", `[{"a" "b\r"}] ""`},
	{v10, `SEND|destination: a|b: \t||`, `[{"destination" "a"} {"b" " \\t"}] ""`},
	{"", `CONNECT|a:\c||`, `[{"a" "\\c"}] ""`},
	{"", `STOMP|a:\c||`, `[{"a" ":"}] ""`},
	{v12, "DISCONNECT|receipt:1|", `[{"receipt" "1"}] ""`},
	{v12, "SEND|content-length:2|content-length:0||\x00a", `[{"content-length" "2"} {"content-length" "0"}] "\x00a"`},
	{v12, "SEND|a:345678901234567890\r||", `[{"a" "345678901234567890"}] ""`},
	{v12, "SEND|a:3456789012345678901||", "Header too long"},
	{v12, "SEND|a:|b:|c:||", "Too many headers"},
	{v12, "SEND||12345", "Body too long"},
	{v12, strings.Repeat("SEND", 9), "Command too long"},
	{v12, "SEND|content-length:1||ab", "Body does not end where content-length says"},
	{v12, "SEND|content-length:-1||", "Invalid content-length"},
	{v12, `SEND|a:\t||`, "Header contains an unknown escape sequence"},
	{v12, `SEND|a:\||`, "Header contains an unknown escape sequence"},
	{v11, `SEND|a:\r||`, "Header contains an unknown escape sequence"},
	{v12, "SEND|a||", "Header has no name or no colon"},
	{v12, "SEND|a:\x00||", "Header is not valid UTF-8 or contains NUL"},
}

func decode(r io.Reader, v version, l frameLimits) (*frame, error) {
	return (&decoder{bufio.NewReaderSize(r, 16), l}).next(v)
}

func TestDecode(t *testing.T) {
	for _, tc := range decodings {
		f, err := decode(bytes.NewReader(raw(tc.input)), tc.v, frameLimits{headers: 2, line: 20, body: 4})
		got := fmt.Sprintf("%q %q", f.headers, f.body)
		if err != nil {
			got = err.Error()
		}
		if got != tc.want {
			t.Errorf("%q in %q: got %s, want %s", tc.input, tc.v, got, tc.want)
		}
	}
}

// FuzzCodec holds that a frame does not depend on the pieces in which it comes, that 1.2 carries it unchanged, and that
// in no version its text turns into headers.
func FuzzCodec(f *testing.F) {
	for _, tc := range decodings {
		f.Add(uint8(slices.Index(versions, tc.v)), raw(tc.input))
	}
	f.Fuzz(func(t *testing.T, n uint8, input []byte) {
		v, l := versions[n%4], frameLimits{headers: 10, line: 100, body: 100}
		f, err := decode(bytes.NewReader(input), v, l)
		slow, slowErr := decode(iotest.OneByteReader(bytes.NewReader(input)), v, l)
		if whole, bits := fmt.Sprint(f, err), fmt.Sprint(slow, slowErr); whole != bits {
			t.Fatalf("got %q at once and %q byte by byte", whole, bits)
		}
		if err != nil {
			return
		}
		f.command = "MESSAGE"
		f.headers = slices.DeleteFunc(f.headers, func(h header) bool { return reserved(h.name) })
		f.setBody(f.body)
		for _, v := range versions {
			got, err := decode(bytes.NewReader(f.encode(v)), v, roomy)
			if err != nil || len(got.headers) != len(f.headers) || !bytes.Equal(got.body, f.body) || v == v12 && !slices.Equal(got.headers, f.headers) {
				t.Fatalf("in %q: got %q, %v; want %q", v, got, err, f)
			}
		}
	})
}
