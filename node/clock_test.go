package node

import (
	"testing"
	"time"
)

func TestStepDeletesBansOnlyAfterProbation(t *testing.T) {
	const year = 365 * 24 * time.Hour
	var c cautiousClock
	for _, r := range []struct{ elapsed, step, want time.Duration }{
		{0, 0, 0}, {time.Minute, year, 0}, {time.Hour, 0, 0}, {stepProbation, year, 0}, {stepProbation + time.Hour, year, year}, {2 * stepProbation, -year, -year},
	} {
		now := time.Unix(1e9, 0).Add(r.elapsed)
		if got := c.read(now, now.Add(r.step)).Sub(now); got != r.want {
			t.Errorf("%+v: got %v", r, got)
		}
	}
}
