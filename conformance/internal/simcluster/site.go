// Package simcluster runs whole nodes, with their production code, on a simulated clock, network and disk. The clock advances only
// when all goroutines wait, so elections cost no waiting, and a busy machine cannot cause a timeout.
//
// Most tests use it through package clustertest, which adds settings, clients and waits.
package simcluster

import (
	"math/rand/v2"
	"net/netip"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simnet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// Latency is the one-way delay between two healthy hosts.
const Latency = 500 * time.Microsecond

// longestTimeout is how long a goroutine of a stopped node or client may continue to wait.
const longestTimeout = 3 * time.Minute

// ClientHost is the host of the clients on the network. The nodes see them as local.
var ClientHost = netip.MustParseAddr("10.0.1.1")

// A Site is a network with machines. Only the test's goroutine may add, start and stop them.
type Site struct {
	Clients   *simnet.Process // has the sockets of all clients
	Localhost *simnet.Process // reaches every machine from 127.0.0.1, where the default password is valid
	// OnDial, if set, is called when a node opens a connection to another node from the given port.
	OnDial func(port uint16, purpose cluster.Purpose)

	t        *testing.T
	seed     uint64
	dir      string
	machines []*Machine

	net         *simnet.Network
	paths       map[[2]netip.Addr]simnet.Path // those with a fault; changed through net.Change
	impairments []*impairment                 // further faults, which may overlap; changed through net.Change
}

// NewSite returns a site that shuts down with the test, which must run in a [Bubble]. The seed selects the writes that crashes lose.
func NewSite(t *testing.T, seed uint64) *Site {
	s := &Site{t: t, seed: seed, dir: t.TempDir(), paths: map[[2]netip.Addr]simnet.Path{}}
	s.net = simnet.New(s.route)
	s.Clients = s.net.NewProcess(ClientHost)
	s.Localhost = s.net.NewProcess(netip.MustParseAddr("127.0.0.1"))
	s.Clients.SeenAs = netip.MustParseAddr("127.0.0.1") // so that nodes with the default settings admit them
	t.Cleanup(func() {
		s.ShutDown()
		time.Sleep(longestTimeout) // the clock stops with the test
	})
	return s
}

// ShutDown ends all nodes and connections.
func (s *Site) ShutDown() {
	for _, m := range s.machines {
		m.Shell.Kill()
		if m.Process != nil {
			m.Process.abort()
		}
	}
	s.Clients.Kill()
	s.Localhost.Kill()
	s.Heal()
	for _, m := range s.machines {
		m.Disk.Stalled.Store(false)
		if m.Process != nil {
			m.Stop()
		}
	}
}

// Kill ends nodes at the same moment, as a power failure does. Goroutines cannot be killed, so a node loses its sockets and shuts down.
// Its data directory is then reset to the moment of the crash, less some of the writes that were not synced.
func (s *Site) Kill(victims ...*Machine) {
	const suffix = ".crashed"
	random := rand.New(rand.NewPCG(s.seed, uint64(time.Now().UnixNano())))
	synctest.Wait() // nothing runs or writes until a process is killed
	for _, m := range victims {
		testkit.Must(s.t, os.MkdirAll(m.Dir, 0o700))
		testkit.Must(s.t, os.CopyFS(m.Dir+suffix, os.DirFS(m.Dir)))
		testkit.Must(s.t, m.Disk.loseUnsynced(random, m.Dir, m.Dir+suffix))
	}
	for _, m := range victims {
		m.Process.abort()
	}
	for _, m := range victims {
		m.Stop()
		m.Wipe()
		testkit.Must(s.t, os.Rename(m.Dir+suffix, m.Dir))
	}
}

// An impairment is a fault of some paths.
type impairment struct {
	simnet.Path
	selects func(from, to netip.Addr) bool
}

// route combines the faults of a path.
func (s *Site) route(from, to netip.Addr) simnet.Path {
	path := s.paths[[2]netip.Addr{from, to}]
	if from == to {
		return path
	}
	path.Latency += Latency
	for _, x := range s.impairments {
		if x.selects(from, to) {
			path.Latency += x.Latency
			path.Bandwidth = max(path.Bandwidth, x.Bandwidth)
			path.MaxPacket = max(path.MaxPacket, x.MaxPacket)
			path.Cut = path.Cut || x.Cut
			if earlier := path.CutIf; earlier != nil && x.CutIf != nil {
				path.CutIf = func(port uint16) bool { return earlier(port) || x.CutIf(port) }
			} else if x.CutIf != nil {
				path.CutIf = x.CutIf
			}
			if earlier := path.Delay; earlier != nil && x.Delay != nil {
				path.Delay = func(port uint16) time.Duration { return earlier(port) + x.Delay(port) }
			} else if x.Delay != nil {
				path.Delay = x.Delay
			}
		}
	}
	return path
}

// Impair adds a fault to some paths.
func (s *Site) Impair(path simnet.Path, selects func(from, to netip.Addr) bool) (restore func()) {
	x := &impairment{path, selects}
	s.net.Change(func() { s.impairments = append(s.impairments, x) })
	return func() {
		s.net.Change(func() {
			s.impairments = slices.DeleteFunc(s.impairments, func(other *impairment) bool { return other == x })
		})
	}
}

// SetPath gives the direction from one host to another a fault.
func (s *Site) SetPath(from, to netip.Addr, path simnet.Path) {
	s.net.Change(func() { s.paths[[2]netip.Addr{from, to}] = path })
}

// SetPaths gives both directions between a machine and all others a fault.
func (s *Site) SetPaths(m *Machine, path simnet.Path) {
	for _, other := range s.machines {
		if other != m {
			s.SetPath(m.IP, other.IP, path)
			s.SetPath(other.IP, m.IP, path)
		}
	}
}

// Heal ends all faults of the network, and repairs the disks that are slow or full.
func (s *Site) Heal() {
	s.net.Change(func() {
		clear(s.paths)
		s.impairments = nil
	})
	for _, m := range s.machines {
		m.Disk.SyncTime.Store(int64(NormalSync))
		m.Disk.Full.Store(false)
	}
}
