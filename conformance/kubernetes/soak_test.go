//go:build integration && linux

package kubernetes

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

var (
	programs = flag.String("programs", "", "directory with etcd, kube-apiserver and kube-controller-manager")
	chart    = flag.String("chart", "../../packaging/helm/lacewing", "the Helm chart")
	binary   = flag.String("binary", "", "a static lacewing binary (default: built from this tree)")
)

const (
	stepTimeout = 4 * time.Minute
	// outage is how long a pod stays down after another one has been deleted. It exceeds the time for a graceful shutdown.
	outage = 20 * time.Second
)

func await(t *testing.T, what string, check func() error) {
	t.Helper()
	err := testkit.Poll(t.Context(), stepTimeout, func() error {
		err := check()
		if err != nil {
			time.Sleep(syncInterval)
		}
		return err
	})
	if err != nil {
		t.Fatalf("waiting until %s: %v", what, err)
	}
}

func TestSoak(t *testing.T) {
	if *programs == "" {
		t.Skip("run make soak-kubernetes")
	}
	if links, err := net.Interfaces(); err != nil || len(links) == 0 || links[0].Flags&net.FlagUp != 0 {
		t.Fatal("the test needs a new network namespace; run make soak-kubernetes")
	}
	testkit.Must(t, ip(os.Getpid(), "link set lo up\nlink add name pods up address 02:00:00:00:00:01 type bridge\naddr add "+gateway+"/24 dev pods"))
	if *binary == "" {
		*binary = testkit.Build(t, testkit.Target{Name: "lacewing-static", Package: ".", Static: true})
	}
	api := startControlPlane(t)
	k := startKubelet(t, api, *binary)
	rolledOut := func(t *testing.T) {
		t.Helper()
		await(t, "the rollout has finished", func() error {
			if n := len(k.find(inService)); n != 3 {
				return fmt.Errorf("%d pods are ready", n)
			}
			return api.checkRolledOut()
		})
	}
	// deleted waits until Kubernetes deletes the pod that has a name now.
	deleted := func(t *testing.T, name string, cause func()) {
		t.Helper()
		all := k.find(func(p *pod) bool { return p.name == name })
		cause()
		await(t, name+" is deleted", testkit.Check(func() bool {
			return len(k.find(func(p *pod) bool { return p.uid == all[len(all)-1].uid && !p.deleted.IsZero() })) > 0
		}))
	}
	evict := func(t *testing.T, name string) {
		t.Helper()
		deleted(t, name, func() { await(t, "the budget allows an eviction", func() error { return api.evict(name) }) })
	}
	api.helm(t, "{external: {ports: [mqtts], type: NodePort}, config: {mqtt.allow_anonymous: true}}")
	rolledOut(t)
	traffic := startTraffic(t, k)

	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"rolling restart", api.restart},
		{"upgrade during a rollout", func(t *testing.T) {
			k.setPending("lacewing-1", true)
			deleted(t, "lacewing-1", func() { api.restart(t) })
			deleted(t, "lacewing-2", func() { api.helm(t, "podLabels: {change: second}") })
			time.Sleep(outage)
			k.setPending("lacewing-1", false)
		}},
		{"upgrade with a pod down", func(t *testing.T) {
			k.setPending("lacewing-0", true)
			evict(t, "lacewing-0")
			deleted(t, "lacewing-2", func() { api.helm(t, "podLabels: {change: third}") })
			if api.evict("lacewing-1") == nil {
				t.Error("the budget has allowed a second eviction")
			}
			time.Sleep(outage)
			k.setPending("lacewing-0", false)
		}},
		{"two pods deleted at once", func(t *testing.T) {
			deleted(t, "lacewing-1", func() {
				testkit.Must(t, errors.Join(api.call("DELETE", podsPath+"lacewing-0", "", nil), api.call("DELETE", podsPath+"lacewing-1", "", nil)))
			})
		}},
	} {
		t.Run(step.name, func(t *testing.T) {
			k.takeFewest()
			step.run(t)
			rolledOut(t)
			if fewest := k.takeFewest(); fewest < 2 {
				t.Errorf("the quorum was lost: only %d of 3 nodes were running", fewest)
			}
			t.Logf("longest time without an acknowledgment: %.1f s", traffic.takeLongestGap().Seconds())
		})
	}
	traffic.stop()
	for _, p := range k.find(func(*pod) bool { return true }) {
		if line := regexp.MustCompile(`.*alarm raised.*critical.*`).FindString(p.Output.String()); line != "" {
			t.Errorf("%s has raised a critical alarm: %s", p.name, line)
		}
	}

	t.Run("stop and start of all pods", func(t *testing.T) {
		api.helm(t, "replicas: 0")
		await(t, "all pods have stopped", api.checkRolledOut)
		api.helm(t, "replicas: 3")
		rolledOut(t)
	})
	t.Run("backup and restore", func(t *testing.T) {
		var file, report bytes.Buffer
		backup := k.command("lacewing-0", "ctl", "backup", "--full", "-")
		backup.Stdout, backup.Stderr = &file, &report
		if err := backup.Run(); err != nil {
			t.Fatalf("%v: %s", err, &report)
		}
		traffic.checkDelivered(t) // this empties the queue
		restore := k.command("lacewing-1", "ctl", "restore", "--replace", "-")
		restore.Stdin = &file
		t.Log(strings.TrimSpace(testkit.Run(t, restore)))
		traffic.checkDelivered(t)
	})
	for _, p := range k.find(func(p *pod) bool { return p.Exited() && !p.Cmd.ProcessState.Success() }) {
		t.Errorf("%s at %s has ended with %v", p.name, p.ip, p.Cmd.ProcessState)
	}
}

// traffic publishes numbered messages through the Service, for a persistent session whose client is offline.
type traffic struct {
	k    *kubelet
	stop func()

	mu           sync.Mutex
	acknowledged int           // guarded by mu
	longestGap   time.Duration // guarded by mu
}

func (f *traffic) dial(id string, clean bool) (*testclient.Client, error) {
	pods := f.k.find(inService)
	if len(pods) == 0 {
		return nil, errors.New("no pod is ready")
	}
	return testclient.Dial(pods[rand.N(len(pods))].ip+":1883", packet.Connect{ClientID: id, CleanStart: clean, SessionExpiry: 3600})
}

func startTraffic(t *testing.T, k *kubelet) *traffic {
	f := &traffic{k: k}
	await(t, "the subscription exists", func() error {
		c, err := f.dial("subscriber", true)
		if err != nil {
			return err
		}
		defer c.Leave()
		return c.Subscribe("soak", 1)
	})
	ctx, cancel := context.WithCancel(t.Context())
	var loop sync.WaitGroup
	f.stop = func() { cancel(); loop.Wait() }
	t.Cleanup(f.stop)
	loop.Go(func() {
		last, next := time.Now(), 0
		for tick := time.Tick(syncInterval); ctx.Err() == nil; <-tick {
			c, err := f.dial("publisher", true)
			if err != nil {
				continue
			}
			for ; ctx.Err() == nil && c.Publish("soak", 1, false, fmt.Sprint(next)) == nil; <-tick {
				next++
				f.mu.Lock()
				f.acknowledged, f.longestGap, last = next, max(f.longestGap, time.Since(last)), time.Now()
				f.mu.Unlock()
			}
			c.Close()
		}
	})
	return f
}

func (f *traffic) takeLongestGap() (gap time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	gap, f.longestGap = f.longestGap, 0
	return gap
}

// checkDelivered receives all acknowledged messages. The traffic must have stopped.
func (f *traffic) checkDelivered(t *testing.T) {
	t.Helper()
	var c *testclient.Client
	await(t, "the subscriber is connected", func() (err error) { c, err = f.dial("subscriber", false); return err })
	defer c.Leave()
	missing := map[string]bool{}
	for i := range f.acknowledged {
		missing[fmt.Sprint(i)] = true
	}
	for len(missing) > 0 {
		m, err := c.Message()
		if err != nil {
			t.Fatalf("%d of %d acknowledged messages are missing: %v", len(missing), f.acknowledged, err)
		}
		delete(missing, m.Payload)
	}
	if f.acknowledged == 0 {
		t.Error("no message was acknowledged")
	}
	t.Logf("received all %d acknowledged messages", f.acknowledged)
}
