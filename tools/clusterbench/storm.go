//go:build linux

package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// This file has the storm of a fleet that connects to one node all at once.

const (
	stormRate = 2500 // devices that begin per second

	// The HTTP back end serves 40 requests per second through this pool.
	backEndLatency = 250 * time.Millisecond
	backEndPool    = 10
)

// stormOptions are the flags of the parts fleet-storm and fleet-outage.
type stormOptions struct {
	devices  int
	niceness int
	witness  string
	limit    time.Duration
	settings map[string]string
}

func stormFlags() *stormOptions {
	o := &stormOptions{settings: map[string]string{}}
	flag.IntVar(&o.devices, "storm", 5000, "number of devices in the parts fleet-storm and fleet-outage")
	flag.DurationVar(&o.limit, "storm-limit", time.Minute, "longest duration of a storm")
	flag.IntVar(&o.niceness, "nice", 10, "niceness of the brokers in a storm; the devices come first, because in the field they have CPUs of their own")
	flag.StringVar(&o.witness, "witness", "", "run only the connected client of a storm against this `address`; for internal use")
	flag.Func("set", "further `key=value` setting of the nodes in a storm; can be repeated", func(pair string) error {
		key, value, ok := strings.Cut(pair, "=")
		if !ok {
			return errors.New("a setting has the form key=value")
		}
		o.settings[key] = value
		return nil
	})
	return o
}

// measureStorm connects all devices to one node, and then to mosquitto if there is one.
func (f *fleet) measureStorm() error {
	f.Devices = f.storm.devices
	if err := f.discard(f.stormLacewing()); err != nil {
		return err
	}
	supported := f.traits.login == "password" && (f.traits.security == "p256" || f.traits.security == "rsa")
	if f.mosquitto == "" || f.column != 0 || !supported {
		return nil
	}
	return f.discard(f.stormMosquitto())
}

func (f *fleet) stormLacewing() (err error) {
	if f.nodes, err = f.newNodes(1); err != nil {
		return err
	}
	n := f.nodes[0]
	n.niceness = f.storm.niceness
	var requests atomic.Int64
	if key := map[string]string{"http": "auth.http.auth_req", "acl": "auth.http.acl_req"}[f.traits.login]; key != "" {
		service := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			requests.Add(1)
			time.Sleep(backEndLatency)
		}))
		defer service.Close()
		n.Settings["plugins.loaded"] = defaultPlugins + ",auth_http"
		n.Settings[key], n.Settings["auth.http.pool_size"] = service.URL, fmt.Sprint(backEndPool)
	}
	maps.Copy(n.Settings, f.storm.settings)
	if err := f.startAll(0); err != nil {
		return err
	}
	if err := f.addUsers(f.Devices + 1); err != nil {
		return err
	}
	if err := f.runStorm("Storm", n, &requests); err != nil {
		return err
	}
	alerts, _ := n.Ctl("alerts").CombinedOutput() // the exit status only repeats the output
	fmt.Printf("%s", alerts)
	return nil
}

func (f *fleet) stormMosquitto() (err error) {
	if f.nodes, err = f.prepare(1, 0); err != nil {
		return err
	}
	self, err := user.Current()
	if err != nil {
		return err
	}
	n := f.nodes[0]
	n.devices, n.niceness = n.MQTT, f.storm.niceness
	var users strings.Builder
	for i := range f.Devices + 1 {
		fmt.Fprintf(&users, "%d:%s\n", i, devicePassword)
	}
	passwords := filepath.Join(n.Dir, "passwords")
	config := fmt.Sprintf("user %s\nlog_type error\npassword_file %s\nlistener %s 127.0.0.1\ncertfile %s\nkeyfile %s\n",
		self.Username, passwords, portOf(n.MQTT), f.traits.certFile, f.traits.keyFile)
	if err := writeFiles(n.Dir, map[string]string{"mosquitto.conf": config, "passwords": users.String()}); err != nil {
		return err
	}
	if err := f.command("mosquitto_passwd", "-U", passwords); err != nil {
		return err
	}
	if err := n.launch(exec.CommandContext(f.ctx, f.mosquitto, "-c", filepath.Join(n.Dir, "mosquitto.conf"))); err != nil {
		return err
	}
	if err := f.await("mosquitto listens", f.nodes, testkit.Listening("tcp", n.MQTT)); err != nil {
		return err
	}
	return f.runStorm("Storm on mosquitto", n, new(atomic.Int64))
}

// runStorm records the results of a storm under the given name. requests counts the back end's work.
func (f *fleet) runStorm(name string, n *node, requests *atomic.Int64) error {
	finishWitness, err := f.startWitness(n.devices)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(f.ctx, f.storm.limit)
	var devices sync.WaitGroup
	defer devices.Wait()
	defer cancel()
	var admitted, failed atomic.Int64
	f.traits.handshakes.Store(0)
	begin := time.Now()
	for i := range f.Devices {
		devices.Go(func() {
			periodic.Sleep(ctx, time.Duration(i)*time.Second/stormRate)
			for failures := 1; ctx.Err() == nil; failures++ {
				if c, err := f.traits.join(n.devices, i); err == nil {
					admitted.Add(1)
					<-ctx.Done()
					c.Close()
					return
				}
				failed.Add(1)
				periodic.Sleep(ctx, f.traits.pause(failures))
			}
		})
	}
	cpu, err := cpuDuring(f.nodes, func() error {
		for ctx.Err() == nil && admitted.Load() < int64(f.Devices) {
			periodic.Sleep(ctx, 10*time.Millisecond)
		}
		return f.ctx.Err()
	})
	duration, count := time.Since(begin), float64(admitted.Load())
	roundTrip, witnessErr := finishWitness()
	if err := errors.Join(err, witnessErr); err != nil {
		return err
	}
	f.record(name+": duration (s)", duration.Seconds())
	f.record(name+": devices admitted", count)
	f.record(name+": failed attempts", float64(failed.Load()))
	f.record(name+": handshakes answered for each admitted device", float64(f.traits.handshakes.Load())/count)
	f.record(name+": a connected client's round trip, p99 (ms)", roundTrip.Seconds()*1000)
	f.record(name+": CPU seconds", cpu)
	f.record(name+": peak memory (GB)", n.peakMB()/1000)
	if requests.Load() > 0 {
		f.record(name+": requests to the back end for each admitted device", float64(requests.Load())/count)
	}
	return nil
}

// join connects device i, and subscribes to its commands.
func (t *traits) join(address string, i int) (*mqtt, error) {
	c, _, err := t.connect(address, i)
	if err != nil {
		return nil, err
	}
	if err := t.subscribe(c, commandTopic(i)); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// subscribe subscribes at QoS 1, and gives up after the device's timeout.
func (t *traits) subscribe(c *mqtt, filter string) error {
	body, err := t.exchange(c, &packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: filter, QoS: 1}}}, packet.TypeSuback)
	if err == nil && body[len(body)-1] != 1 {
		return fmt.Errorf("SUBACK % x", body)
	}
	return err
}

// exchange sends a packet and returns the body of its response, which must arrive within the device's timeout.
func (t *traits) exchange(c *mqtt, p packet.Packet, want packet.Type) ([]byte, error) {
	c.SetDeadline(time.Now().Add(t.timeout))
	defer c.SetDeadline(time.Time{})
	if _, err := c.Write(p.Append(nil, packet.V311)); err != nil {
		return nil, err
	}
	return c.read(want)
}
