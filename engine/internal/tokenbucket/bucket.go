// Package tokenbucket implements a token bucket rate limiter. The caller supplies the time, in nanoseconds.
package tokenbucket

import "time"

// Limit allows Rate tokens per second, in bursts of up to Burst. The zero value is unlimited.
type Limit struct {
	Rate  float64
	Burst float64 // 0 means Rate
}

// Limited reports whether l imposes a limit.
func (l Limit) Limited() bool { return l.Rate > 0 }

// Bucket holds tokens. The zero Bucket is full.
type Bucket struct {
	tokens float64
	at     int64 // when tokens was last updated; 0 means that the bucket is full
}

// fill adds the tokens that have accrued since the last update.
func (k *Bucket) fill(now int64, l Limit) {
	burst := max(l.Burst, l.Rate)
	if l.Burst > 0 {
		burst = l.Burst
	}
	if k.at == 0 {
		k.tokens = burst
	} else {
		k.tokens = min(burst, k.tokens+l.Rate*float64(now-k.at)/float64(time.Second))
	}
	k.at = now
}

// Take removes n tokens if they are available, and reports whether they were.
func (k *Bucket) Take(now int64, l Limit, n float64) bool {
	k.fill(now, l)
	if k.tokens < n {
		return false
	}
	k.tokens -= n
	return true
}

// Spend removes n tokens even if the balance becomes negative. It returns the nanoseconds until the balance is back
// at zero, or 0 if it is not negative.
func (k *Bucket) Spend(now int64, l Limit, n float64) int64 {
	if !l.Limited() {
		return 0
	}
	k.fill(now, l)
	k.tokens -= n
	if k.tokens >= 0 {
		return 0
	}
	return int64(-k.tokens / l.Rate * float64(time.Second))
}

// Wait returns the time until n tokens are available. Call it after Take has failed.
func (k *Bucket) Wait(l Limit, n float64) time.Duration {
	return time.Duration((n - k.tokens) / l.Rate * float64(time.Second))
}
