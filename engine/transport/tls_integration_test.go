//go:build integration

package transport_test

import (
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestMaxFragmentLengthOfOpenSSL(t *testing.T) {
	k := newKeys(t)
	received := regexp.MustCompile(`<<< .*RecordHeader.*\n +17 03 03 (..) (..)`)
	each(t, func(t *testing.T, d *transport.Driver) {
		l := open(t, d, transport.ListenOptions{Address: "127.0.0.1:0", TLS: &transport.TLS{CertFile: k.cert, KeyFile: k.key}})
		serveMirror(t, l)
		cmd := exec.Command(testkit.Program(t, "openssl"), "s_client", "-connect", l.Addr().String(), "-tls1_2", "-maxfraglen", "1024", "-msg", "-ign_eof")
		cmd.Stdin = strings.NewReader(strings.Repeat("x", 8000) + "the end\n")
		p := testkit.Start(t, cmd)
		_, err := p.Match(&p.Stdout, "the end")
		testkit.Must(t, err)
		var largest int64
		for _, m := range received.FindAllStringSubmatch(p.Stdout.String(), -1) {
			size, _ := strconv.ParseInt(m[1]+m[2], 16, 32) // a mismatch shows as 0
			largest = max(largest, size)
		}
		if largest < 1024 || largest > 1024+24 { // the nonce and the authentication tag
			t.Errorf("got records of up to %d bytes, want 1024 and their overhead", largest)
		}
	})
}

func TestTicketFitsTheLimitThatOpenSSLAnnounces(t *testing.T) {
	k := newKeys(t)
	caFile, device := largeDevice(t)
	cert, key := device.Write(t, t.TempDir())
	each(t, func(t *testing.T, d *transport.Driver) {
		l := open(t, d, transport.ListenOptions{Address: "127.0.0.1:0", TLS: &transport.TLS{CertFile: k.cert, KeyFile: k.key, CAFile: caFile, RequireCert: true}})
		serveMirror(t, l)
		for limit, want := range map[string]bool{"2048": false, "4096": true} {
			out := testkit.Run(t, exec.Command(testkit.Program(t, "openssl"), "s_client", "-connect", l.Addr().String(), "-tls1_2", "-maxfraglen", limit, "-cert", cert, "-key", key))
			if got := strings.Contains(out, "TLS session ticket:"); got != want {
				t.Errorf("with a limit of %s: got a ticket = %v, want %v", limit, got, want)
			}
		}
	})
}
