// Package tokenbucket bounds a rate.
package tokenbucket

import "time"

// Limit is Rate tokens a second, Burst of them at once. The zero value does not limit.
type Limit struct {
	Rate  float64
	Burst float64 // 0: Rate
}

// Limited reports whether l limits anything.
func (l Limit) Limited() bool { return l.Rate > 0 }

// Bucket holds tokens. The zero Bucket is full.
type Bucket struct {
	tokens float64
	at     int64 // of tokens, ns; 0: full
}

// fill brings the tokens up to date.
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

// Take takes n tokens if they are there.
func (k *Bucket) Take(now int64, l Limit, n float64) bool {
	k.fill(now, l)
	if k.tokens < n {
		return false
	}
	k.tokens -= n
	return true
}

// Spend takes n tokens and gives how long the debt lasts, ns; 0 without debt.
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

// Wait is how long it takes until n tokens are there that Take has not given.
func (k *Bucket) Wait(l Limit, n float64) time.Duration {
	return time.Duration((n - k.tokens) / l.Rate * float64(time.Second))
}
