//go:build integration

package features

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

// startSecured starts a node with steps 2 to 5 of the security guide, and a gateway with the keys and access rules in the section "On a
// secured node" of its reference page. local replaces the ports and files. The client is the user backend, which receives everything below dev/.
func startSecured(t *testing.T, plugin, page string, local ...string) (*nodetest.Broker, nodetest.Client) {
	t.Helper()
	read := func(name string) string {
		text, err := os.ReadFile("../../docs/" + name)
		testkit.Must(t, err)
		return string(text)
	}
	_, recipe, _ := strings.Cut(read("reference/"+page), "# On a secured node\n")
	recipe, _, _ = strings.Cut(recipe, "\n#")
	rules := regexp.MustCompile(`(?m)\{(allow|deny),.*\}\.$`).FindAllString(recipe+read("getting-started/security-guide.md"), -1)
	b := nodetest.Prepare(t, "mqtt.allow_anonymous=false", "zone.external.use_username_as_clientid=on",
		"mqtt.acl_file="+testkit.WriteFile(t, filepath.Join(t.TempDir(), "acl.conf"), []byte(strings.Join(rules, "\n"))),
		"auth.user.1.username=backend", "auth.user.1.password=SECRET", "auth.user.2.username=sn", "auth.user.2.password=SECRET")
	for _, m := range regexp.MustCompile(`(?m)^    (\S+) = (.+)$`).FindAllStringSubmatch(recipe, -1) {
		b.Settings[m[1]] = m[2]
		if strings.HasSuffix(m[1], ".psk_file") {
			b.Settings[m[1]] = testkit.WriteFile(t, filepath.Join(t.TempDir(), "psk.txt"), []byte("one:secret\n"))
		}
	}
	b.Set(local...)
	testkit.Must(t, b.Start())
	testkit.Must(t, b.Plugins().Load(t.Context(), "auth_username"))
	testkit.Must(t, b.Plugins().Load(t.Context(), plugin))
	backend := nodetest.Dial(t, b.Address(), packet.Connect{
		ClientID: "backend", Username: "backend", HasUsername: true, Password: []byte("SECRET"), HasPassword: true,
		ReceiveMaximum: packet.DefaultReceiveMaximum,
	})
	testkit.Must(t, backend.Subscribe("dev/#", 0))
	return b, backend
}

func TestSecuredCoAP(t *testing.T) {
	b, backend := startSecured(t, "coap", "coap.md", "coap.dtls.port=127.0.0.1:0")
	put := func(want, path string, args ...string) {
		t.Helper()
		libcoap(t, "openssl", "c:"+want, append(args, "-m", "put", "-e", "hello", "coaps://"+b.Addr("coap:dtls")+"/mqtt/"+path)...)
	}
	put("4.01", "dev%2Fone%2Ft?c=one", "-n")
	put("4.03", "dev%2Ftwo%2Ft?c=two", psk("one")...)
	put("2.04", "dev%2Fone%2Ft?c=backend", psk("one")...)
	backend.Want("dev/one/t", 0, "hello")
}

func TestSecuredLwM2M(t *testing.T) {
	b, _ := startSecured(t, "lwm2m", "lwm2m.md", "lwm2m.dtls.port=127.0.0.1:0")
	at := "coaps://" + b.Addr("lwm2m:dtls")
	register(t, "2.01", at, "ep=one", psk("one")...)
	register(t, "4.0", at, "ep=backend", psk("one")...)
	register(t, "4.0", at, "ep=unknown", "-n")
}

func TestSecuredSN(t *testing.T) {
	b, backend := startSecured(t, "sn", "mqtt-sn.md", "mqtt.sn.port=127.0.0.1:0", "mqtt.sn.retry_interval=1h",
		"mqtt.sn.predefined.topic.1=dev/sn/lamp1/t")
	first, second := snConnect(t, b, "lamp1"), snConnect(t, b, "lamp2")
	second.send("\x04\x00\x01\x0e\x10backend")
	second.want("a refusal", "\x05\x01")
	first.send("\x0c\x21\x00\x01\x00\x01hello")
	first.want("PUBACK", "\x0d\x00\x01\x00\x01\x00")
	backend.Want("dev/sn/lamp1/t", 0, "hello")
}

func TestSecuredSTOMP(t *testing.T) {
	b, backend := startSecured(t, "stomp", "stomp.md", "stomp.listener=127.0.0.1:0")
	logIn := func(login, passcode, want string) net.Conn {
		t.Helper()
		c, err := net.Dial("tcp", b.Addr("stomp"))
		testkit.Must(t, err)
		t.Cleanup(func() { c.Close() })
		testkit.Must(t, c.SetDeadline(time.Now().Add(testkit.Timeout)))
		fmt.Fprintf(c, "CONNECT\nlogin:%s\npasscode:%s\n\n\x00", login, passcode)
		if got, err := bufio.NewReader(c).ReadString(0); !strings.HasPrefix(got, want) {
			t.Fatalf("%s: got %q (%v), want %s", login, got, err, want)
		}
		return c
	}
	logIn("guest", "guest", "ERROR")
	logIn("sn", "SECRET", "CONNECTED")
	for _, c := range []net.Conn{logIn("panel", "SECRET", "CONNECTED"), logIn("panel", "SECRET", "CONNECTED")} {
		fmt.Fprint(c, "SEND\ndestination:dev/panel/t\n\nhello\x00")
		backend.Want("dev/panel/t", 0, "hello")
	}
}
