//go:build linux

package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os/exec"
	"sync/atomic"
	"syscall"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
)

// outbound is the web service and the remote broker that the cluster forwards messages to. Both stall before a node
// fails, so that the node has queued messages for them. Both must get each message at least once, and the remote
// broker must get them in order and QoS 2 messages exactly once.
type outbound struct {
	hooked, bridged *load.Audience
	blocked         atomic.Bool
	service         *http.Server
	remote          *testkit.Process
}

// addOutbound gives the nodes a web hook and a bridge. It must be called before r.open. The remote broker runs program
// and keeps its data in dir.
func (r *lossRun) addOutbound(program, dir string) error {
	o := &outbound{}
	r.outbound = o
	service, remote := r.net.Here()+":8000", r.net.Here()+":1883"
	for _, c := range r.groups {
		maps.Copy(c.node.Settings, map[string]string{
			"plugins.loaded":                  "dashboard,recon,retainer,delayed_publish,web_hook,bridge_mqtt",
			"web.hook.api.url":                "http://" + service,
			"web.hook.rule.message.publish.1": `{"action": "on_message_publish", "topic": "h/#"}`,
			"web.hook.retry.max_pause":        "500ms",
			"bridge.remote.address":           remote,
			"bridge.remote.forwards":          "b/#",
		})
		for _, p := range c.publishers {
			r.addSource(p, "h/", load.Ordinary)
			r.addSource(p, "b/", load.Ordinary)
		}
	}
	err := errors.Join(o.serveHook(r, service), o.startRemote(r, program, dir, remote))
	r.audiences = append([]*load.Audience{o.hooked, o.bridged}, r.audiences...)
	return err
}

// serveHook starts the web service.
func (o *outbound) serveHook(r *lossRun, address string) error {
	var deliver func(topic, payload string)
	o.hooked, deliver = r.ledger.Receiver("web hook", "h/")
	o.service = &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		var event struct{ Topic, Payload string }
		if o.blocked.Load() || json.NewDecoder(q.Body).Decode(&event) != nil {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		deliver(event.Topic, event.Payload)
	})}
	l, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	r.tasks.Go(func() { _ = o.service.Serve(l) }) // it returns when close is called
	return nil
}

// startRemote starts the remote broker and a client that records what the bridge publishes there.
func (o *outbound) startRemote(r *lossRun, program, dir, address string) (err error) {
	cmd := exec.Command(program, testkit.SetFlags(testkit.NodeSettings(map[string]string{
		"node.data_dir": dir, "cluster.listen": "off", "listener.tcp.external": address, "zone.external.max_mqueue_len": "0",
		"mqtt.allow_anonymous": "true", // the bridges come from other hosts, and have no logins
	}))...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if o.remote, err = testkit.Launch(cmd); err != nil {
		return err
	}
	var c *load.Conn
	if err := o.remote.Await(func() (err error) {
		c, _, err = load.Connect(address, 5, load.Hello{ID: "recorder", Clean: true})
		return err
	}); err != nil {
		return err
	}
	if err := c.Subscribe("b/#", 2); err != nil {
		return err
	}
	var deliver func(*wire.Packet)
	o.bridged, deliver = r.ledger.Recorder("bridge", "b/")
	r.tasks.Go(func() {
		defer c.Close()
		for p, err := c.Read(); err == nil; p, err = c.Read() { // until close kills the broker
			if p.Type == wire.TypePublish {
				deliver(p)
			}
			_ = c.Acknowledge(p) // the next read reports a broken connection
		}
	})
	return nil
}

// block stalls both receivers, and returns once the nodes have queued messages for them.
func (o *outbound) block(r *lossRun) error {
	o.blocked.Store(true)
	if err := o.remote.Pause(); err != nil {
		return err
	}
	return r.acked(300)
}

func (o *outbound) unblock(l *load.Ledger) {
	o.blocked.Store(false)
	if err := o.remote.Resume(); err != nil {
		l.Broken("resume the remote broker: %v", err)
	}
}

func (o *outbound) close() {
	_ = o.service.Close() // the error does not matter here
	if o.remote != nil {
		o.remote.Kill()
	}
}

func (o *outbound) report(l *load.Ledger) string {
	return fmt.Sprintf("%d web hook events and %d bridged QoS 1 messages repeated", l.Duplicates(o.hooked), l.Duplicates(o.bridged))
}
