package listen

import (
	"bufio"
	"io"
	"strings"
	"testing"
)

func FuzzSkipProxyHeader(f *testing.F) {
	const request = "GET /.well-known/acme-challenge/token HTTP/1.1\r\n\r\n"
	valid := map[string]bool{"": true, "PROXY TCP4 192.0.2.1 192.0.2.2 1234 80\r\n": true, proxyV2Signature + "\x21\x11\x00\x0c123456789012": true}
	for header := range valid {
		f.Add(header)
	}
	f.Fuzz(func(t *testing.T, header string) {
		r := bufio.NewReader(strings.NewReader(header + request))
		err := skipProxyHeader(r)
		if rest, _ := io.ReadAll(r); valid[header] && (err != nil || string(rest) != request) {
			t.Errorf("after %q: got %q, %v, want the request", header, rest, err)
		}
	})
}
