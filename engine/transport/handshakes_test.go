package transport

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestNewHandshakesDoNotStarveAPatientOne(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		hs := newHandshakes(10, func() time.Duration { return 0 })
		hs.cpus = 1
		served := make(chan rune)
		for _, name := range "abcde" {
			hs.submit(hs.add(func() {}), func() { served <- name })
		}
		time.Sleep(time.Second) // in the bubble
		got := ""
		for range 5 {
			got += string(<-served)
		}
		synctest.Wait()
		if want := "aebdc"; got != want {
			t.Errorf("served %s, want %s", got, want)
		}
	})
}
