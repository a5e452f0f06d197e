package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// The subscriptions and retained messages of the fleet take more than ten seconds to cross a slow link.
const (
	fleetSize     = 100
	nameSize      = 400 // bytes in a device's topic
	slowBandwidth = 8 << 10
)

var devicesHost = netip.MustParseAddr("10.0.1.1")

// devices are the MQTT clients of a world. They connect through the load balancer.
type devices struct {
	w     *world
	seed  uint64
	login load.Login

	publishers       []*load.Publisher
	publishing       sync.WaitGroup
	subscribers      []*load.Subscriber
	audiences        []*load.Audience
	randoms          uint64 // counts the generators
	probes, visitors int
	owedToNomad      []string // the topics of the messages that resubscribe has published and not yet received

	sensors []*sensor

	stopVisits context.CancelFunc // stops the sensors and the visitors
	visits     sync.WaitGroup
}

func newDevices(w *world, seed uint64) *devices {
	d := &devices{w: w, seed: seed, login: load.Login{Dial: w.dial}}
	var fleet []string
	for i := range fleetSize {
		fleet = append(fleet, commandTopic(i))
	}
	d.subscribe("fleet", 5, d.newAudience("fleet", false, 1, fleet...), "")
	d.subscribe("steady", 4, d.newAudience("steady", false, 2, "data/"), "")
	d.subscribe("roaming", 5, d.newAudience("roaming", false, 2, "data/"), "").DropAfter = 60
	group := d.newAudience("group", true, 1, "jobs/")
	d.subscribe("member1", 5, group, "$share/g/")
	d.subscribe("member2", 5, group, "$share/g/").DropAfter = 15
	d.addSensors()
	for _, s := range d.subscribers {
		d.run(s)
	}
	ctx, cancel := context.WithTimeout(w.ctx, stepTimeout)
	defer cancel()
	for _, s := range d.subscribers {
		testkit.Must(w.t, s.Settled(ctx))
	}
	d.retainSettings()
	d.publish("p1", 4)
	d.publish("p2", 5)
	ctx, d.stopVisits = context.WithCancel(w.ctx)
	for _, s := range d.sensors {
		d.repeat(ctx, s.connect)
	}
	d.repeat(ctx, d.visit)
	d.repeat(ctx, d.resubscribe)
	return d
}

// repeat calls visit in the background, again and again, until ctx ends.
func (d *devices) repeat(ctx context.Context, visit func(context.Context, *rand.Rand)) {
	random := d.newRandom()
	d.visits.Add(1)
	d.w.background.Go(func() {
		defer d.visits.Done()
		for ctx.Err() == nil {
			visit(ctx, random)
		}
	})
}

// run keeps a subscriber connected until the scenario ends.
func (d *devices) run(s *load.Subscriber) {
	s.Come()
	d.w.background.Go(func() { s.Run(d.w.ctx) })
}

func commandTopic(device int) string {
	return fmt.Sprintf("cmd/%d%s/", device, strings.Repeat("x", nameSize))
}

func (d *devices) newRandom() *rand.Rand {
	d.randoms++
	return rand.New(rand.NewPCG(d.seed, d.randoms))
}

func (d *devices) newRoam() func() string {
	random := d.newRandom()
	return func() string { return d.w.balance(random) }
}

func (d *devices) newAudience(name string, shared bool, qos byte, prefixes ...string) *load.Audience {
	a := load.NewAudience(name, shared)
	for _, prefix := range prefixes {
		a.Filters = append(a.Filters, &load.Interest{Prefix: prefix, QoS: qos})
	}
	d.audiences = append(d.audiences, a)
	return a
}

// subscribe adds a persistent subscriber to everything that an audience expects. share is the prefix of its filters.
func (d *devices) subscribe(id string, v wire.Version, a *load.Audience, share string) *load.Subscriber {
	s := &load.Subscriber{ID: id, Login: d.login, Version: v, Audience: a, Ledger: d.w.ledger, Roam: d.newRoam()}
	for _, x := range a.Filters {
		s.Filters = append(s.Filters, &load.Filter{Name: share + x.Prefix + "#", Interest: x})
	}
	s.Prepare()
	d.subscribers = append(d.subscribers, s)
	return s
}

// publish starts a persistent publisher that changes its node now and then.
func (d *devices) publish(id string, v wire.Version) {
	w := d.w
	p := &load.Publisher{ID: id, Login: d.login, Version: v, Window: 4, Pause: 700 * time.Millisecond, Ledger: w.ledger, Roam: d.newRoam(), Random: d.newRandom()}
	add := func(prefix string, qos byte, kind load.Kind, weight int) {
		topic := fmt.Sprintf("%s/%s/%d", prefix, id, qos)
		p.Sources = append(p.Sources, load.Source{Stream: w.ledger.Stream(topic, topic, qos, kind), Weight: weight})
	}
	add("data", 1, load.Ordinary, 3)
	add("data", 2, load.Ordinary, 3)
	add("jobs", 1, load.Ordinary, 2)
	add("state", 1, load.Kept, 1)
	d.publishers = append(d.publishers, p)
	d.publishing.Add(1)
	w.background.Go(func() {
		defer d.publishing.Done()
		p.Run(w.ctx)
	})
	random := d.newRandom()
	w.background.Go(func() {
		for periodic.Sleep(w.ctx, between(random, time.Second, 30*time.Second)) {
			if address := p.Where(); address != "" {
				p.Leave(address)
			}
		}
	})
}

// publishOnce sends one QoS 1 message to a topic of its own, and records whether it was acknowledged.
func (d *devices) publishOnce(c *load.Conn, name, topic string, kind load.Kind) error {
	s := d.w.ledger.Stream(name, topic, 1, kind)
	n, payload := d.w.ledger.Send(s, 0, time.Time{})
	err := c.Publish(topic, payload, kind == load.Kept)
	if err == nil {
		d.w.ledger.Ack(s, n, false)
	}
	return err
}

// retainSettings gives each device of the fleet a retained message, and waits until all nodes have them.
func (d *devices) retainSettings() {
	c, _, err := load.Connect(d.w.members[0].address(mqttPort), 5, load.Hello{ID: "settings", Login: d.login, Clean: true})
	testkit.Must(d.w.t, err)
	defer c.Close()
	for i := range fleetSize {
		testkit.Must(d.w.t, d.publishOnce(c, fmt.Sprint("settings", i), "settings/"+commandTopic(i)+"now", load.Kept))
	}
	time.Sleep(time.Second)
}

// visit subscribes to a new topic with a clean session, and publishes to it through any node as soon as it has the SUBACK. The
// message must arrive, unless the subscriber loses its connection.
func (d *devices) visit(ctx context.Context, random *rand.Rand) {
	w := d.w
	if !periodic.Sleep(ctx, between(random, 0, 2*time.Second)) {
		return
	}
	d.visitors++
	id := fmt.Sprint("visitor", d.visitors)
	from, to := w.balance(random), w.balance(random)
	sender, _, err := load.Connect(from, 5, load.Hello{ID: id + "-sender", Login: d.login, Clean: true})
	if err != nil {
		return
	}
	defer sender.Close()
	c, _, err := load.Connect(to, 4, load.Hello{ID: id, Login: d.login, Clean: true})
	if err != nil {
		return
	}
	defer c.Close()
	if c.Subscribe(id, 1) != nil || sender.Publish(id, "hello", false) != nil {
		return
	}
	sent := time.Now()
	waiting, cancel := context.WithTimeout(w.ctx, stepTimeout)
	defer cancel()
	if _, err := c.Await(waiting); errors.Is(err, os.ErrDeadlineExceeded) && w.ctx.Err() == nil {
		w.ledger.Broken("%s on %s has not got the message that %s acknowledged at %s, after the SUBACK", id, to, from, formatTime(sent))
	}
}

// resubscribe is visit with a persistent session, which has usually just moved. Its messages must arrive even if it loses its connection.
func (d *devices) resubscribe(ctx context.Context, random *rand.Rand) {
	w := d.w
	sender, _, err := load.Connect(w.balance(random), 5, load.Hello{ID: "nomad-sender", Login: d.login, Clean: true})
	if err != nil {
		return
	}
	defer sender.Close()
	d.visitNomad(w.balance(random), func(c *testclient.Client) {
		topic := fmt.Sprint("nomad/", formatTime(time.Now()))
		if c.Subscribe(topic, 1) == nil && sender.Publish(topic, "hello", false) == nil {
			d.owedToNomad = append(d.owedToNomad, topic)
		}
		periodic.Sleep(ctx, between(random, 0, 2*time.Second))
	})
}

// visitNomad calls use with a connection to the session of resubscribe, if the node accepts it, and records the messages that arrive.
func (d *devices) visitNomad(address string, use func(*testclient.Client)) {
	socket, err := d.w.dial(address)
	if err != nil {
		return
	}
	defer time.AfterFunc(30*time.Second, func() { socket.Close() }).Stop() // as a keep-alive would
	conn, err := testclient.Over(socket, packet.Connect{Version: packet.V311, ClientID: "nomad"})
	if err != nil {
		return
	}
	c := testclient.Run(conn, 0)
	use(c)
	socket.Close() // unlike Client.Close, this loses no message that has been acknowledged
	<-c.Over()
	for len(c.Messages()) > 0 {
		m := <-c.Messages()
		d.owedToNomad = slices.DeleteFunc(d.owedToNomad, func(topic string) bool { return topic == m.Topic })
	}
}

// checkServes returns an error unless a node accepts a new persistent session and a message for the fleet.
func (d *devices) checkServes(m *machine) error {
	d.probes++
	name := fmt.Sprint("probe", d.probes)
	c, _, err := load.Connect(m.address(mqttPort), 5, load.Hello{ID: name, Login: d.login})
	if err != nil {
		return err
	}
	defer c.Close()
	return d.publishOnce(c, name, commandTopic(0)+name, load.Ordinary)
}

// probe uses a node that has just reported that it is ready. What the node acknowledges must reach the fleet, and a new
// subscription must get the fleet's retained messages. The node may refuse the clients.
func (d *devices) probe(m *machine) {
	d.probes++
	c, _, err := load.Connect(m.address(mqttPort), 5, load.Hello{ID: fmt.Sprint("probe", d.probes), Login: d.login, Clean: true})
	if err != nil {
		return
	}
	defer c.Close()
	for i := 0; i < fleetSize && err == nil; i += fleetSize / 10 {
		name := fmt.Sprintf("probe%d.%d", d.probes, i)
		err = d.publishOnce(c, name, commandTopic(i)+name, load.Ordinary)
	}
	if err == nil {
		_ = load.Observe(d.w.ledger, m.address(mqttPort), d.login, "settings/", nil) // violations go to the ledger
	}
}

// abandon makes the devices give up their connections to a machine, as their keep-alive would.
func (d *devices) abandon(m *machine) {
	for _, p := range d.publishers {
		p.Leave(m.address(mqttPort))
	}
	for _, s := range d.subscribers {
		s.Leave(m.address(mqttPort))
	}
}

// stop ends the traffic. The subscribers stay connected.
func (d *devices) stop() {
	d.stopVisits()
	d.visits.Wait()
	d.w.ledger.Drain(d.publishers, &d.publishing)
}
