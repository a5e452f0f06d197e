package cluster

import (
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestClockOffsetIgnoresCongestion(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		var k clockOffset
		for _, beat := range []struct{ shown, roundTrip, want time.Duration }{
			{-5 * time.Second, 6 * time.Second, 0}, {time.Hour, time.Millisecond, time.Hour}, {time.Hour - time.Second, 2 * time.Second, time.Hour}, {0, 0, 0},
		} {
			now := time.Now()
			k.update(timing{roundTrip: beat.roundTrip, answered: now, peerMicro: now.Add(beat.shown).UnixMicro()}, now)
			if k.offset != beat.want {
				t.Errorf("after %+v, the offset is %v", beat, k.offset)
			}
		}
	})
}

func TestClusterTime(t *testing.T) {
	now := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	unset := time.Unix(60, 0).Sub(now)
	type offsets = []time.Duration
	for name, c := range map[string]struct {
		own, want time.Duration
		peers     offsets
		told      *time.Duration // by the peers, while a member is unknown
	}{
		"small difference":             {own: time.Second, peers: offsets{0, 0}, want: time.Second},
		"behind":                       {own: -time.Hour, peers: offsets{0, 0}},
		"ahead":                        {own: time.Hour, peers: offsets{0, 0}},
		"wrong peers":                  {peers: offsets{-time.Hour, time.Hour}},
		"the later of two":             {own: time.Hour, peers: offsets{0}},
		"the earlier of two":           {peers: offsets{time.Hour}},
		"unset":                        {own: unset, peers: offsets{0}},
		"unset peers":                  {peers: offsets{unset, unset}},
		"only the wrong peer is known": {peers: offsets{-time.Hour}, told: new(time.Hour)},
	} {
		r := &clockReadings{complete: c.told == nil}
		for _, d := range c.peers {
			r.peers = append(r.peers, clockOffset{readAt: now.Add(-time.Minute), reading: now.Add(d - time.Minute), correction: c.told})
		}
		var k clocks
		k.readings.Store(r)
		if got := c.own + k.correction(now, now.Add(c.own)); got != c.want {
			t.Errorf("%s: the time is off by %v, want %v", name, got, c.want)
		}
	}
}
