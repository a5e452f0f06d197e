package stomp

import (
	"bytes"
	"context"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestHeadersTravel(t *testing.T) {
	bubble(t, "", func(t *testing.T, b broker) {
		w, c := b.watcher(), b.connect(v12)
		c.say("SUBSCRIBE|id:s|destination:a/+||", "SEND|destination:a/b|destination:c|foo:1|foo:2|content-type:x/y|content-length:3||a\x00b")
		c.want("MESSAGE|subscription:s|message-id:1|destination:a/b|content-type:x/y|foo:1|foo:2|content-length:3||a\x00b")
		want := packet.Properties(nil).AddContentType("x/y").AddUser("foo", "1").AddUser("foo", "2")
		if got := w.Message().Properties; !bytes.Equal(got, want) {
			t.Errorf("got the properties %q, want %q", got, want)
		}
	})
}

func TestTextStaysText(t *testing.T) {
	for v, want := range map[version]string{
		v10: `destination:a\nb:c|content-type:x\n\n|k\c:\r\nack:\`,
		v11: `destination:a\nb\cc|content-type:x\n\n|k\c:\\r\nack\c\\`,
		v12: `destination:a\nb\cc|content-type:x\n\n|k\c:\r\nack\c\\`,
	} {
		bubble(t, "", func(t *testing.T, b broker) {
			c := b.connect(v)
			c.say("SUBSCRIBE|id:s|destination:#||")
			p := packet.Properties(nil).AddContentType("x\n\n").AddUser("k:", "\r\nack:\\")
			for _, name := range []string{"", "content-length", " Content-Length\r", "subscription", "ack"} {
				p = p.AddUser(name, "0")
			}
			_, err := b.Engine.Publish(&engine.Message{Topic: "a\nb:c", Properties: p, Payload: []byte("x")})
			testkit.Must(t, err)
			c.want("MESSAGE|subscription:s|message-id:1|" + want + "|content-length:1||x")
		})
	}
}

// slowRules forbid the topic secret, and take a second.
type slowRules struct{}

func (slowRules) OnFailure() engine.Verdict { return engine.Deny }

func (slowRules) AskTopic(_ context.Context, _ *engine.ClientInfo, _ engine.Action, topic string) (engine.Verdict, error) {
	time.Sleep(time.Second)
	if topic == "m/secret" {
		return engine.Deny, nil
	}
	return engine.Allow, nil
}

func TestAccessRules(t *testing.T) {
	for qos := range packet.QoS(2) {
		for _, frames := range [][]string{
			{"SEND|destination:secret||", "SEND|destination:secret|receipt:r||"},
			{"SUBSCRIBE|id:1|destination:secret|receipt:r||"},
			{"BEGIN|transaction:t||", "SEND|destination:a|transaction:t||", "SEND|destination:secret|transaction:t||", "COMMIT|transaction:t|receipt:r||"},
		} {
			bubble(t, "stomp.listener.mountpoint=m/", func(t *testing.T, b broker) {
				b.zone(func(z *engine.Zone) { z.MaxQoS, z.UseUsernameAsID = qos, true })
				w, c := b.watcher(), b.dial()
				c.say("CONNECT|login:guest|passcode:guest||")
				c.want("CONNECTED*")
				b.Engine.AddTopicSource("test", 0, slowRules{})
				c.say(frames...)
				time.Sleep(5 * time.Second)
				c.want("ERROR|receipt-id:r|*Not authorized", closed)
				b.wantEnded(engine.ReasonNotAllowed)
				w.WantNothing("it is forbidden")
			})
		}
	}
}

func TestReceiptsWait(t *testing.T) {
	bubble(t, "", func(t *testing.T, b broker) {
		w, c := b.watcher(), b.connect(v12)
		b.Engine.AddTopicSource("test", 0, slowRules{})
		c.say("SEND|destination:a|receipt:||1", "SEND|destination:b||2", "DISCONNECT|receipt:bye||", "SEND|destination:a||3")
		c.want()
		time.Sleep(time.Second)
		c.want(receiptOf(""))
		w.Want("a", "1")
		time.Sleep(time.Second)
		c.want(receiptOf("bye"), closed)
		w.Want("b", "2")
		w.WantNothing("it came behind DISCONNECT")
		b.wantEnded(engine.ReasonNormal)
	})
}

func TestHangUp(t *testing.T) {
	bubble(t, "", func(t *testing.T, b broker) {
		w, c := b.watcher(), b.connect(v12)
		b.Engine.AddTopicSource("test", 0, slowRules{})
		c.say("BEGIN|transaction:t||", "SEND|destination:a|transaction:t||open", "SEND|destination:a||last")
		c.Close()
		w.Want("a", "last")
		b.wantEnded(engine.ReasonClosed)
		w.WantNothing("the transaction is aborted")
	})
}

func TestTransactions(t *testing.T) {
	bubble(t, txBytesKey+"=1KB", func(t *testing.T, b broker) {
		w, c := b.watcher(), b.connect(v12)
		for range 3 { // names and room are free again
			c.say("BEGIN|transaction:t||", "BEGIN|transaction:u||", "BEGIN|transaction:late||")
			for _, id := range []string{"t", "u", "late"} {
				c.say("SEND|destination:a|transaction:" + id + "|receipt:" + id + "||" + id)
			}
			time.Sleep(59 * time.Second)
			c.want()
			w.WantNothing("nothing is committed")
			c.say("ABORT|transaction:u|receipt:abort||", "COMMIT|transaction:t|receipt:commit||")
			c.want(receiptOf("u"), receiptOf("abort"), receiptOf("t"), receiptOf("commit"))
			w.Want("a", "t")
			time.Sleep(time.Second)
		}
		c.say("COMMIT|transaction:late||")
		c.want("ERROR*Transaction late not found", closed)
		c = b.connect(v12)
		c.say("BEGIN|transaction:t||", "BEGIN|transaction:t|receipt:b||")
		c.want("ERROR|receipt-id:b|*||Transaction t already started", closed)
	})
}

func TestDefaultContentType(t *testing.T) {
	bubble(t, "", func(t *testing.T, b broker) {
		c := b.connect(v12)
		c.say("", "SUBSCRIBE|id:s|destination:a||") // a stray NUL comes first
		b.publish("a", 0, "café\t", "\x01\x02")
		c.want("*destination:a|content-type:text/plain|content-length:6*", "*destination:a|content-length:2*")
	})
}
