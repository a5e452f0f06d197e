package backup

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// progressInterval is the time between two log lines about a running backup.
const progressInterval = 5 * time.Second

// The stages of a backup before the file is written.
const (
	stageNodes    = "waiting for the leader and for all nodes"
	stageLinks    = "waiting for the messages between nodes"
	stageSnapshot = "copying the sessions and messages in memory"
)

// progress says how far a backup is that this node coordinates. It is safe for concurrent use.
type progress struct {
	end func()       // stops reporting it
	log *slog.Logger // for its result, which is visible wherever its progress was; valid after end

	mu          sync.Mutex
	stage       string // "" while the file is written
	bytes       int64
	done, total engine.BackupCounts // only Sessions and Retained are set
}

// beginProgress reports a backup in the log and in [Service.DescribeProgress].
func (s *Service) beginProgress() *progress {
	p := &progress{stage: stageNodes, log: s.o.Cluster.Log}
	ctx, cancel := context.WithCancel(context.Background())
	var logging sync.WaitGroup
	logging.Go(func() {
		for periodic.Sleep(ctx, progressInterval) {
			p.log = s.o.ProgressLog
			p.log.Info("backup in progress", "progress", p.String())
		}
	})
	p.end = func() {
		cancel()
		logging.Wait()
		s.mu.Lock()
		defer s.mu.Unlock()
		s.running = slices.DeleteFunc(s.running, func(other *progress) bool { return other == p })
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running = append(s.running, p)
	return p
}

// DescribeProgress returns a sentence for each backup or restore that the node is working on.
func (s *Service) DescribeProgress() (lines []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.running {
		lines = append(lines, "A full backup is in progress: "+p.String())
	}
	if lines == nil && len(s.jobs) > 0 {
		lines = append(lines, "The node takes part in a full backup or a restore")
	}
	return lines
}

func (p *progress) setStage(stage string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stage = stage
}

// beginWriting takes the totals from the nodes' replies to stepContents. They are counted just after the snapshot, so
// they are estimates.
func (p *progress) beginWriting(contents []reply) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stage = ""
	for _, r := range contents {
		p.total.Sessions += r.Counts.Sessions
		p.total.Retained = max(p.total.Retained, r.Counts.Retained) // every node has all of them
	}
}

func (p *progress) addBytes(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.bytes += int64(n)
}

func (p *progress) addItem(x *engine.BackupItem) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch x.Kind {
	case engine.BackupSession:
		if !x.IsWill() {
			p.done.Sessions++
		}
	case engine.BackupRetained:
		p.done.Retained++
	}
}

func (p *progress) String() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stage != "" {
		return p.stage
	}
	return fmt.Sprintf("%d MB written, with %d of %d retained messages and %d of %d sessions", p.bytes>>20,
		p.done.Retained, max(p.done.Retained, p.total.Retained), p.done.Sessions, max(p.done.Sessions, p.total.Sessions))
}
