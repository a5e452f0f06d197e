package engine_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestPublishAllSharesACommit(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		var messages []*engine.Message
		for i := range 1000 {
			messages = append(messages, &engine.Message{Topic: fmt.Sprint("t/", i), Payload: []byte("x"), QoS: 1, Retain: true})
		}
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := w.e.PublishStored(ended, messages[0]); !errors.Is(err, context.Canceled) || w.e.RetainedOf("t/0") != nil {
			t.Fatalf("after the deadline: got %v and the message %v", err, w.e.RetainedOf("t/0"))
		}
		done := make(chan []engine.Published, 1)
		go func() { done <- w.e.PublishAll(t.Context(), messages) }()
		synctest.Wait()
		if len(done) > 0 || w.e.RetainedOf("t/999") == nil {
			t.Fatal("the call must stage all messages, and then wait")
		}
		w.commit()
		for i, result := range <-done {
			if result.Err != nil {
				t.Fatalf("message %d: %v", i, result.Err)
			}
		}
	})
}
