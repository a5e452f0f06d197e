package engine_test

import (
	"sync/atomic"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// wantingStore notes whether the engine has asked for a commit.
type wantingStore struct {
	engine.Store
	wanted atomic.Bool
}

func (s *wantingStore) Want(engine.Position) { s.wanted.Store(true) }

func TestRetainedQoS0AsksForNoCommit(t *testing.T) {
	for qos := range packet.QoS(3) {
		s := &wantingStore{Store: store.NewMemory(false)}
		e, err := engine.New(engine.Options{Store: s})
		testkit.Must(t, err)
		testkit.Must(t, e.EnableRetainer(engine.RetainerOptions{}))
		before := s.Staged()
		_, err = e.Publish(&engine.Message{Topic: "t", Payload: []byte("x"), Retain: true, QoS: qos})
		testkit.Must(t, err)
		if s.Staged() == before || s.wanted.Load() != (qos > 0) {
			t.Errorf("QoS %d: staged %d bytes, asked for a commit: %v", qos, s.Staged()-before, s.wanted.Load())
		}
		for _, qos := range []packet.QoS{0, 1} { // the second deletion finds nothing, but is acknowledged
			s.wanted.Store(false)
			_, err = e.Publish(&engine.Message{Topic: "t", Retain: true, QoS: qos})
			if err != nil || s.wanted.Load() != (qos > 0) {
				t.Errorf("deletion with QoS %d: %v, asked for a commit: %v", qos, err, s.wanted.Load())
			}
		}
		testkit.Must(t, e.Close(t.Context()))
		testkit.Must(t, s.Close())
	}
}
