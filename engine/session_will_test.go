package engine

import (
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

func TestWill(t *testing.T) {
	const v5 = packet.V5
	with := func(delay uint32) func(*packet.Connect) {
		return func(c *packet.Connect) {
			persistent(c)
			c.Will = &packet.Will{Topic: "w", Payload: []byte("gone"), QoS: 1, Delay: delay}
		}
	}
	tests := []struct {
		name  string
		delay uint32
		do    func(w *world, p *client)
		want  bool // published at once
		later bool // or after the delay
	}{
		{"carrier ends", 0, func(w *world, p *client) { p.hangUp() }, true, false},
		{"DISCONNECT 0x00", 0, func(w *world, p *client) { p.say(&packet.Disconnect{}) }, false, false},
		{"DISCONNECT 0x04", 0, func(w *world, p *client) { p.say(&packet.Disconnect{Code: packet.DisconnectWithWill}) }, true, false},
		{"bad packet", 0, func(w *world, p *client) { p.raw([]byte{0x00, 0x00}) }, true, false},
		{"delay", 10, func(w *world, p *client) { p.hangUp() }, false, true},
		{"back within the delay", 10, func(w *world, p *client) { p.hangUp(); w.connect(v5, "c", with(10)) }, false, false},
		{"clean start within the delay", 10, func(w *world, p *client) { p.hangUp(); w.connect(v5, "c") }, true, false},
		{"taken over, no delay", 0, func(w *world, p *client) { w.connect(v5, "c", with(0)) }, true, false},
		{"taken over, delay", 10, func(w *world, p *client) { w.connect(v5, "c", with(10)) }, false, false},
		{"session ends within the delay", 3600, func(w *world, p *client) { p.hangUp(); w.e.DropSession("c") }, true, false},
		{"expiry 0 at DISCONNECT 0x04", 10, func(w *world, p *client) {
			p.say(&packet.Disconnect{Code: packet.DisconnectWithWill, SessionExpiry: packet.Some(uint32(0))})
		}, true, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w := newWorld(t)
			watch := w.connect(v5, "watch")
			watch.subscribe("w", 1)
			p := w.connect(v5, "c", with(tt.delay))
			if info, _ := w.e.Client("c"); info.WillTopic != "w" {
				t.Errorf("will topic: got %q", info.WillTopic)
			}
			tt.do(w, p)
			if tt.want {
				watch.expect("w", "gone", 1)
			}
			watch.silent()
			w.pass(time.Duration(tt.delay+1) * time.Second)
			if tt.later {
				watch.expect("w", "gone", 1)
			}
			w.pass(2 * time.Hour)
			watch.silent()
		})
	}
}
