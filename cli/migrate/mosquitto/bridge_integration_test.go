//go:build integration && unix

package mosquitto

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestBridgesThroughAnOutage gives both brokers the same bridge, and compares what a remote mosquitto receives.
func TestBridgesThroughAnOutage(t *testing.T) {
	for seed := range uint64(12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			d := dice{rand.New(rand.NewPCG(seed, 7))}
			global := d.pick("", "", "queue_qos0_messages true", "queue_qos0_messages false")
			lines := []string{
				d.pick("", "", "cleansession true", "cleansession false"), d.pick("", "", "", "local_cleansession true", "local_cleansession false"),
				d.pick("", "bridge_protocol_version mqttv50", "bridge_protocol_version mqttv31"), d.pick("", "try_private false"),
				d.pick("", "", "notifications_local_only true"),
			}
			var messages []packet.Publish
			for _, level := range []string{"a", "b", "c"} {
				lines = append(lines, "topic "+level+"/# "+d.pick("out", "out 0", "out 1", "out 1 \"\" site/", "out 2"))
				for qos := range packet.QoS(3) {
					messages = append(messages, packet.Publish{Topic: fmt.Appendf(nil, "%s/%d", level, qos), QoS: qos, Retain: d.IntN(6) == 0})
				}
			}
			bridge := strings.Join(lines, ";")
			want := forwardedAfterOutage(t, (*site).runMosquitto, global, bridge, messages)
			equal(t, global+";"+bridge, forwardedAfterOutage(t, (*site).runNode, global, bridge, messages), want)
		})
	}
}

// A full queue drops its oldest message, and mosquitto's the newest, so only the numbers are compared.
func TestBridgeQueueHasTheStatedLimit(t *testing.T) {
	t.Parallel()
	var messages []packet.Publish
	for i := range 100 {
		messages = append(messages, packet.Publish{Topic: fmt.Appendf(nil, "a/%d", i), QoS: 1})
	}
	const global, bridge = "max_queued_messages 30;max_inflight_messages 5", "topic a/# out 1"
	if n := len(forwardedAfterOutage(t, (*site).runMosquitto, global, bridge, messages)); n < 30 || n > 50 { // 2.0 adds a window
		t.Errorf("mosquitto has forwarded %d messages", n)
	}
	equal(t, "the forwarded messages", len(forwardedAfterOutage(t, (*site).runNode, global, bridge, messages)), 35)
}

func TestUpgradeNamesBridgesThatNowDrop(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.write(files{"mosquitto.conf": "allow_anonymous true;connection hub;address " + testkit.Address(t) + ";cleansession true;topic a/# out 1;topic b/# out;" +
		"connection feed;address " + testkit.Address(t) + ";cleansession true;topic # in 1"})
	s.runNode()
	testkit.Must(t, s.Stop())
	testkit.WriteFile(t, filepath.Join(s.dir, "data", "format"), []byte("4\n"))
	s.launch(testkit.Lacewing(t), "start")
	testkit.Must(t, second(s.Match(&s.Output, "(bridge hub now follows .* drops all messages .*LACEWING_BRIDGE__HUB__DROP_OFFLINE=off)")))
	testkit.Must(t, second(s.Match(&s.Output, "(bridge hub now forwards each message.* the QoS of its topic line)")))
	testkit.Must(t, second(s.Match(&s.Output, "(Lacewing started)")))
	equal(t, "names a bridge that only receives", strings.Contains(s.Output.String(), "bridge feed now follows"), false)
}

func TestBridgeRejectsWhatClientsMayNotPublish(t *testing.T) {
	t.Parallel()
	remote, local := newSite(t), newSite(t)
	remote.write(files{"mosquitto.conf": "allow_anonymous true"})
	remote.launch(testkit.Lacewing(t), "start", "--set", "zone.external.strict_topics=off", "--set", "zone.port"+strings.Split(remote.address, ":")[1]+".strict_topics=off")
	testkit.Must(t, second(remote.Match(&remote.Output, "(Lacewing started)")))
	source := remote.login("source", "", "")
	for name, payload := range map[string]string{"a/\r": "1", "a/large": "12345", "a/small": "1234"} {
		source.publish(name, payload, packet.Publish{QoS: 1, Retain: true})
	}
	source.publish("b", "end", packet.Publish{QoS: 1, Retain: true})
	local.write(files{"mosquitto.conf": "allow_anonymous true;message_size_limit 4;connection hub;address " + remote.address + ";topic a/# in 1;topic b in 1"})
	local.runNode()
	hub := local.login("hub", "", "")
	hub.subscribe(0, packet.Subscription{Filter: "#"})
	testkit.Must(t, local.Await(testkit.Check(func() bool { return len(hub.messages()) >= 2 })))
	source.publish("a/last", "1", packet.Publish{QoS: 1})
	testkit.Must(t, local.Await(testkit.Check(func() bool { return slices.Contains(hub.messages(), "a/last=1") })))
	equal(t, "messages", hub.messages(), []string{"a/last=1", "a/small=1234", "b=end"})
}

// forwardedAfterOutage publishes messages while a bridge is cut off. It returns the topics that arrive afterward, with their QoS.
func forwardedAfterOutage(t *testing.T, run func(*site), global, bridge string, messages []packet.Publish) (arrived []string) {
	remote, local, link := newSite(t), newSite(t), testkit.Address(t)
	remote.write(files{"mosquitto.conf": "allow_anonymous true;max_inflight_messages 0"})
	remote.runMosquitto()
	recorder := remote.login("recorder", "", "")
	recorder.subscribe(0, packet.Subscription{Filter: "#", QoS: 2})
	cut := relayConnections(t, link, remote.address)
	local.write(files{"mosquitto.conf": "allow_anonymous true;" + global + ";connection b;address " + link +
		";restart_timeout 1;notification_topic state;topic end out 2;" + bridge})
	run(local)
	watcher, publisher := local.login("watcher", "", ""), local.login("publisher", "", "")
	watcher.subscribe(0, packet.Subscription{Filter: "state"})
	awaitState := func(state string) {
		testkit.Eventually(t, "the state "+state+" with "+bridge, func() bool {
			got := watcher.received()
			return len(got) > 0 && string(got[len(got)-1].Payload) == state
		})
	}
	publish := func(p packet.Publish) {
		if p.QoS == 0 {
			p.Payload = []byte("x")
			testkit.Must(t, publisher.conn.Send(&p))
		} else if publisher.publish(string(p.Topic), "x", p); p.QoS == 2 {
			publisher.ask(&packet.Ack{Kind: packet.TypePubrel, PacketID: publisher.id})
		}
		publisher.received()
	}
	awaitState("1")
	cut()
	awaitState("0")
	for _, p := range messages {
		publish(p)
	}
	relayConnections(t, link, remote.address)
	awaitState("1")
	testkit.Eventually(t, "the last message arrives", func() bool { // a full queue drops it
		if len(messages) > 20 && len(recorder.received()) < 20 {
			return false
		}
		publish(packet.Publish{Topic: []byte("end"), QoS: 2})
		return slices.ContainsFunc(recorder.received(), func(p *packet.Publish) bool { return string(p.Topic) == "end" })
	})
	for _, p := range recorder.got {
		if name := string(p.Topic); name != "end" && name != "state" {
			arrived = append(arrived, fmt.Sprintf("%s:%d", name, p.QoS))
		}
	}
	slices.Sort(arrived)
	return slices.Compact(arrived)
}

// relayConnections passes the connections to one address on to another, until cut closes them and the listener.
func relayConnections(t *testing.T, from, to string) (cut func()) {
	listener, err := net.Listen("tcp", from)
	testkit.Must(t, err)
	var open []net.Conn
	var accepting sync.WaitGroup
	accepting.Go(func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", to)
			if err != nil {
				near.Close()
				continue
			}
			open = append(open, near, far)
			pass := func(to, from net.Conn) {
				_, _ = io.Copy(to, from) // it ends with either connection
				to.Close()
			}
			go pass(near, far)
			go pass(far, near)
		}
	})
	cut = sync.OnceFunc(func() {
		listener.Close()
		accepting.Wait()
		for _, c := range open {
			c.Close()
		}
	})
	t.Cleanup(cut)
	return cut
}
