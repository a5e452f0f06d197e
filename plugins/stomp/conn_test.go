package stomp

import (
	"bufio"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestConnect(t *testing.T) {
	for hello, want := range map[string][]string{
		"CONNECT||": {"CONNECTED|server:emqx-stomp/1.2|version:1.0|heart-beat:0,0|session:stomp-*||"},
		"CONNECT|login: guest|passcode: guest|heart-beat:500,500||": {"CONNECTED*version:1.0|heart-beat:0,0|*"},
		"CONNECT|accept-version:1.1,1.0,2.0|host:any||":             {"CONNECTED*version:1.1|heart-beat:0,0|*"},
		"STOMP\r|accept-version:1.2\r|heart-beat:1,700\r|\r|":       {"CONNECTED*version:1.2|heart-beat:700,100|*"},
		"CONNECT|accept-version:2.0||":                              {"ERROR|version:1.0,1.1,1.2|*content-length:33||Supported protocol versions < 1.2", closed},
		"CONNECT|accept-version:1.2|heart-beat:-1,0||":              {"ERROR*Invalid heart-beat", closed},
		"SEND|destination:a||":                                      {"ERROR*Not connected", closed},
	} {
		t.Run(hello, func(t *testing.T) {
			bubble(t, "", func(t *testing.T, b broker) {
				c := b.dial()
				c.say(hello)
				c.want(want...)
			})
		})
	}
}

func TestFaults(t *testing.T) {
	const wrong, large, send = engine.ReasonProtocol, engine.ReasonTooLarge, "SEND|destination:a|"
	x := func(n int) string { return strings.Repeat("x", n) }
	for _, tc := range []struct{ settings, frames, text, reason string }{
		{"", "CONNECT||", "Already connected", wrong},
		{"", "send|destination:a||", "Unknown command*", wrong},
		{"", "SEND|Destination:a||", "SEND requires the header destination", wrong},
		{"", "SEND|destination:a/#||", "Invalid destination*", wrong},
		{"", "SEND|destination:\xff||", "Header is not valid UTF-8*", wrong},
		{"", "SUBSCRIBE|id:1||", "SUBSCRIBE requires the header destination", wrong},
		{"", "SUBSCRIBE|destination:a||", "SUBSCRIBE requires the header id", wrong},
		{"", "SUBSCRIBE|id:1|destination:a|ack:never||", "Unknown ack mode*", wrong},
		{"", "SUBSCRIBE|id:1|destination:#/a||", "Refused: topic filter invalid", reasonRefused},
		{"", "SUBSCRIBE|id:1|destination:a||\x00SUBSCRIBE|id:1|destination:b||", "Subscription 1 already exists", wrong},
		{"", "UNSUBSCRIBE|destination:a||", "UNSUBSCRIBE requires the header id", wrong},
		{"", "ACK||", "ACK requires the header id", wrong},
		{"", "BEGIN||", "BEGIN requires the header transaction", wrong},
		{"", "COMMIT||", "COMMIT requires the header transaction", wrong},
		{"", send + strings.Repeat("a:b|", 100) + "|", "Too many headers", large},
		{"", send + "content-length:99999999999||", "Body too long", large},
		{"", send + "|" + x(1<<20), "Message too long", large},
		{bodyKey + "=4", send + "|12345", "Body too long", large},
		{lineKey + "=1MB", send + "a:" + x(1<<16) + "||", "Header too long", large},
		{subscriptionsKey + "=1", "SUBSCRIBE|id:1|destination:a||\x00SUBSCRIBE|id:2|destination:a||", "Too many subscriptions", reasonSubscriptions},
		{txOpenKey + "=1", "BEGIN|transaction:1||\x00BEGIN|transaction:2||", "Too many transactions", reasonTransactions},
		{txBytesKey + "=1KB", "BEGIN|transaction:1||" + strings.Repeat("\x00ACK|id:1|transaction:1||", 5), "Transactions too large", reasonTransactions},
	} {
		t.Run(tc.text, func(t *testing.T) {
			bubble(t, tc.settings, func(t *testing.T, b broker) {
				w, c := b.watcher(), b.connect(v12)
				c.say(tc.frames, send+"|behind it")
				c.want("ERROR|content-type:text/plain|message:*|content-length:*||"+tc.text, closed)
				b.wantEnded(tc.reason)
				w.WantNothing("the connection has ended")
			})
		})
	}
}

func TestShippedLimitsAreNotSet(t *testing.T) {
	bubble(t, headersKey+"=10 "+lineKey+"=1024 "+bodyKey+"=8192", func(t *testing.T, b broker) {
		c, long := b.connect(v12), strings.Repeat("x", 2000)
		c.say("SEND|destination:a|receipt:1|" + strings.Repeat("a:"+long+"|", 12) + "|" + strings.Repeat(long, 5))
		c.want(receiptOf("1"))
	})
}

func TestHeartBeats(t *testing.T) {
	bubble(t, "", func(t *testing.T, b broker) {
		c := b.dial()
		c.say("CONNECT|accept-version:1.1|heart-beat:1100,1000||")
		c.want("CONNECTED*")
		time.Sleep(1500 * time.Millisecond)
		c.want("|")
		c.say("BEGIN|transaction:t|receipt:1||")
		time.Sleep(999 * time.Millisecond)
		c.want(receiptOf("1"))
		_, err := c.Write([]byte("\n"))
		testkit.Must(t, err)
		time.Sleep(2199 * time.Millisecond)
		c.want("|", "|", "|")
		time.Sleep(time.Millisecond)
		c.want("ERROR*Heart-beat missed", closed)
		b.wantEnded(engine.ReasonKeepAlive)
	})
}

func TestSilence(t *testing.T) {
	bubble(t, "", func(t *testing.T, b broker) {
		b.zone(func(z *engine.Zone) { z.ServerKeepAlive = 5 })
		stranger, c := b.dial(), b.connect(v12)
		time.Sleep(time.Minute)
		stranger.want(closed)
		c.want()
	})
}

func TestClientThatDoesNotRead(t *testing.T) {
	bubble(t, "", func(t *testing.T, b broker) {
		c := &client{Conn: b.Dial("stomp")}
		c.say("CONNECT||", "SUBSCRIBE|destination:a||")
		_, err := c.Read(make([]byte, 1000))
		testkit.Must(t, err)
		synctest.Wait()
		b.publish("a", 0, slices.Repeat([]string{strings.Repeat("x", 10_000)}, 500)...)
		time.Sleep(sendTimeout)
		b.wantEnded(reasonSendTimeout)
	})
}

func FuzzConnection(f *testing.F) {
	const sub = "SUBSCRIBE|id:1|destination:#|ack:client||"
	for state := range uint8(4) {
		f.Add(state, raw("STOMP|accept-version:1.2|login:guest|passcode:guest|heart-beat:100,100||", sub))
		f.Add(state, raw(sub, `SEND|destination:a|receipt:1|a\c:\n|content-length:1||x`, "NACK|id:1||", "UNSUBSCRIBE|id:1||", "DISCONNECT|receipt:||"))
		f.Add(state, raw(sub, "BEGIN|transaction:t||", "SEND|destination:a|transaction:t||", "ACK|message-id:2-1|transaction:t||", "COMMIT|transaction:t|receipt:1||", "ABORT|transaction:t||"))
	}
	f.Fuzz(func(t *testing.T, state uint8, input []byte) {
		bubble(t, "", func(t *testing.T, b broker) {
			if v := versions[state%4]; v != "" {
				input = append(raw("CONNECT|accept-version:"+string(v)+"||"), input...)
			}
			c := b.Dial("stomp")
			go func() {
				_, _ = c.Write(input) // the gateway may close before the end
				time.Sleep(time.Second)
				c.Close()
			}()
			for d := (decoder{bufio.NewReader(c), roomy}); ; {
				f, err := d.next(v10)
				if _, bad := errors.AsType[*fault](err); bad || !slices.Contains([]string{"", "CONNECTED", "MESSAGE", "RECEIPT", "ERROR"}, f.command) {
					t.Errorf("the gateway has written %q: %v", f, err)
				}
				if err != nil {
					break
				}
			}
			synctest.Sleep(time.Second)
			if _, n := b.Engine.Sessions(0, 1); n != 0 {
				t.Error("a session is left")
			}
		})
	})
}
