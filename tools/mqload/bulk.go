//go:build linux

package main

import (
	"encoding/binary"
	"fmt"
	"strconv"
	"time"

	"github.com/lacewing-mqtt/lacewing/tools/internal/proc"
)

// runConns opens idle connections as fast as the broker accepts them, and reports the rate and the CPU time per connection. It reports
// their memory after they have used their topics.
func runConns(tg target, sp spec, o options) (r result, err error) {
	n, concurrency := sp.n, max(1, sp.window)
	lp, err := newLoop()
	if err != nil {
		return r, err
	}
	defer lp.closeAll()
	before, err := tg.usage()
	if err != nil {
		return r, err
	}
	anonymousBefore, err := tg.anonymousKB()
	if err != nil {
		return r, err
	}
	g0, start := selfCPU(), time.Now()
	deadline := start.Add(setupLimit)
	opened, refused := 0, 0
	next, stop := tg.openAhead(n, concurrency)
	defer stop()
	for i := range n {
		if ok, err := lp.until(deadline, func() bool { return i-opened < maxDialing }); err != nil || !ok {
			return r, orTimeout(err, fmt.Sprintf("connecting (%d of %d done)", opened, n))
		}
		c, err := lp.connect(tg, next(), "mqload-c"+strconv.Itoa(i))
		if err != nil {
			return r, fmt.Errorf("after %d connections: %w", opened, err)
		}
		c.packet = func(first byte, body []byte) error {
			if first != tConnack || len(body) < 2 || body[1] != 0 {
				refused++
			}
			opened++
			return nil
		}
	}
	if ok, err := lp.until(deadline, func() bool { return opened == n }); err != nil || !ok {
		return r, orTimeout(err, fmt.Sprintf("connecting (%d of %d done)", opened, n))
	}
	took, g1 := time.Since(start), selfCPU()
	u1, err := tg.usage()
	if err != nil {
		return r, err
	}
	if err := useTopics(lp, sp.topics, sp.size); err != nil {
		return r, err
	}
	held, err := settled(lp, tg, o) // this also detects dropped connections
	if err != nil {
		return r, err
	}
	anonymousHeld, err := tg.anonymousKB()
	if err != nil {
		return r, err
	}
	r.Unit, r.Count, r.Seconds = "conn", uint64(opened), took.Seconds()
	r.Rate = float64(opened) / took.Seconds()
	r.GenCPUus = micros(g1-g0) / float64(opened)
	r.GenCPUpct = 100 * (g1 - g0).Seconds() / took.Seconds()
	r.BadPackets = uint64(refused)
	r.Lost = int64(n - lp.live)
	if len(tg.pids) > 0 {
		r.CPUus = micros(u1.CPU-before.CPU) / float64(opened)
		r.CPUuserUs = micros(u1.User-before.User) / float64(opened)
		r.CPUsysUs = micros(u1.Sys-before.Sys) / float64(opened)
		r.CPUpct = 100 * (u1.CPU - before.CPU).Seconds() / took.Seconds()
		r.RSSBeforeKB, r.RSSPeakKB = before.RSSKB, max(u1.RSSKB, held.RSSKB)
		r.BytesPer = float64(anonymousHeld-anonymousBefore) * 1024 / float64(n)
		r.BytesUnit = "B/conn"
	}
	return r, nil
}

// anonymousKB returns the broker's resident memory without the pages of its binary, which depend on the code that it has run.
func (tg target) anonymousKB() (sum int64, err error) {
	for _, pid := range tg.pids {
		kb, err := proc.Anonymous(pid)
		if err != nil {
			return 0, err
		}
		sum += kb
	}
	return sum, nil
}

// useTopics lets one connection after the other publish a message on each of its own topics. It subscribes to the last one, and so
// receives one message.
func useTopics(lp *loop, topics, size int) error {
	for i, c := range lp.conns {
		if c == nil || topics == 0 {
			continue
		}
		name := func(k int) string { return fmt.Sprintf("mqload/c/%d/sensor%d", i, k) }
		c.out = appendSubscribe(c.out, c.version, 1, 0, []string{name(topics - 1)})
		for k := range topics {
			c.out = append(publishHead{version: c.version}.append(c.out, []byte(name(k)), size), make([]byte, size)...)
		}
		received := false
		c.packet = func(first byte, _ []byte) error {
			received = received || first == tPublish
			return nil
		}
		c.touch()
		if ok, err := lp.until(time.Now().Add(setupLimit), func() bool { return received }); err != nil || !ok {
			return orTimeout(err, "waiting for a connection's own message")
		}
	}
	return nil
}

// runVisits lets n clients connect, subscribe and leave, with up to concurrency at a time, and reports the CPU time for each.
func runVisits(tg target, n, concurrency int) (r result, err error) {
	lp, err := newLoop()
	if err != nil {
		return r, err
	}
	defer lp.closeAll()
	before, err := tg.usage()
	if err != nil {
		return r, err
	}
	start := time.Now()
	await := func(most int) error {
		if ok, err := lp.until(start.Add(setupLimit), func() bool { return lp.live <= most }); err != nil || !ok {
			return orTimeout(err, "visiting")
		}
		return nil
	}
	for i := range n {
		c, err := lp.dial(tg, "mqload-v"+strconv.Itoa(i))
		if err != nil {
			return r, err
		}
		c.packet = func(first byte, body []byte) error {
			switch {
			case first == tConnack && len(body) >= 2 && body[1] == 0:
				c.out = appendSubscribe(c.out, c.version, 1, 1, []string{"mqload/v/" + strconv.Itoa(i)})
				c.touch()
			case first == tSuback && len(body) > 2 && body[len(body)-1] == 1:
				c.out = append(c.out, tDisconnect, 0)
				c.flush()
				c.close()
			default:
				return fmt.Errorf("refused: packet %#x % x", first, body)
			}
			return nil
		}
		if err := await(concurrency - 1); err != nil {
			return r, err
		}
	}
	if err := await(0); err != nil {
		return r, err
	}
	r.Unit, r.Count, r.Seconds = "conn", uint64(n), time.Since(start).Seconds()
	r.Rate = float64(n) / r.Seconds
	after, err := settled(lp, tg, options{settle: 100 * time.Millisecond}) // the broker has yet to end the last connections
	r.CPUus = micros(after.CPU-before.CPU) / float64(n)
	r.CPUuserUs, r.CPUsysUs = micros(after.User-before.User)/float64(n), micros(after.Sys-before.Sys)/float64(n)
	return r, err
}

// settled waits for the broker's memory to settle after a load, and returns its resource usage.
func settled(lp *loop, tg target, o options) (proc.Usage, error) {
	if _, err := lp.until(time.Now().Add(o.settle), func() bool { return false }); err != nil {
		return proc.Usage{}, err
	}
	return tg.usage()
}

// runRetained stores n retained messages with QoS 1, times their delivery to
// one new wildcard subscriber, and removes them again.
func runRetained(tg target, n, size int, o options) (r result, err error) {
	lp, err := newLoop()
	if err != nil {
		return r, err
	}
	defer lp.closeAll()
	before, err := tg.usage()
	if err != nil {
		return r, err
	}
	watch := watchRSS(tg.pids)
	defer func() { r.RSSPeakKB = watch.end() }()

	deadline := time.Now().Add(setupLimit)
	pub, err := connectOne(lp, tg, "mqload-rp", deadline)
	if err != nil {
		return r, err
	}
	start := time.Now()
	if err = publishAll(lp, pub, retainedTopics, n, size, deadline); err != nil {
		return r, err
	}
	r.SetupRate, r.SetupUnit = float64(n)/time.Since(start).Seconds(), "set/s"
	stored, err := settled(lp, tg, o)
	if err != nil {
		return r, err
	}

	sub, err := connectOne(lp, tg, "mqload-rs", deadline)
	if err != nil {
		return r, err
	}
	f := newFeed(sub, n, size, 0)
	u0, err := tg.usage()
	if err != nil {
		return r, err
	}
	g0, start := selfCPU(), time.Now()
	f.subscribe()
	_, err = lp.until(time.Now().Add(30*time.Second), func() bool {
		return f.got == n || time.Since(f.progress) > 3*time.Second
	})
	if err != nil {
		return r, err
	}
	took, g1 := f.progress.Sub(start), selfCPU()
	u1, err := tg.usage()
	if err != nil {
		return r, err
	}
	sub.close() // it must not receive the messages that clear the topics
	if err = publishAll(lp, pub, retainedTopics, n, 0, time.Now().Add(setupLimit)); err != nil {
		return r, err
	}

	r.Unit, r.Count, r.Seconds = "msg", uint64(f.got), took.Seconds()
	r.Lost, r.Duplicates, r.BadPackets = int64(n-f.got), uint64(f.duplicates), uint64(f.bad)
	if got := float64(f.got); got > 0 {
		r.Rate = got / took.Seconds()
		r.GenCPUus = micros(g1-g0) / got
		if len(tg.pids) > 0 {
			r.CPUus = micros(u1.CPU-u0.CPU) / got
			r.CPUuserUs = micros(u1.User-u0.User) / got
			r.CPUsysUs = micros(u1.Sys-u0.Sys) / got
			r.CPUpct = 100 * (u1.CPU - u0.CPU).Seconds() / took.Seconds()
		}
	}
	if len(tg.pids) > 0 {
		r.RSSBeforeKB = before.RSSKB
		r.BytesPer, r.BytesUnit = float64(stored.RSSKB-before.RSSKB)*1024/float64(n), "B/msg"
	}
	return r, nil
}

func connectOne(lp *loop, tg target, id string, deadline time.Time) (*conn, error) {
	c, err := lp.dial(tg, id)
	if err != nil {
		return nil, err
	}
	connected := false
	c.packet = func(first byte, body []byte) error {
		if connected = first == tConnack && len(body) >= 2 && body[1] == 0; !connected {
			return fmt.Errorf("connection refused: packet %#x % x", first, body)
		}
		return nil
	}
	if ok, err := lp.until(deadline, func() bool { return connected }); err != nil || !ok {
		return nil, orTimeout(err, "connecting")
	}
	return c, nil
}

// retainedTopics is the topic prefix of the retained messages.
const retainedTopics = "mqload/r/g"

// publishAll publishes one QoS 1 message to each of n topics under prefix. If prefix is retainedTopics, the messages
// are retained, and size 0 clears them.
func publishAll(lp *loop, c *conn, prefix string, n, size int, deadline time.Time) error {
	const window = 64
	sent, acked := 0, 0
	var topic []byte
	more := func() {
		for ; sent < n && sent-acked < window; sent++ {
			i := sent
			topic = strconv.AppendInt(append(topic[:0], prefix...), int64(i/1000), 10)
			topic = strconv.AppendInt(append(topic, "/d"...), int64(i), 10)
			head := publishHead{version: c.version, qos: 1, retain: prefix == retainedTopics, pid: uint16(i%0xffff + 1)}
			c.out = head.append(c.out, topic, size)
			if size > 0 {
				at := len(c.out)
				c.out = append(c.out, make([]byte, size)...)
				putStamp(c.out[at:], 0, uint32(i), 0)
			}
		}
		c.touch()
	}
	c.packet = func(first byte, body []byte) error {
		if first != tPuback {
			return fmt.Errorf("expected PUBACK, got %#x", first)
		}
		pid, err := parseAck(body)
		if err == nil && pid != uint16(acked%0xffff+1) {
			err = fmt.Errorf("PUBACK %d (% x) out of order", pid, binary.BigEndian.AppendUint16(nil, pid))
		}
		acked++
		more()
		return err
	}
	more()
	if ok, err := lp.until(deadline, func() bool { return acked == n }); err != nil || !ok {
		return orTimeout(err, "publishing to "+prefix)
	}
	return nil
}
