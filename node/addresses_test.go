package node_test

import (
	"fmt"
	"io"
	"net"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestBannedRangeBehindProxyProtocol(t *testing.T) {
	t.Parallel()
	n := start(t, map[string]string{"listener.tcp.external.proxy_protocol": "on", "mqtt.allow_anonymous": "true"})
	accepted := func(header string) bool {
		c, err := net.Dial("tcp", n.Addr("mqtt:tcp external"))
		testkit.Must(t, err)
		defer c.Close()
		hello := &packet.Connect{Version: packet.V311, ClientID: "c", CleanStart: true}
		_, err = c.Write(hello.Append(fmt.Appendf(nil, "PROXY %s 5 1883\r\n", header), packet.V311))
		testkit.Must(t, err)
		var connack [4]byte
		_, err = io.ReadFull(c, connack[:])
		testkit.Must(t, err)
		return connack[3] == 0
	}
	for _, c := range []struct{ banned, inside, outside string }{
		{"192.0.2.0/25", "TCP4 192.0.2.127 192.0.2.200", "TCP4 192.0.2.128 192.0.2.1"},
		{"2001:db8::/48", "TCP6 2001:db8:0:1::5 ::1", "TCP6 2001:db8:1::5 ::1"},
	} {
		expect(t, n, 201, "POST", "/api/v3/banned", map[string]any{"who": c.banned, "as": "ip_address"})
		if accepted(c.inside) || !accepted(c.outside) {
			t.Errorf("the ban on %s does not apply to exactly that range", c.banned)
		}
		call(t, n, "DELETE", "/api/v3/banned/"+url.PathEscape(c.banned)+"?as=ip_address", nil)
		if !accepted(c.inside) {
			t.Errorf("the ban on %s applies after it was deleted", c.banned)
		}
	}
}

func TestCRLInCAFileIsNotIgnored(t *testing.T) {
	t.Parallel()
	const key = "listener.ssl.external"
	ca := testkit.NewCA(t)
	file := testkit.WriteFile(t, filepath.Join(t.TempDir(), "ca.pem"), slices.Concat(ca.PEM(), ca.CRL(t, time.Now())))
	settings := map[string]string{key: "127.0.0.1:0", key + ".verify": "verify_peer", key + ".cacertfile": file}
	if _, err := tryStart(t, settings); err == nil || !strings.Contains(err.Error(), "contains a CRL") {
		t.Errorf("got %v, want an error about the CRL", err)
	}
	settings[key+".crlfile"] = file
	start(t, settings)
}
