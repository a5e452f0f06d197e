package overload

import "time"

const (
	// paceWindow is the period over which the rate of answers is measured.
	paceWindow = time.Second
	// paceMargin keeps the later stage busy although some clients never reach it.
	paceMargin = 1.1
	// paceGrowth raises the rate after each window without congestion. Releasing all clients at once would overload the stage again.
	paceGrowth = 1.5
	// paceRelease is the time without congestion after which pacing ends.
	paceRelease = 5 * time.Second
	// paceBurst is how much unused time may be made up for.
	paceBurst = 100 * time.Millisecond
	// minPace is the lowest rate, in clients per second.
	minPace = 10
)

// A Pacer limits an earlier stage to about the rate at which a congested later stage answers. Only answers keep it active,
// so a stage that hangs holds nobody back. The zero value is inactive.
type Pacer struct {
	rate        float64 // clients per second; 0 until a window has been measured
	activeUntil int64
	next        int64 // when the next client may begin

	windowStart int64
	answers     int
	congested   bool
}

// Answer records that the later stage has served a client. congested means that its queue is long.
func (p *Pacer) Answer(now int64, congested bool) {
	if now >= p.activeUntil {
		*p = Pacer{windowStart: now}
	}
	if elapsed := time.Duration(now - p.windowStart); elapsed >= paceWindow {
		if p.congested {
			p.rate = max(minPace, paceMargin*float64(p.answers)/elapsed.Seconds())
		} else {
			p.rate *= paceGrowth
		}
		p.windowStart, p.answers, p.congested = now, 0, false
	}
	p.answers++
	if congested {
		p.congested = true
		p.activeUntil = now + int64(paceRelease)
	}
}

// IsActive reports whether the earlier stage is being limited.
func (p *Pacer) IsActive(now int64) bool { return p.rate > 0 && now < p.activeUntil }

// Take permits the earlier stage one client and returns 0, or returns how long to wait before trying again.
func (p *Pacer) Take(now int64) time.Duration {
	if !p.IsActive(now) {
		return 0
	}
	if now < p.next {
		return time.Duration(p.next - now)
	}
	p.next = max(p.next, now-int64(paceBurst)) + int64(float64(time.Second)/p.rate)
	return 0
}
