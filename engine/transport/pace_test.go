package transport_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
)

// TestConnectionRate: connections beyond the rate of a listener wait; none is refused.
func TestConnectionRate(t *testing.T) {
	for name, o := range map[string]transport.Options{"loop": {Loops: 1}, "goroutines": {Goroutines: true}} {
		t.Run(name, func(t *testing.T) {
			e, err := engine.New(engine.Options{})
			if err != nil {
				t.Fatal(err)
			}
			d, err := transport.New(e, o)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() {
				if err := d.Close(context.Background()); err != nil {
					t.Error(err)
				}
			})
			side, err := e.AddListener(engine.ListenerOptions{Name: "paced", Protocol: "mqtt:tcp", MaxConnRate: 20})
			if err != nil {
				t.Fatal(err)
			}
			l, err := d.Open(transport.ListenOptions{Address: "127.0.0.1:0"})
			if err != nil {
				t.Fatal(err)
			}
			if err := l.Serve(side); err != nil {
				t.Fatal(err)
			}
			began := time.Now()
			done := make(chan *client, 30)
			for i := range cap(done) {
				nc := dial(t, l)
				go func() { done <- connectOn(t, nc, fmt.Sprint("c", i), 60) }()
			}
			for range cap(done) {
				<-done
			}
			if took := time.Since(began); took < 450*time.Millisecond {
				t.Errorf("30 connections at 20 a second took %v, want half a second at least", took)
			}
			if i := side.Info(); i.Refused != 0 || i.Accepted != 30 {
				t.Errorf("%d accepted, %d refused, want 30 and 0", i.Accepted, i.Refused)
			}
		})
	}
}
