package sn_test

import (
	"strings"
	"testing"
	"time"
)

// Who subscribes under the address of another has no more sent there than the allowance.
func TestUnprovenAddress(t *testing.T) {
	for guesses, want := range map[int]int{0: 40, 8: 0} {
		run(t, func(t *testing.T, w *world) {
			d := w.device("d", clean).subscribe("ab", qos0)
			for range 50 {
				w.say("ab", 0, strings.Repeat("x", 1017))
			}
			var last []byte
			count := func() (n int) {
				for b := d.Next(); b != nil; b = d.Next() {
					last, n = b, n+len(b)/1000
				}
				return n
			}
			if n := count(); n != 8 || len(last) != 7 {
				t.Fatalf("got %d messages and % .8x, want 8 and a REGISTER", n, last)
			}
			id := word(last[4:])
			time.Sleep(2 * time.Second)
			if count() != 2 {
				t.Fatal("a device that does not answer it is to get a message a second")
			}
			for range guesses {
				d.send(REGACK, 0xFFFF, id^1, ok)
			}
			d.send(REGACK, 0xFFFF, id, ok)
			if n := count(); n != want {
				t.Errorf("after %d guesses: got %d messages, want %d", guesses, n, want)
			}
		}, "mqtt.sn.unproven_rate=1KB")
	}
}
