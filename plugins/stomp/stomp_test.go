package stomp

import (
	"cmp"
	"net"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// broker is a gateway in a bubble.
type broker struct {
	*plugintest.Gateway
	t *testing.T
}

// bubble runs a test with settings, which spaces separate.
func bubble(t *testing.T, settings string, test func(*testing.T, broker)) {
	t.Helper()
	testkit.Bubble(t, func(t *testing.T) {
		test(t, broker{plugintest.StartGateway(t, Descriptor(), strings.Fields(settings)...), t})
	})
}

func (b broker) zone(change func(*engine.Zone)) {
	z, _ := b.Engine.Zone("external")
	change(&z)
	testkit.Must(b.t, b.Engine.SetZone("external", z))
}

// watcher is a client of MQTT that gets everything.
func (b broker) watcher() *plugintest.Client {
	c := b.Connect(plugintest.Anonymous("watcher"))
	c.Subscribe("#")
	return c
}

func (b broker) publish(topic string, qos packet.QoS, payloads ...string) {
	for _, p := range payloads {
		_, err := b.Engine.Publish(&engine.Message{Topic: topic, QoS: qos, Payload: []byte(p)})
		testkit.Must(b.t, err)
	}
}

func (b broker) wantEnded(reason string) {
	b.t.Helper()
	synctest.Wait()
	for _, l := range b.Engine.Listeners() {
		if l.Protocol == "stomp" && (l.ShutdownCount[reason] != 1 || l.CurrentConnections != 0) {
			b.t.Fatalf("got %d connections and the ends %v, want one end for %s", l.CurrentConnections, l.ShutdownCount, reason)
		}
	}
}

// client knows nothing of the codec. In its frames | stands for a line feed, and the last NUL is left out.
type client struct {
	net.Conn
	t   *testing.T
	id  string
	got chan string // each Write of the gateway
}

func (b broker) dial() *client {
	c := &client{Conn: b.Dial("stomp"), t: b.t, got: make(chan string, 1<<15)}
	go func() {
		defer close(c.got)
		for buf := make([]byte, 1<<16); ; {
			n, err := c.Read(buf)
			if err != nil {
				return
			}
			c.got <- strings.ReplaceAll(strings.TrimSuffix(string(buf[:n]), "\x00"), "\n", "|")
		}
	}()
	return c
}

func (b broker) connect(v version) *client {
	b.t.Helper()
	c := b.dial()
	c.say("CONNECT|accept-version:" + string(v) + "||")
	_, c.id, _ = strings.Cut(strings.TrimRight(c.take("CONNECTED|*"), "|"), "session:")
	return c
}

func raw(frames ...string) []byte {
	return []byte(strings.ReplaceAll(strings.Join(frames, "\x00"), "|", "\n") + "\x00")
}

func (c *client) say(frames ...string) {
	_, _ = c.Write(raw(frames...)) // the gateway may close before the end
	synctest.Wait()
}

const (
	closed  = "(closed)"
	nothing = "(nothing)"
)

// take takes the next frame, which must fit a pattern in which * is any text.
func (c *client) take(pattern string) string {
	c.t.Helper()
	synctest.Wait()
	got := nothing
	select {
	case f := <-c.got:
		got = cmp.Or(f, closed)
	default:
	}
	if !regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(pattern), `\*`, ".*") + "$").MatchString(got) {
		c.t.Fatalf("got %.300q, want %q", got, pattern)
	}
	return got
}

// want takes all frames that there are.
func (c *client) want(patterns ...string) {
	c.t.Helper()
	for _, p := range patterns {
		c.take(p)
	}
	if !slices.Contains(patterns, closed) {
		c.take(nothing)
	}
}

func receiptOf(id string) string { return "RECEIPT|receipt-id:" + id + "||" }

func TestStatements(t *testing.T) { plugintest.Statements(t) }

func TestKick(t *testing.T) {
	bubble(t, "", func(t *testing.T, b broker) {
		c := b.connect(v12)
		if info, _ := b.Engine.Client(c.id); info.ProtoName != "STOMP" {
			t.Errorf("got %+v, want a client of STOMP", info)
		}
		testkit.Must(t, b.Engine.Kick(c.id))
		c.want("ERROR|*||Disconnected: administrative action", closed)
		b.wantEnded(engine.ReasonKicked)
	})
}

func TestUnload(t *testing.T) {
	bubble(t, "stomp.allow_anonymous=false stomp.default_user.passcode=guest", func(t *testing.T, b broker) {
		c, early := b.dial(), b.dial()
		b.Dial("stomp") // never reads
		c.say("CONNECT|login:guest|passcode:guest||")
		b.Stop()
		c.want("CONNECTED*", "ERROR*shutting down", closed)
		early.want("ERROR*shutting down", closed)
		if left := b.Engine.AuthOrder(); len(left) > 0 {
			t.Errorf("got the authenticators %v, want none", left)
		}
	})
}
