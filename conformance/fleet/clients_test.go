//go:build linux && integration

package fleet

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// Sensors publish readings under t/PLANT/, their retained state under r/, and their status under s/. Actuators receive commands under c/.
const (
	plants       = 10
	bridged      = "t/1/"
	remotePrefix = "hub/" // the bridge adds it to the stored topic
)

// sensorPause returns the time between two messages of a sensor. A smaller fleet publishes as much as the default one.
func sensorPause() time.Duration {
	return min(time.Minute, time.Duration(*devices)*20*time.Millisecond)
}

// burstLength is how many messages each publisher sends at once in a burst.
const burstLength = 5

// tenant is the clients of a modest tenant, and the ledger of what they must receive. All tenants use the same client IDs and topics,
// but each payload names its tenant, so the ledger recognizes a message of another one.
type tenant struct {
	*run
	name       string
	ledger     *load.Ledger
	audiences  []*load.Audience
	bridge     *load.Audience
	rows       *load.Audience // its part of the sink's table
	deliverRow func(*wire.Packet)
	statuses   statusLog // what a subscriber has received
	broadcasts broadcasts
	pairs      []*reconnectingPair

	publishers  []*load.Publisher
	subscribers []*load.Subscriber
	publishing  sync.WaitGroup
}

func (r *run) newTenant(name string) *tenant {
	m := &tenant{run: r, name: name, ledger: load.NewLedger()}
	m.ledger.ForbidRefusals = true
	return m
}

func sensorsPerTenant() int { return devicesPerTenant() * 2 / 3 }

// startClients connects the subscribers, and then the publishers.
func (m *tenant) startClients(ctx context.Context) {
	sensors := sensorsPerTenant()
	for i := 1; i <= sensors; i++ {
		p := m.publisher(fmt.Sprint("sensor-", i), i, sensorPause())
		p.StatusTopic = statusPrefix + p.ID
		m.addSources(p, fmt.Sprintf("t/%d/%s/", i%plants, p.ID))
		p.Sources = append(p.Sources, load.Source{Stream: m.ledger.Stream(m.name+"-state-"+p.ID, "r/"+p.ID, 1, load.Kept), Weight: 1})
	}
	controller := m.publisher("controller", 0, 400*time.Millisecond)
	absences := map[*load.Subscriber]time.Duration{}
	for i := sensors + 1; i <= devicesPerTenant(); i++ {
		prefix := fmt.Sprintf("c/actuator-%d/", i)
		s := m.subscriber(fmt.Sprint("actuator-", i), i, prefix+"#", prefix)
		m.addSources(controller, prefix)
		subscribeToBroadcasts(s)
		switch i % 10 {
		case 0:
			s.Work = m.slowly(5 * time.Second)
		case 1, 2:
			absences[s] = m.upTo(*duration/4) + time.Second
		}
	}

	absences[m.subscriber("archive", 0, "t/#", "t/")] = *duration / 5
	m.subscriber("slow", 0, "t/2/#", "t/2/").Work = m.slowly(900 * time.Millisecond) // slower than its plant publishes
	m.subscriber("states", 0, "r/#", "r/")
	reader := func(id, prefix string) *load.Subscriber {
		s := m.subscriber(id, 0, "$replay/all/"+prefix+"#", prefix)
		s.Filters[0].Interest.MinQoS = 2
		return s
	}
	reader("live-reader", "t/3/")
	absences[reader("absent-reader", "t/4/")] = *duration / 40 // much shorter than what the stream holds
	workers := m.subscriber("worker-1", 0, "$share/workers/t/#", "t/")
	workers.Audience.Shared = true
	for _, id := range []string{"worker-2", "worker-3"} {
		s := m.client(id, 0, "$share/workers/t/#", workers.Filters[0].Interest)
		s.Audience = workers.Audience
	}
	m.addBroadcaster()
	m.addReconnectingPairs()
	m.recordBridge(ctx)
	m.watchStatuses()

	for _, s := range m.subscribers {
		s.Come()
		m.clients.Go(func() { s.Run(ctx) })
	}
	limited, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	for _, s := range m.subscribers {
		testkit.Must(m.t, s.Settled(limited))
	}
	for s, absence := range absences {
		m.every(absence/4, func() { m.stayOffline(s, absence) })
	}
	for _, pair := range m.pairs {
		m.every(reconnectInterval, func() { m.interruptPair(pair) })
	}
	for _, p := range m.publishers {
		m.publishing.Go(func() {
			periodic.Sleep(ctx, m.upTo(p.Pause))
			p.Run(ctx)
		})
	}
}

// burst makes the whole fleet publish at the same moment, and waits until it has.
func (r *run) burst() {
	began := time.Now()
	before, _ := r.counts()
	size := 0
	for _, m := range r.modest {
		for _, p := range m.publishers {
			size += startBurst(p)
		}
	}
	testkit.Must(r.t, testkit.Poll(r.t.Context(), recoveryTimeout, func() error {
		if acked, _ := r.counts(); acked-before < size {
			return fmt.Errorf("%d messages of a burst of %d are acknowledged", acked-before, size)
		}
		return nil
	}))
	r.logf("a burst of %d messages was acknowledged in %v", size, time.Since(began).Round(100*time.Millisecond))
	r.bursts++
}

// startBurst makes p send up to burstLength messages without a pause, and returns their number.
func startBurst(p *load.Publisher) (size int) {
	for range burstLength {
		select {
		case p.Burst <- struct{}{}:
			size++
		default:
		}
	}
	return size
}

// reconnect returns the address of the load balancer after a pause, as a device does that has lost its connection.
func (r *run) reconnect() string {
	time.Sleep(time.Second + r.upTo(time.Second))
	return r.balancer
}

// slowly returns the work of a subscriber that needs d for each message while the load runs.
func (m *tenant) slowly(d time.Duration) func() { return func() { periodic.Sleep(m.loaded, d) } }

// publisher adds a publisher without sources. Clients alternate between MQTT 3.1.1 and 5.0.
func (m *tenant) publisher(id string, device int, pause time.Duration) *load.Publisher {
	p := &load.Publisher{ID: id, Login: m.deviceLogin(id, device, true), Version: wire.Version(4 + len(m.publishers)%2), Window: 8, Pause: pause,
		Ledger: m.ledger, Roam: m.reconnect, Random: rand.New(rand.NewPCG(*seed, uint64(device))), Burst: make(chan struct{}, burstLength)}
	p.Interrupted = func() {
		if m.faults.Load()%2 == 0 {
			m.ledger.Refuse("%s was disconnected with an unacknowledged message, and without a fault", id)
		}
	}
	m.publishers = append(m.publishers, p)
	return p
}

// addSources makes p publish under prefix at QoS 1 and 2.
func (m *tenant) addSources(p *load.Publisher, prefix string) {
	for qos := byte(1); qos <= 2; qos++ {
		topic := fmt.Sprint(prefix, "q", qos)
		p.Sources = append(p.Sources, load.Source{Stream: m.ledger.Stream(m.name+"-"+strings.ReplaceAll(topic, "/", "-"), topic, qos, load.Ordinary), Weight: 4})
	}
}

// subscriber adds a client that must receive all messages under prefix.
func (m *tenant) subscriber(id string, device int, filter, prefix string) *load.Subscriber {
	interest := &load.Interest{Prefix: prefix, QoS: 2}
	s := m.client(id, device, filter, interest)
	s.Audience = load.NewAudience(id, false)
	s.Audience.Filters = []*load.Interest{interest}
	m.audiences = append(m.audiences, s.Audience)
	return s
}

// client adds a subscriber without an audience.
func (m *tenant) client(id string, device int, filter string, interest *load.Interest) *load.Subscriber {
	s := &load.Subscriber{ID: id, Login: m.deviceLogin(id, device, false), Version: wire.Version(4 + len(m.subscribers)%2), Ledger: m.ledger,
		Roam: m.reconnect, Filters: []*load.Filter{{Name: filter, Interest: interest}}}
	s.Prepare()
	m.subscribers = append(m.subscribers, s)
	return s
}

// recordBridge records what the bridge publishes at the remote broker.
func (m *tenant) recordBridge(ctx context.Context) {
	c, _, err := load.Connect(m.remote, 4, load.Hello{ID: "recorder-" + m.name, Clean: true})
	testkit.Must(m.t, err)
	prefix := remotePrefix + storedPrefix(m.name)
	testkit.Must(m.t, c.Subscribe(prefix+"#", 2))
	audience, deliver := m.ledger.Recorder("bridge", bridged)
	m.bridge, m.audiences = audience, append(m.audiences, audience)
	m.clients.Go(func() {
		defer c.Close()
		for p, err := c.Await(ctx); err == nil; p, err = c.Await(ctx) {
			if p.Type == wire.TypePublish {
				p.Topic = strings.TrimPrefix(p.Topic, prefix)
				deliver(p)
			}
			_ = c.Acknowledge(p) // the next read reports a broken connection
		}
	})
	m.rows, m.deliverRow = m.ledger.Recorder("database", "t/")
	m.ledger.RequireOrder(m.rows, false) // each node writes its own rows
}

// checkDeliveries waits until everything that was acknowledged has arrived, and checks the retained messages and the database.
func (m *tenant) checkDeliveries() {
	now := time.Now()
	m.ledger.AwaitDeliveries(m.audiences, now, now.Add(2*recoveryTimeout))
	m.logf("the subscribers of %s have caught up", m.name)
	testkit.Must(m.t, load.Observe(m.ledger, m.balancer, m.login(m.name, 0), "r/", nil))

	rows, err := m.database.DB.Query("SELECT topic, qos, payload FROM readings WHERE starts_with(topic, $1)", storedPrefix(m.name))
	testkit.Must(m.t, err)
	defer rows.Close()
	count := 0
	for ; rows.Next(); count++ {
		var p wire.Packet
		testkit.Must(m.t, rows.Scan(&p.Topic, &p.QoS, &p.Payload))
		p.Topic = strings.TrimPrefix(p.Topic, storedPrefix(m.name))
		m.deliverRow(&p)
	}
	testkit.Must(m.t, rows.Err())
	m.ledger.AwaitDeliveries([]*load.Audience{m.rows}, now, now)
	m.logf("the database has %d rows of %s, of which %d repeat a QoS 1 message", count, m.name, m.ledger.Duplicates(m.rows))
}

// removeFleet deletes the sessions of the clients, which have disconnected, and the history of the stream.
func (m *tenant) removeFleet() {
	remove := func(id string, login load.Login) {
		login.Dial, login.TLS = nil, m.tls // without the delays of a device
		c, _, err := load.Connect(m.balancer, 5, load.Hello{ID: id, Login: login, Clean: true})
		if err == nil {
			err = errors.Join(c.Publish("r/"+id, "", true), c.Publish(statusPrefix+id, "", true), c.Bye())
		}
		testkit.Must(m.t, err)
	}
	for _, s := range m.subscribers {
		remove(s.ID, s.Login)
	}
	for _, p := range m.publishers {
		remove(p.ID, p.Login)
	}
	testkit.Must(m.t, m.nodes[0].ctl("streams", "purge", m.name))
}
