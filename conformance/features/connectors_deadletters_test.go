package features

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/bridge/bridgetest"
)

// deadLetters reads the dead letters of the node's first connector in small pages.
func (b remoteControl) deadLetters() (all []api.DeadLetter) {
	b.t.Helper()
	c := b.row()
	for params := (api.ListDeadLettersParams{Limit: new(3)}); ; {
		page, err := apiclient.Fetch[api.DeadLetters](b.api.Lacewing.ListDeadLetters(b.t.Context(), c.Kind, c.Name, &params))
		testkit.Must(b.t, err)
		if all, params.Cursor = append(all, page.Value.Items...), page.Value.Next; params.Cursor == nil {
			return all
		}
	}
}

// wantDeadLetters waits until the queue is empty, and checks that the dead letters contain these payloads.
func (b *broker) wantDeadLetters(payloads ...string) []api.DeadLetter {
	b.t.Helper()
	b.awaitEmpty()
	got := b.deadLetters()
	if !slices.EqualFunc(got, payloads, func(d api.DeadLetter, p string) bool { return strings.Contains(string(d.Payload), p) }) {
		b.t.Fatalf("got the dead letters %.1000s, want %.100q", fmt.Sprintf("%+v", got), payloads)
	}
	return got
}

func (b *broker) retryDeadLetters(which api.DeadLetterSelection) error {
	c := b.row()
	return apiclient.Do(b.API.Lacewing.RetryDeadLetters(b.t.Context(), c.Kind, c.Name, which))
}

// refusals are the ways in which a remote broker can fail a message.
var refusals = map[string]struct {
	version packet.Version
	reaction
}{
	"hang-up":                  {packet.V311, reaction{hangUp: true}},
	"silence":                  {packet.V311, reaction{silence: true}},
	"DISCONNECT 0x87":          {packet.V5, reaction{disconnect: true, code: packet.NotAuthorized}},
	"acknowledgement 0x87":     {packet.V5, reaction{code: packet.NotAuthorized}},
	"acknowledgement 0x95":     {packet.V5, reaction{code: packet.PacketTooLarge}},
	"DISCONNECT 0x90":          {packet.V5, reaction{disconnect: true, code: packet.TopicNameInvalid}},
	"acknowledgement 0x83, v5": {packet.V5, reaction{code: packet.ImplementationSpecificError}},
}

// ackTimeout returns the setting for a bridge whose remote broker reacts in this way. A short timeout also expires on a busy machine,
// which discards the evidence against a message, so only silence gets one.
func (r reaction) ackTimeout() string {
	if r.silence {
		return "ack_timeout=200ms"
	}
	return "ack_timeout=1h"
}

func startStoppedBridge(t *testing.T, address string, v packet.Version, keys ...string) *broker {
	b := start(t, bridge(address, append([]string{fmt.Sprint("proto_ver=mqttv", int(v)), "forwards=t/#"}, keys...)...)...)
	b.act(api.ActionStop, "")
	return b
}

func TestBadMessageBecomesDeadLetter(t *testing.T) {
	for name, c := range refusals {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			far := newStrictBroker(t, c.version, func(p *packet.Publish) (r reaction) {
				if strings.HasPrefix(string(p.Payload), "bad") {
					r = c.reaction
				}
				return r
			})
			b := startStoppedBridge(t, far.address, c.version, c.ackTimeout(), "mountpoint=site/")
			here := connect(t, b.Address(), "pump")
			here.Say("t/x", 1, "a", "bad 1", "b")
			here.Say("t/y", 2, "c", "bad 2", "bad 3", "d")
			b.act(api.ActionStart, "")
			if got := slices.Sorted(slices.Values(far.await(4))); !slices.Equal(got, []string{"a", "b", "c", "d"}) {
				t.Fatalf("got %q", got)
			}
			// A broker that accepted d before it timed out on bad 3 has yet to show that it still works.
			sent := 0
			testkit.Eventually(t, "the bad messages have left the queue", func() bool {
				queued := b.row().Queue
				if queued > 0 && queued <= 3 && c.silence {
					sent++
					here.Say("t/z", 2, fmt.Sprint("more ", sent))
				}
				return queued == 0
			})
			d := b.wantDeadLetters("bad 1", "bad 2", "bad 3")[0]
			if d.Topic != "t/x" || d.Qos != 1 || *d.From != "pump" || d.Reason == "" || b.row().Dropped != 0 {
				t.Errorf("got %+v", d)
			}
		})
	}
}

// TestOutageKeepsQueue checks that a remote broker that fails all messages gets them in order when it recovers.
func TestOutageKeepsQueue(t *testing.T) {
	for name, c := range refusals {
		if c.code == packet.PacketTooLarge || c.code == packet.TopicNameInvalid {
			continue
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			far := newStrictBroker(t, c.version, func(*packet.Publish) reaction { return c.reaction })
			b := startStoppedBridge(t, far.address, c.version, c.ackTimeout(), "max_inflight=4")
			connect(t, b.Address(), "pump").Say("t/x", 2, numbers(0, 8)...)
			b.act(api.ActionStart, "")
			far.awaitAttempts(14)
			b.awaitAlarm("bridge.far.max_qos")
			if c := b.row(); c.Queue != 8 || *c.DeadLetters != 0 {
				t.Fatalf("got %+v", c)
			}
			// The broker recovers at an attempt of the oldest message, so that no probe can overtake it.
			far.mu.Lock()
			far.judge = func(p *packet.Publish) reaction {
				if string(p.Payload) == "0" {
					far.judge = nil
					return reaction{}
				}
				return c.reaction
			}
			far.mu.Unlock()
			far.want(numbers(0, 8)...)
			b.wantDeadLetters()
		})
	}
}

// TestUnsupportedQoS checks that success with QoS 1 does not condemn QoS 2 messages, and that skip does.
func TestUnsupportedQoS(t *testing.T) {
	t.Parallel()
	far := newStrictBroker(t, packet.V311, func(p *packet.Publish) reaction { return reaction{silence: p.QoS == 2} })
	b := startStoppedBridge(t, far.address, packet.V311, "ack_timeout=200ms")
	here := connect(t, b.Address(), "pump")
	here.Say("t/x", 2, "a", "b")
	b.act(api.ActionStart, "")
	b.awaitAlarm("bridge.far.max_qos")
	here.Say("t/x", 1, "c")
	far.want("c")
	far.awaitAttempts(5)
	if c := b.row(); *c.DeadLetters != 0 {
		t.Fatalf("got %+v", c)
	}
	b.act(api.ActionSkip, "")
	b.wantDeadLetters("a", "b")
	b.Restart("bridge.far.max_qos=1")
	testkit.Must(t, b.retryDeadLetters(api.DeadLetterSelection{All: new(true)}))
	far.want("c", "a", "b")
	b.wantDeadLetters()
}

func TestIdentifierInUse(t *testing.T) {
	far := bridgetest.NewRemote(t)
	b := start(t, bridge(far.Address, "proto_ver=mqttv5", "forwards=t")...)
	far.Accept(packet.V5, packet.Connack{})
	here := connect(t, b.Address(), "here")
	here.Say("t", 1, "one")
	far.MustSend(&packet.Ack{Kind: packet.TypePuback, PacketID: far.Want("one").PacketID, Code: packet.PacketIdentifierInUse})
	far.Ack(packet.TypePuback, far.Want("one").PacketID)
	here.Say("t", 2, "two")
	id := far.Want("two").PacketID
	far.MustSend(&packet.Ack{Kind: packet.TypePubrec, PacketID: id, Code: packet.PacketIdentifierInUse})
	far.WantAck(packet.TypePubrel, id)
	far.Ack(packet.TypePubcomp, id)
	far.Ack(packet.TypePubrec, far.Want("two").PacketID)
	far.WantAck(packet.TypePubrel, id)
	far.Ack(packet.TypePubcomp, id)
	b.wantDeadLetters()
}

func TestManageDeadLetters(t *testing.T) {
	t.Parallel()
	far := newStrictBroker(t, packet.V311, nil)
	b := start(t, bridge(far.address, "forwards=t", "max_packet_size=5", "dead_letters.max_len=7", "queue.max_len=4")...)
	here := connect(t, b.Address(), "here")
	for _, payload := range numbers(0, 9) {
		here.Say("t", 1, payload)
		b.awaitEmpty()
	}
	b.awaitAlarm("dead_letters.bridge/far")
	b.awaitAlarm("the dead letters of bridge far are full")
	b.awaitAlarm("the dead-letter queue is full")
	testkit.Eventually(t, "two dead letters are counted as dropped", func() bool { return b.row().Dropped == 2 })
	b.act(api.ActionStop, "")
	b.Restart("bridge.far.max_packet_size=0")
	all := b.wantDeadLetters(numbers(2, 9)...)

	ids := func(ids ...string) api.DeadLetterSelection { return api.DeadLetterSelection{Ids: &ids} }
	testkit.Must(t, apiclient.Do(b.API.Lacewing.DeleteDeadLetters(t.Context(), api.KindBridge, "far", ids(all[3].Id))))
	testkit.Must(t, b.retryDeadLetters(ids(all[6].Id)))
	for want, which := range map[string]api.DeadLetterSelection{
		"no such dead letter": ids(all[3].Id), "either ids or all": {}, "after 3 dead letters: the queue is full": {All: new(true)},
	} {
		if err := b.retryDeadLetters(which); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	b.act(api.ActionStart, "")
	far.want("8", "2", "3", "4")
	b.wantDeadLetters("6", "7")
}

// TestDeadLettersOnDisk checks dead letters that exceed the memory for queues. It is not parallel, because it needs much memory.
func TestDeadLettersOnDisk(t *testing.T) {
	const total, size = 900, 80 << 10
	var status atomic.Int64
	status.Store(http.StatusUnprocessableEntity)
	r := newReceiver(t, httptest.NewServer, func(string) int { return int(status.Load()) })
	b := start(t, append(r.hook(published), "store.queue_memory=4MB")...)
	pump, payload := connect(t, b.Address(), "pump"), strings.Repeat("x", size)
	pump.Say("t", 1, payload, payload, payload)
	b.await(api.ConnectorAway)
	pump.Say("t", 1, slices.Repeat([]string{payload}, total-3)...)
	b.awaitEmpty()
	testkit.Eventually(t, "the dead letters are on disk", func() bool { return b.Engine().Backlog().Stats().LiveBytes > total*size*3/4 })

	page, err := apiclient.Fetch[api.DeadLetters](b.API.Lacewing.ListDeadLetters(t.Context(), api.KindWebHook, "web_hook", &api.ListDeadLettersParams{}))
	testkit.Must(t, err)
	if page.Value.Total != total || page.Value.Next == nil {
		t.Fatalf("got %d dead letters, want %d in several pages", page.Value.Total, total)
	}
	one := api.DeadLetterSelection{Ids: &[]string{page.Value.Items[20].Id}}
	testkit.Must(t, apiclient.Do(b.API.Lacewing.DeleteDeadLetters(t.Context(), api.KindWebHook, "web_hook", one)))
	status.Store(http.StatusOK)
	testkit.Retry(t, func() error { return b.retryDeadLetters(api.DeadLetterSelection{All: new(true)}) }) // a request has a time limit
	b.wantDeadLetters()
	if c := b.row(); c.Sent != total-1 || c.Dropped != 0 || c.State != api.ConnectorRunning {
		t.Errorf("got %+v", c)
	}
}

func TestPurgeDoesNotEndAnOutage(t *testing.T) {
	t.Parallel()
	r := newReceiver(t, httptest.NewServer, func(string) int { return http.StatusNotFound })
	b := start(t, r.hook(published)...)
	connect(t, b.Address(), "pump").Say("t", 1, "a")
	b.await(api.ConnectorAway)
	b.act(api.ActionPurge, "")
	if c := b.row(); c.Queue != 0 || c.State != api.ConnectorAway {
		t.Errorf("got %+v", c)
	}
	b.act(api.ActionStart, "")
	b.await(api.ConnectorRunning)
}

// TestWebHookWaitsOutStatus checks the statuses that a proxy gives to every request while its route is missing.
func TestWebHookWaitsOutStatus(t *testing.T) {
	t.Parallel()
	var status, tries atomic.Int64
	status.Store(http.StatusServiceUnavailable)
	r := newReceiver(t, httptest.NewServer, func(string) int { tries.Add(1); return int(status.Load()) })
	b := start(t, r.hook(published, "retry.max_pause=1ms")...)
	for _, id := range []string{"a", "b"} {
		connect(t, b.Address(), id).Say("t", 1, numbers(0, 10)...)
	}
	for _, code := range []int64{301, 302, 401, 403, 404, 405, 408, 425, 500} {
		status.Store(code)
		before := tries.Load()
		testkit.Eventually(t, "the requests are retried", func() bool { return tries.Load() > before+60 })
		if c := b.row(); c.Queue != 20 || *c.DeadLetters != 0 {
			t.Fatalf("status %d: got %+v", code, c)
		}
	}
	status.Store(http.StatusOK)
	r.events(20)
	b.wantDeadLetters()
}

// TestWebHookBadEventOfOnlyClient checks that the events behind a bad one show that the receiver works.
func TestWebHookBadEventOfOnlyClient(t *testing.T) {
	t.Parallel()
	var fixed atomic.Bool
	r := newReceiver(t, httptest.NewServer, func(body string) int {
		if strings.Contains(body, "bad") && !fixed.Load() {
			return http.StatusForbidden
		}
		return http.StatusOK
	})
	b := start(t, r.hook(published, "retry.max_pause=1ms")...)
	connect(t, b.Address(), "one").Say("t", 1, "bad 1", "bad 2", "a", "b")
	r.want("a", "b")
	if d := b.wantDeadLetters("bad 1", "bad 2"); !strings.Contains(d[0].Reason, "403") {
		t.Errorf("got %+v", d[0])
	}
	fixed.Store(true)
	testkit.Must(t, b.retryDeadLetters(api.DeadLetterSelection{All: new(true)}))
	r.want("bad 1", "bad 2")
}

// TestLostConnectionsKeepOrder checks that a good message is not overtaken because the network fails a few times in a row.
func TestLostConnectionsKeepOrder(t *testing.T) {
	cuts := map[string]int{"0": 2, "1": 2, "3": 1}
	far := newStrictBroker(t, packet.V311, func(p *packet.Publish) reaction {
		cuts[string(p.Payload)]--
		return reaction{hangUp: cuts[string(p.Payload)] >= 0}
	})
	b := startStoppedBridge(t, far.address, packet.V311, "ack_timeout=1m")
	connect(t, b.Address(), "pump").Say("t/x", 2, numbers(0, 6)...)
	b.act(api.ActionStart, "")
	far.want(numbers(0, 6)...)
	b.wantDeadLetters()
}
