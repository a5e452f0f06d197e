//go:build linux

package main

import (
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// scaling measures a standalone node on 1, 2, 4 and so on of the CPUs that this process may use.
func (b *bench) scaling() error {
	cpus, err := usableCPUs()
	if err != nil {
		return err
	}
	workloads := []struct{ name, scenario string }{
		{"QoS 0", pairs(0)}, {"QoS 1", pairs(1)}, {"QoS 1, persistent", pairs(1) + ",persistent=1"},
	}
	fmt.Println("| Cores | mqload runs on | Workload | Rate (thousand messages/s) | Relative to one core | CPU per message (µs) | Busy cores |")
	fmt.Println("|--:|---|---|--:|--:|--:|--:|")
	onOneCore := map[string]float64{}
	for cores := 1; cores <= len(cpus); cores *= 2 {
		forLoad, where := cpus[cores:], "other cores"
		if len(forLoad) < cores {
			forLoad, where = cpus, "the same cores"
		}
		err := b.withPinnedNode(cpus[:cores], func(n *node) error {
			for _, w := range workloads {
				var rates, costs []float64
				for range b.rounds {
					s, err := b.loadTogether(n, cores, forLoad, w.scenario)
					if err != nil {
						return fmt.Errorf("%s on %d cores: %w", w.name, cores, err)
					}
					rates, costs = append(rates, s.Rate/1000), append(costs, s.CPU)
				}
				if cores == 1 {
					onOneCore[w.name] = median(rates)
				}
				fmt.Printf("| %d | %s | %s | %s | %.2f | %s | %.1f |\n", cores, where, w.name, spread(rates, "%.0f"),
					median(rates)/onOneCore[w.name], spread(costs, "%.2f"), median(rates)*median(costs)/1000)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// usableCPUs returns the numbers of the CPUs on which this process may run.
func usableCPUs() (cpus []string, err error) {
	var set unix.CPUSet
	if err := unix.SchedGetaffinity(0, &set); err != nil {
		return nil, fmt.Errorf("reading the CPU affinity: %w", err)
	}
	for i := 0; len(cpus) < set.Count(); i++ {
		if set.IsSet(i) {
			cpus = append(cpus, strconv.Itoa(i))
		}
	}
	return cpus, nil
}

// pinned returns a command that runs only on the given CPUs.
func (b *bench) pinned(cpus []string, args ...string) *exec.Cmd {
	return exec.CommandContext(b.ctx, "taskset", append([]string{"-c", strings.Join(cpus, ",")}, args...)...)
}

// withPinnedNode calls f while a standalone node runs on the given CPUs.
func (b *bench) withPinnedNode(cpus []string, f func(*node) error) error {
	nodes, err := b.prepare(1, 0)
	if err != nil {
		return err
	}
	defer kill(nodes...)
	if err := nodes[0].launch(b.pinned(cpus, nodes[0].Command().Args...)); err != nil {
		return err
	}
	if err := b.awaitClients(nodes); err != nil {
		return err
	}
	return f(nodes[0])
}

// loadTogether runs several instances of mqload at once, because one has a single thread, and combines their results.
func (b *bench) loadTogether(n *node, instances int, cpus []string, scenario string) (total sample, err error) {
	samples, errs := make([]sample, instances), make([]error, instances)
	var wg sync.WaitGroup
	for i := range instances {
		args := append([]string{b.mqload, "-instance", strconv.Itoa(i + 1)}, b.loadArgs(n, n, scenario)...)
		wg.Go(func() { samples[i], errs[i] = runLoad(b.pinned(cpus, args...)) })
	}
	wg.Wait()
	var busy float64 // microseconds of the node's CPU time per second; each instance has measured all of it
	for _, s := range samples {
		total.Rate += s.Rate
		busy += s.CPU * s.Rate / float64(instances)
	}
	total.CPU = busy / total.Rate
	return total, errors.Join(errs...)
}
