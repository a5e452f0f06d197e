package mqttclient

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestEndpoint(t *testing.T) {
	for text, want := range map[string]string{
		"mqtt://Old": "old:1883 false true", "tcp://u:p@old:1": "old:1 false true", "mqtts://[::1]": "[::1]:8883 true true",
		"ssl://old": "old:8883 true true", "ws://old": " false false", "mqtt://:1883": " false false",
	} {
		u, err := url.Parse(text)
		testkit.Must(t, err)
		if address, secure, ok := Endpoint(u); fmt.Sprint(address, " ", secure, ok) != want {
			t.Errorf("%s: got %q, %v, %v; want %s", text, address, secure, ok, want)
		}
	}
}

func TestDialVerifiesCertificate(t *testing.T) {
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	address := server.Listener.Addr().String()
	for _, config := range []*tls.Config{nil, server.Client().Transport.(*http.Transport).TLSClientConfig} {
		conn, err := Dial(t.Context(), address, config, testkit.Timeout)
		testkit.Must(t, err)
		if _, secure := conn.(*tls.Conn); secure != (config != nil) {
			t.Errorf("got a %T with the configuration %v", conn, config)
		}
		conn.Close()
	}
	_, err := Dial(t.Context(), address, new(tls.Config), testkit.Timeout)
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); !ok {
		t.Errorf("got %v, want a certificate error", err)
	}
}

// pipe returns a client and the broker's end of its connection.
func pipe(t *testing.T, o Options) (*Conn, net.Conn) {
	client, broker := net.Pipe()
	t.Cleanup(func() { client.Close(); broker.Close() })
	o.Timeout, o.MaxSize = time.Second, 100
	return New(client, o), broker
}

// answer reads one write of the client, sends the reply, and returns what it read.
func answer(broker net.Conn, reply string) <-chan string {
	received := make(chan string, 1)
	go func() {
		buf := make([]byte, 100)
		n, _ := broker.Read(buf) // the test checks the content
		received <- string(buf[:n])
		_, _ = io.WriteString(broker, reply) // the client reports a failure
	}()
	return received
}

func TestConnect(t *testing.T) {
	for name, c := range map[string]struct {
		version packet.Version
		reply   string
		refused *RefusedError
		err     string
	}{
		"accepted, 3.1.1":       {version: packet.V311, reply: "\x20\x02\x01\x00"},
		"accepted, 5":           {version: packet.V5, reply: "\x20\x03\x01\x00\x00"},
		"refused, 3.1.1":        {version: packet.V311, reply: "\x20\x02\x00\x05", refused: &RefusedError{Code: packet.NotAuthorized}},
		"refused, 5":            {version: packet.V5, reply: "\x20\x03\x00\x87\x00", refused: &RefusedError{Code: packet.NotAuthorized}},
		"3.1.1 broker refuses":  {version: packet.V5, reply: "\x20\x02\x00\x01", refused: &RefusedError{packet.UnsupportedProtocolVersion, true}},
		"3.1.1 broker accepts":  {version: packet.V5, reply: "\x20\x02\x00\x00", err: "invalid CONNACK"},
		"another packet":        {version: packet.V311, reply: "\xd0\x00", err: "expected CONNACK, got PINGRESP"},
		"another protocol":      {version: packet.V311, reply: "HTTP/1.1 400", err: "not MQTT"},
		"incomplete, then idle": {version: packet.V311, reply: "\x20", err: "timeout"},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) {
				conn, broker := pipe(t, Options{Version: c.version})
				answer(broker, c.reply)
				ack, err := conn.Connect(packet.Connect{ClientID: "c"})
				switch refused, _ := errors.AsType[*RefusedError](err); {
				case c.refused != nil:
					if refused == nil || *refused != *c.refused || !errors.Is(err, c.refused.Code) {
						t.Errorf("got %#v, want %#v", err, c.refused)
					}
				case c.err != "":
					if err == nil || !strings.Contains(err.Error(), c.err) || os.IsTimeout(err) != (c.err == "timeout") {
						t.Errorf("got %v, want %s", err, c.err)
					}
				case err != nil || !ack.SessionPresent:
					t.Errorf("got %+v, %v; want a present session", ack, err)
				}
			})
		})
	}
}

func TestConnectRejectsLongCredentials(t *testing.T) {
	conn, _ := pipe(t, Options{Version: packet.V311})
	_, err := conn.Connect(packet.Connect{HasUsername: true, Username: strings.Repeat("u", packet.MaxString+1)})
	if err == nil || !strings.Contains(err.Error(), "longer than") {
		t.Errorf("got %v", err)
	}
}

func TestBridgeMode(t *testing.T) {
	for version, want := range map[packet.Version]string{packet.V31: "MQIsdp\x83", packet.V311: "MQTT\x84", packet.V5: "MQTT\x05"} {
		testkit.Bubble(t, func(t *testing.T) {
			conn, broker := pipe(t, Options{Version: version, BridgeMode: true})
			received := answer(broker, string(new(packet.Connack).Append(nil, version)))
			_, err := conn.Connect(packet.Connect{ClientID: "c"})
			if got := <-received; err != nil || !strings.Contains(got, want) {
				t.Errorf("%v: sent %q (%v), want %q in it", version, got, err, want)
			}
		})
	}
}

func TestDeadlines(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		conn, broker := pipe(t, Options{Version: packet.V311})
		answer(broker, "\x20\x02\x00\x00")
		_, err := conn.Connect(packet.Connect{})
		testkit.Must(t, err)
		pingAfter := func(d time.Duration) { time.AfterFunc(d, func() { io.WriteString(broker, "\xd0\x00") }) }

		pingAfter(time.Hour)
		if _, err := conn.ReadPacket(); err != nil {
			t.Fatalf("the handshake left a deadline behind: %v", err)
		}
		pingAfter(time.Hour)
		if conn.WaitForInput(time.Now().Add(time.Minute)) || !conn.WaitForInput(time.Now().Add(time.Hour)) {
			t.Fatal("WaitForInput did not wait for the packet or for the deadline")
		}
		if p, err := conn.Receive(); err != nil || p.Type() != packet.TypePingresp {
			t.Fatalf("got %v, %v after WaitForInput", p, err)
		}
		if err := conn.Send(new(packet.Pingreq)); !os.IsTimeout(err) {
			t.Errorf("sending to a broker that does not read: got %v, want a timeout", err)
		}
		broker.Close()
		if !conn.WaitForInput(time.Now().Add(time.Hour)) {
			t.Error("WaitForInput did not report the end of the connection")
		}
	})
}
