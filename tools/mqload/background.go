//go:build linux

package main

import (
	"fmt"
	"strconv"
	"syscall"
	"time"
)

// background describes extra load that runs during a measurement, to show its effect on the measured messages.
type background struct {
	stuck    int // number of subscribers to all topics that never read
	retained int // number of retained messages that an extra subscriber requests repeatedly
	pace     int // retained messages that it reads per second; 0 means no limit
}

// A feed is a subscriber that receives all n retained messages for each SUBSCRIBE. It reads pace messages per second,
// or as fast as possible if pace is 0.
type feed struct {
	*conn
	n, size, pace int
	seen          seqTracker // messages seen since the latest SUBSCRIBE
	got           int        // their number; n if no SUBSCRIBE is in progress
	total         int        // messages since start
	duplicates    int
	bad           int
	paused        bool
	start         time.Time // when the current period of the pace began
	progress      time.Time // time of the latest message
}

func newFeed(c *conn, n, size, pace int) *feed {
	f := &feed{conn: c, n: n, size: size, pace: pace, got: n, start: time.Now()}
	c.packet = f.onPacket
	return f
}

// restartPace forgets what f has fallen behind, which it would otherwise catch up in a burst.
func (f *feed) restartPace(now time.Time) { f.total, f.start = 0, now }

// isAhead reports whether f has read more than its pace allows.
func (f *feed) isAhead(now time.Time) bool {
	return f.pace > 0 && float64(f.total) > float64(f.pace)*now.Sub(f.start).Seconds()
}

func (f *feed) subscribe() {
	f.seen, f.got, f.progress = seqTracker{}, 0, time.Now()
	f.out = appendSubscribe(f.out, f.version, 1, 0, []string{"mqload/r/#"})
	f.touch()
}

func (f *feed) onPacket(first byte, body []byte) error {
	if first&0xf0 != tPublish {
		return nil // the SUBACK
	}
	_, payload, err := parsePublish(f.version, first, body)
	if err != nil {
		return err
	}
	_, seq, _, ok := getStamp(payload)
	switch {
	case !ok || first&1 == 0 || len(payload) != f.size:
		f.bad++
	case f.seen.add(seq):
		f.duplicates++
	default:
		f.got++
		f.total++
		f.progress = time.Now()
	}
	return nil
}

// keepUp runs once per round. It pauses and resumes reading to keep the pace. If again is true, it resubscribes once
// all messages have arrived.
func (f *feed) keepUp(again bool) {
	if f.got >= f.n && again {
		f.subscribe()
	}
	ahead := f.isAhead(time.Now())
	if ahead != f.paused {
		f.paused = ahead
		if ahead {
			f.want(0)
		} else {
			f.want(syscall.EPOLLIN)
		}
	}
}

// openFeed stores the retained messages and connects their subscriber.
func (t *traffic) openFeed(deadline time.Time) error {
	pub, err := connectOne(t.lp, t.target, "mqload-rp", deadline)
	if err != nil {
		return err
	}
	if err := publishAll(t.lp, pub, retainedTopics, t.retained, t.size, deadline); err != nil {
		return err
	}
	sub, err := connectOne(t.lp, t.subscribersAt(), "mqload-rs", deadline)
	if err != nil {
		return err
	}
	// Keep reads short, because the measured messages wait behind them.
	sub.maxRead = 16 << 10
	t.store, t.feed = pub, newFeed(sub, t.retained, t.size, t.pace)
	return nil
}

// openStuck connects clients that subscribe to every topic and then stop reading. It fills their socket buffers, so
// that the broker has to hold all later messages itself.
func (t *traffic) openStuck(deadline time.Time) error {
	const fill, size = 8192, 4096
	for i := range t.stuck {
		c, err := connectOne(t.lp, t.subscribersAt(), "mqload-x"+strconv.Itoa(i), deadline)
		if err != nil {
			return err
		}
		granted := false
		c.packet = func(first byte, body []byte) error {
			if granted = first == tSuback; !granted {
				return fmt.Errorf("expected SUBACK, got %#x", first)
			}
			return nil
		}
		c.out = appendSubscribe(c.out, t.version, 1, t.qos, []string{"mqload/#"})
		c.touch()
		if ok, err := t.lp.until(deadline, func() bool { return granted }); err != nil || !ok {
			return orTimeout(err, "subscribing")
		}
		// Remove the socket from the loop: the broker may disconnect this client, which is not a fault.
		if err := syscall.EpollCtl(t.lp.epfd, syscall.EPOLL_CTL_DEL, c.fd, nil); err != nil {
			return err
		}
	}
	pub, err := connectOne(t.lp, t.target, "mqload-xp", deadline)
	if err != nil {
		return err
	}
	return publishAll(t.lp, pub, "mqload/x/g", fill, size, deadline)
}
