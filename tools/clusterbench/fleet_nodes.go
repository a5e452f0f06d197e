//go:build linux

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// This file enrolls fleets, stores their data directories, and starts nodes from copies of them.

const (
	// slowStepTimeout limits a step whose duration grows with the fleet.
	slowStepTimeout = time.Hour
	manifestFile    = "fleet.json"
)

// manifest describes the stored data directories of a fleet. It is written last, so it also marks them as complete.
type manifest struct {
	Devices int      `json:"devices"`
	Links   []string `json:"links"` // the nodes' cluster addresses, which a cluster has in its metadata
}

// fleet is the nodes of one binary in one situation.
type fleet struct {
	*bench
	manifest
	column int // of the results: 0 for -program, and 1 for -baseline
	part   string
	nodes  []*node
}

// storage returns the directory for the enrolled fleet on size nodes. With -fleet, both binaries use the same one.
func (f *fleet) storage(size int) string {
	if f.fleetDir != "" {
		return filepath.Join(f.fleetDir, fmt.Sprint("nodes-", size))
	}
	return filepath.Join(f.work, fmt.Sprint("fleet-", f.column, "-nodes-", size))
}

// newNodes returns size nodes with default settings and empty directories. They use the addresses of f.Links, if any.
func (f *fleet) newNodes(size int) ([]*node, error) {
	nodes, err := f.prepare(size, 0)
	var all []*testkit.Node
	for i, n := range nodes {
		if len(f.Links) > 1 && i < len(f.Links) {
			n.link = f.Links[i]
		}
		n.Program, n.copies = f.programs()[f.column], min(size, 3)
		n.Settings = map[string]string{"node.cookie": n.Settings["node.cookie"], "management.listener.http": "off", "cluster.listen": n.link, "mqtt.allow_anonymous": "true"}
		err = errors.Join(err, f.traits.configure(n))
		all = append(all, n.Node)
	}
	if len(all) > 1 {
		testkit.Seed(all, all[:3])
	}
	return nodes, err
}

// discard ends the nodes and deletes their directories. It adds the end of their logs to err.
func (f *fleet) discard(err error) error {
	kill(f.nodes...)
	failed := err != nil
	for _, n := range f.nodes {
		if failed {
			err = fmt.Errorf("%w\n--- %s\n%s", err, n.Name, n.Log.Tail(3000))
		}
		if f.profileDir != "" && !n.isPeer {
			err = errors.Join(err, os.WriteFile(f.profilePath(n, "log"), []byte(n.Log.String()), 0o600))
		}
		err = errors.Join(err, os.RemoveAll(n.Dir))
	}
	f.nodes = nil
	return err
}

// enroll enrolls the devices on size new nodes. It stores their directories, unless there is a stored fleet already.
func (f *fleet) enroll(size int) (err error) {
	f.manifest = manifest{Devices: f.devices}
	if f.nodes, err = f.newNodes(size); err != nil {
		return err
	}
	defer func() { err = f.discard(err) }()
	if err := f.startAll(0); err != nil {
		return err
	}
	if err := f.addUsers(f.Devices); err != nil {
		return err
	}
	endProfiles := f.profile(f.nodes)
	cpu, err := cpuDuring(f.nodes, func() error {
		return f.each(f.Devices, slowStepTimeout, func(i int) error { return wrapDevice(fleetID(i), f.traits.enrollDevice(f.nodes[i%size].devices, i)) })
	})
	if err := errors.Join(err, endProfiles()); err != nil {
		return fmt.Errorf("enroll: %w", err)
	}
	where := map[int]string{1: "one node", 3: "three nodes"}[size]
	f.record("CPU time to enroll a device on "+where+" (ms)", cpu*1000/float64(f.Devices))
	if err := f.sendCommands(f.nodes[0], commandSize, f.Devices, func(i int) int { return i }); err != nil {
		return err
	}
	if err := f.checkSample(f.nodes, commandSize); err != nil {
		return err
	}
	if err := f.awaitFleet(f.Devices); err != nil {
		return err
	}
	peak, disk := 0.0, 0.0
	for _, n := range f.nodes {
		peak, disk, f.Links = max(peak, n.peakMB()), max(disk, diskBytes(n.Dir)), append(f.Links, n.link)
	}
	f.record("Enrolled on "+where+": peak memory of a node (GB)", peak/1000)
	f.record("Enrolled on "+where+": disk space of a node (GB)", disk/1e9)
	dir := f.storage(size)
	if _, err := os.Stat(filepath.Join(dir, manifestFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := errors.Join(f.stop(f.nodes...), os.MkdirAll(dir, 0o700)); err != nil {
		return err
	}
	for _, n := range f.nodes {
		if err := f.command("mv", "-T", n.Dir, filepath.Join(dir, filepath.Base(n.Dir))); err != nil {
			return err
		}
	}
	text, err := json.Marshal(f.manifest)
	return errors.Join(err, os.WriteFile(filepath.Join(dir, manifestFile), text, 0o600))
}

// withCopy calls run while f.nodes are size stopped nodes with copies of the enrolled directories.
func (f *fleet) withCopy(size int, run func() error) (err error) {
	path := filepath.Join(f.storage(size), manifestFile)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		if err := f.enroll(size); err != nil {
			return err
		}
	}
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	if err := json.NewDecoder(file).Decode(&f.manifest); err != nil || f.Devices < minDevices || len(f.Links) != size {
		return fmt.Errorf("%s is damaged: delete its directory to enroll the fleet again", path)
	}
	// All copies of a cluster have the same addresses, so only one may run.
	if size > 1 && syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != nil {
		fmt.Printf("  waiting for another run that uses %s\n", f.storage(size))
		if err := f.await("the fleet is free", nil, func() error { return syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) }); err != nil {
			return err
		}
	}
	if f.nodes, err = f.newNodes(size); err != nil {
		return err
	}
	defer func() { err = f.discard(err) }()
	for _, n := range f.nodes {
		if err := f.command("cp", "-a", filepath.Join(f.storage(size), filepath.Base(n.Dir)), n.Dir); err != nil {
			return err
		}
	}
	syscall.Sync() // the nodes' syncs must not wait for the copies
	return run()
}

// withCluster calls run while three nodes serve a copy of the fleet.
func (f *fleet) withCluster(run func() error) error {
	return f.withCopy(3, func() error {
		begin := time.Now()
		if err := f.startAll(f.Devices); err != nil {
			return err
		}
		f.record("Three nodes: all start and settle (s)", time.Since(begin).Seconds())
		return run()
	})
}

func (b *bench) command(name string, args ...string) error {
	if out, err := exec.CommandContext(b.ctx, name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, out)
	}
	return nil
}

func (f *fleet) startAll(devices int) error {
	if err := f.start(f.nodes...); err != nil {
		return err
	}
	return f.awaitFleet(devices)
}

// awaitFleet waits until the nodes are ready and at rest, and have what the given number of devices has left.
func (f *fleet) awaitFleet(devices int) error {
	return f.await("the nodes have the fleet", f.nodes, func() error {
		for _, n := range f.nodes {
			if err := n.hasFleet(devices); err != nil {
				return err
			}
			if err := n.hasAtLeast("emqx_sessions_count", devices/len(f.nodes)*9/10); err != nil {
				return err
			}
		}
		if len(f.nodes) == 1 {
			return nil
		}
		return errors.Join(f.awaitCopies(f.nodes), f.settled(f.nodes))
	})
}

// hasFleet fails unless the node is ready, and has the retained message of each device.
func (n *node) hasFleet(devices int) error {
	if err := n.Get("/readyz", nil); err != nil {
		return err
	}
	return n.hasAtLeast("emqx_retained_count", devices)
}

func (n *node) hasAtLeast(metric string, want int) error {
	got, err := n.metric(metric)
	if err == nil && got < float64(want) {
		err = fmt.Errorf("%s: %s is %.0f, want at least %d", n.Name, metric, got, want)
	}
	return err
}

// await polls until check succeeds, and says every minute why it does not. It fails if one of the nodes exits.
func (b *bench) await(what string, nodes []*node, check func() error) error {
	var last, exited error
	reported := time.Now()
	_, err := b.wait(what, slowStepTimeout, time.Now(), func() bool {
		for _, n := range nodes {
			if n.Process.Exited() {
				exited = fmt.Errorf("%s has exited: %s", n.Name, n.Process.Cmd.ProcessState)
				return true
			}
		}
		if last = check(); last == nil {
			return true
		}
		if time.Since(reported) > time.Minute {
			reported = time.Now()
			fmt.Printf("  waiting until %s: %.200s\n", what, strings.TrimSpace(last.Error()))
		}
		time.Sleep(100 * time.Millisecond) // leave the CPU to the nodes
		return false
	})
	return errors.Join(err, exited, last)
}

// stop shuts the nodes down gracefully, all at once.
func (b *bench) stop(nodes ...*node) error {
	for _, n := range nodes {
		if err := n.Process.Cmd.Process.Signal(syscall.SIGTERM); err != nil {
			return err
		}
	}
	for _, n := range nodes {
		if _, err := b.wait(n.Name+" has stopped", fleetTimeout, time.Now(), n.Process.Exited); err != nil {
			return err
		}
		if state := n.Process.Cmd.ProcessState; !state.Success() {
			return fmt.Errorf("%s: %s after SIGTERM", n.Name, state)
		}
	}
	return nil
}

// profile starts a CPU profile of -seconds on each node of Lacewing, if -profile is set. end waits for them, and adds heap profiles.
func (f *fleet) profile(nodes []*node) (end func() error) {
	if f.profileDir == "" || nodes[0].isPeer {
		return func() error { return nil }
	}
	save := func(n *node, kind string, args ...string) error {
		return f.command(n.Program, append(n.Ctl("vm", "profile", kind, "-o", f.profilePath(n, kind+".pprof")).Args[1:], args...)...)
	}
	var running sync.WaitGroup
	errs := make([]error, len(nodes))
	for i, n := range nodes {
		running.Go(func() { errs[i] = save(n, "cpu", "--seconds", max(f.seconds.Round(time.Second), time.Second).String()) })
	}
	return func() error {
		running.Wait()
		for _, n := range nodes {
			errs = append(errs, save(n, "heap"))
		}
		return errors.Join(errs...)
	}
}

func (f *fleet) profilePath(n *node, suffix string) string {
	binary := []string{"program", "baseline"}[f.column]
	return filepath.Join(f.profileDir, fmt.Sprintf("%s-%s-%sof%d.%s", f.part, binary, filepath.Base(n.Dir), len(f.nodes), suffix))
}
