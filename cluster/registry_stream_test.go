package cluster

import (
	"context"
	"errors"
	"net"
	"reflect"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster/registry"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// fullCall returns a call and an answer in which every field is set.
func fullCall() (registryCall, registryAnswer) {
	f := engine.Fence{Epoch: 3, Count: 1<<63 + 1}
	will := &engine.StoredWill{Delay: 7, Message: engine.Message{Topic: "w", Payload: []byte{0, 255}, QoS: 2}}
	report := registry.Report{Kind: registry.ReportRelocated, ClientID: "c", Fence: f, Presence: engine.Presence{Will: will, WillAt: -4, Transient: true}, Home: "n", Since: 6, Boot: "b"}
	return registryCall{address: homeAddress{"a", "b", "7"}, epoch: 9, resync: true, claims: []registry.Claim{{ClientID: "c", Token: "t"}}, reports: []registry.Report{report, {Kind: registry.ReportEnded}}},
		registryAnswer{failure: "no", grants: []registry.Grant{{State: registry.Granted, Fence: f, Holder: "n", Held: engine.Fence{Count: 1}, Lost: true}}}
}

// streamServer is the other end of registry streams.
type streamServer struct {
	conns []net.Conn
	serve func(*registryCall) ([]registry.Grant, error)
}

func (s *streamServer) dial() (net.Conn, error) {
	near, far := net.Pipe()
	s.conns = append(s.conns, far)
	go answerRegistryCalls(far, s.serve)
	return near, nil
}

func TestRegistryStreamCarriesEveryField(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		call, want := fullCall()
		for _, x := range []any{call.reports[0], call.reports[0].Presence, call.claims[0], want.grants[0]} {
			for field, value := range reflect.ValueOf(x).Fields() {
				if value.IsZero() {
					t.Errorf("fullCall does not set %T.%s", x, field.Name)
				}
			}
		}
		server := streamServer{serve: func(got *registryCall) ([]registry.Grant, error) {
			if !reflect.DeepEqual(*got, call) {
				t.Errorf("got %+v, want %+v", *got, call)
			}
			return want.grants, errors.New(want.failure)
		}}
		var streams idleStreams
		if got, err := streams.call(t.Context(), "n", &call, server.dial); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, %v, want %+v", got, err, want)
		}
		time.Sleep(streamIdleTimeout)
		if streams.take("n") != nil {
			t.Error("an idle stream is kept forever")
		}
	})
}

func TestRegistryStreamIsReusedUntilItFails(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		server := streamServer{serve: func(x *registryCall) ([]registry.Grant, error) {
			if x.resync {
				time.Sleep(time.Second)
			}
			return []registry.Grant{{Fence: engine.Fence{Epoch: x.epoch}}}, nil
		}}
		var streams idleStreams
		check := func(epoch uint64, conns int) {
			t.Helper()
			a, err := streams.call(t.Context(), "n", &registryCall{epoch: epoch}, server.dial)
			if err != nil || a.grants[0].Fence.Epoch != epoch || len(server.conns) != conns {
				t.Fatalf("call %d: got %+v, %v on connection %d, want its answer on connection %d", epoch, a, err, len(server.conns), conns)
			}
		}
		check(1, 1)
		check(2, 1)
		server.conns[0].Close() // the node has restarted
		check(3, 2)
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if _, err := streams.call(ctx, "n", &registryCall{epoch: 4, resync: true}, server.dial); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a slow call returned %v", err)
		}
		check(5, 3)
		time.Sleep(streamIdleTimeout)
	})
}

func FuzzRegistryCall(f *testing.F) {
	encode := func(code func(*codec)) []byte {
		var c codec
		code(&c)
		return c.buf
	}
	call, answer := fullCall()
	for _, p := range [][]byte{encode(call.code), encode(answer.code), {0, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0x7f}} {
		f.Add(p)
		f.Add(p[:len(p)-1])
	}
	f.Fuzz(func(t *testing.T, p []byte) {
		var x, y registryCall
		if decode(p, x.code) == nil && (decode(encode(x.code), y.code) != nil || string(encode(y.code)) != string(encode(x.code))) {
			t.Errorf("%x is read as %+v, and then as %+v", p, x, y)
		}
		var a, b registryAnswer
		if decode(p, a.code) == nil && (decode(encode(a.code), b.code) != nil || !reflect.DeepEqual(a, b)) {
			t.Errorf("%x is read as %+v, and then as %+v", p, a, b)
		}
	})
}
