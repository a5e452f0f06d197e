package durability

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// workload is a broker, the clients that load it, and the ledger of what it has acknowledged.
type workload struct {
	*broker
	ledger *load.Ledger
	place  *load.Place
	random *rand.Rand
	seed   uint64

	publishers  []*load.Publisher
	subscribers []*load.Subscriber
	audiences   []*load.Audience
	late        []*load.Subscriber // offline for most of the run
	joiner      *load.Subscriber   // subscribes halfway through
	leaver      *load.Subscriber   // unsubscribes halfway through

	gone    map[string]bool // topics whose retained message was deleted
	wills   int
	markers int

	ctx     context.Context
	cancel  context.CancelFunc
	tasks   sync.WaitGroup
	drained sync.WaitGroup // publishers
}

// pace throttles the clients of a workload. The zero value means full speed.
type pace struct {
	pause time.Duration // of each publisher between two messages
}

// exitData is the exit code of a node that cannot use its data directory.
const exitData = 5

// newWorkload creates the clients. They connect when open is called.
func newWorkload(b *broker, seed uint64, how pace) *workload {
	w := &workload{broker: b, ledger: load.NewLedger(), place: load.NewPlace(), seed: seed, gone: map[string]bool{},
		random: rand.New(rand.NewPCG(seed, 1))}
	w.ctx, w.cancel = context.WithCancel(context.Background())
	for i, c := range []struct {
		v      wire.Version
		window int
	}{{4, 8}, {5, 24}, {5, 2}} {
		p := &load.Publisher{ID: fmt.Sprintf("p%d", i+1), Version: c.v, Window: c.window, Pause: how.pause, Ledger: w.ledger, Place: w.place,
			Random: rand.New(rand.NewPCG(seed, uint64(100+i)))}
		for qos := byte(1); qos <= 2; qos++ {
			p.AddStandardSources(qos)
			p.AddSource("r/"+p.ID+"/y", qos, load.Kept, 2)
			d := p.AddSource("d/"+p.ID, qos, load.Later, 1)
			d.Delay = time.Duration(1+i%2) * time.Second
			d.Topic = fmt.Sprintf("$delayed/%d/%s", 1+i%2, d.Stream.Topic)
		}
		w.publishers = append(w.publishers, p)
	}
	w.subscriber("live1", 4, 1, "t/")
	w.subscriber("live2", 5, 2, "t/")
	w.subscriber("narrow", 5, 2, "t/p3/").Window = 2
	w.subscriber("lazy", 5, 2, "t/p2/").Batch = 8
	w.subscriber("lazy1", 4, 1, "t/p1/").Batch = 5
	w.subscriber("unsteady", 5, 2, "t/").DropAfter = 97
	w.subscriber("kept", 4, 2, "r/")
	w.subscriber("delayed", 5, 2, "d/")
	w.subscriber("wills", 4, 2, "w/")
	w.late = []*load.Subscriber{w.subscriber("late1", 5, 1, "t/p3/"), w.subscriber("late2", 4, 2, "t/p3/"), w.subscriber("late3", 5, 2, "d/")}
	w.joiner, w.leaver = w.subscriber("joiner", 5, 2, "t/"), w.subscriber("leaver", 4, 1, "t/p2/")

	group := load.NewAudience("group", true)
	x := &load.Interest{Prefix: "s/", QoS: 2}
	group.Filters = []*load.Interest{x}
	w.audiences = append(w.audiences, group)
	for _, id := range []string{"member1", "member2"} {
		w.subscriber(id, 5, 2, "").JoinGroup("g", group)
	}
	return w
}

// subscriber creates a subscriber to the markers and to all topics that start with prefix. Members of a shared
// subscription pass "".
func (w *workload) subscriber(id string, v wire.Version, qos byte, prefix string) *load.Subscriber {
	s := load.NewSubscriber(w.ledger, id, v, qos, prefix)
	s.Place = w.place
	if prefix != "" {
		w.audiences = append(w.audiences, s.Audience)
	}
	w.subscribers = append(w.subscribers, s)
	return s
}

// open connects the subscribers, and then the publishers once every subscription is acknowledged.
func (w *workload) open(address string) error {
	w.place.Set(address)
	ctx, cancel := context.WithTimeout(w.ctx, testkit.Timeout)
	defer cancel()
	for _, s := range w.subscribers {
		if s != w.joiner {
			s.Come()
		}
		w.tasks.Go(func() { s.Run(w.ctx) })
	}
	for _, s := range w.subscribers {
		if s == w.joiner {
			continue
		}
		if err := s.Settled(ctx); err != nil {
			return err
		}
	}
	for _, s := range w.late {
		s.Go()
	}
	for _, p := range w.publishers {
		w.drained.Add(1)
		w.tasks.Go(func() {
			defer w.drained.Done()
			p.Run(w.ctx)
		})
	}
	return nil
}

// close stops the clients.
func (w *workload) close() {
	w.cancel()
	w.tasks.Wait()
}

// crash ends the process as kill -9 does.
func (w *workload) crash() {
	w.place.Set("")
	w.Kill()
}

// restart starts the broker and gives the clients its new address.
func (w *workload) restart(env ...string) (time.Duration, error) {
	address, err := w.start(env...)
	if err != nil {
		if errors.Is(err, testkit.ErrExited) && w.Process.Cmd.ProcessState.ExitCode() == exitData {
			w.ledger.Broken("the broker no longer starts")
		}
		return 0, err
	}
	w.place.Set(address)
	return time.Since(w.begun), nil
}

// address returns the broker's MQTT address.
func (w *workload) address() string {
	return w.place.Address()
}

// awaitAcks waits until that many more messages are acknowledged. It fails if the process exits or acknowledgements
// stall.
func (w *workload) awaitAcks(more int) error {
	first, _ := w.ledger.Counts()
	for {
		now, grown := w.ledger.Progress()
		if now >= first+more {
			return nil
		}
		select {
		case <-grown:
		case <-w.Process.Done():
			return fmt.Errorf("%w: %s\n%s", testkit.ErrExited, w.Process.Cmd.ProcessState, &w.Process.Output)
		case <-time.After(testkit.Timeout):
			return fmt.Errorf("no acknowledgement for %v, after %d of %d\n%s", testkit.Timeout, now-first, more, &w.Process.Output)
		}
	}
}

// changeSubscriptions makes one client subscribe and another unsubscribe.
func (w *workload) changeSubscriptions() error {
	ctx, cancel := context.WithTimeout(w.ctx, testkit.Timeout)
	defer cancel()
	w.joiner.Come()
	w.leaver.Abandon(w.leaver.Filters[1])
	return errors.Join(w.joiner.Settled(ctx), w.leaver.Settled(ctx))
}

// willDelay is the will delay interval of the clients.
const willDelay = time.Second

// addRetainedAndWill deletes a retained message and leaves a will pending. Both must survive the next kill.
func (w *workload) addRetainedAndWill() error {
	address := w.address()
	c, _, err := load.Connect(address, 5, load.Hello{ID: "episode", Clean: true})
	if err != nil {
		return err
	}
	defer c.Close()
	w.wills++
	topic := fmt.Sprintf("x/%d", w.wills)
	for _, payload := range []string{"kept", ""} {
		if err := c.Publish(topic, payload, true); err != nil {
			return err
		}
	}
	w.gone[topic] = true

	// The API confirms that the client has gone. The later acknowledged message then proves that its will is committed.
	id := fmt.Sprintf("dying%d", w.wills)
	topic = "w/" + id
	s := w.ledger.Stream(id, topic, 2, load.Will)
	n, payload := w.ledger.Send(s, 20, time.Now().Add(willDelay))
	d, _, err := load.Connect(address, 5, load.Hello{ID: id, Will: &wire.Publish{Topic: topic, Payload: payload, QoS: 2}, WillDelay: uint32(willDelay / time.Second)})
	if err != nil {
		return err
	}
	if w.wills%2 == 0 { // the others stay connected until the broker is killed
		if err := d.Drop(); err != nil {
			return err
		}
		err = testkit.Poll(context.Background(), testkit.Timeout, func() error {
			rows, err := w.rows("connections/" + id)
			if err != nil {
				return testkit.Final(err)
			}
			if len(rows) > 0 {
				return fmt.Errorf("the client %s is still connected", id)
			}
			return nil
		})
		if err != nil {
			return err
		}
	} else {
		context.AfterFunc(w.ctx, func() { d.Close() })
	}
	if err := c.Publish("m/after", "", false); err != nil { // persistent sessions subscribe to it
		return err
	}
	w.ledger.Ack(s, n, false)
	return nil
}

// catchUp lets the offline subscribers receive their queues and disconnect again, so that the store can be cleaned.
func (w *workload) catchUp() error {
	for _, s := range w.late {
		s.Come()
	}
	err := w.mark()
	for _, s := range w.late {
		s.Go()
	}
	return err
}

// observe checks the retained messages as a new subscriber sees them.
func (w *workload) observe(address string) error {
	return load.Observe(w.ledger, address, load.Login{}, "r/", w.gone)
}

// settle stops the load, lets every subscriber receive its messages, and records the missing ones in the ledger. The
// broker must be running.
func (w *workload) settle() {
	w.ledger.Drain(w.publishers, &w.drained)
	for _, s := range append(w.late, w.joiner) {
		s.Come()
	}
	if err := w.mark(); err != nil {
		w.ledger.Broken("%v", err)
	}
	// Everything sent before the marker has arrived, except shared, delayed and will messages, which are not ordered
	// with it.
	var ordered, unordered []*load.Audience
	for _, a := range w.audiences {
		if a.Shared || a.Filters[0].Prefix == "d/" || a.Filters[0].Prefix == "w/" {
			unordered = append(unordered, a)
		} else {
			ordered = append(ordered, a)
		}
	}
	now := time.Now()
	w.ledger.AwaitDeliveries(ordered, now, w.ledger.LastDue())
	w.ledger.AwaitDeliveries(unordered, now, now.Add(willDelay+load.Timeout))
}

// mark publishes a marker message and waits until every subscriber has received it.
func (w *workload) mark() error {
	ctx, cancel := context.WithTimeout(w.ctx, testkit.Timeout)
	defer cancel()
	address, err := w.place.Wait(ctx)
	if err != nil {
		return err
	}
	c, _, err := load.Connect(address, 5, load.Hello{ID: "marker", Clean: true})
	if err != nil {
		return err
	}
	defer c.Close()
	w.markers++
	marker := fmt.Sprint(w.markers)
	if err := c.Publish("m/"+marker, "", false); err != nil {
		return err
	}
	var errs []error
	for _, s := range w.subscribers {
		errs = append(errs, s.Marked(ctx, marker))
	}
	return errors.Join(errs...)
}

// report returns the summary line of a run.
func (w *workload) report(what string) string {
	acked, arrived := w.ledger.Counts()
	return fmt.Sprintf("%s: seed %d, %d messages acknowledged, %d arrivals checked", what, w.seed, acked, arrived)
}
