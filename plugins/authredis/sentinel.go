package authredis

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/gomodule/redigo/redis"
)

const (
	// sentinelInterval is the time between two lookups at one sentinel.
	sentinelInterval = time.Second
	// answerGrace is how long the first lookup waits for further servers after one has answered.
	answerGrace = 300 * time.Millisecond
)

// sentinels is the master that a group of sentinels names. All of them are asked independently, so a silent one delays
// nothing, and one that has missed a failover is overruled.
type sentinels struct {
	pools      *pools
	dialer     dialer
	log        *slog.Logger
	name       string // of the master
	configured []string
	ready      chan struct{} // closed when the first lookup has ended
	setReady   func()

	mu      sync.Mutex    // guards the fields below, and the known sentinels
	known   []*sentinel   // the configured ones, followed by those that they name
	master  string        // "" until a sentinel has answered
	changed chan struct{} // closed and replaced when master changes
}

// sentinel is what is known about one sentinel.
type sentinel struct {
	address string
	last    opinion // its latest answer; zero if it has never answered
	err     error   // of the latest lookup
}

// opinion is the answer of a sentinel. Only master is certain to be set, because access rules may deny the other commands.
type opinion struct {
	master string
	epoch  int64    // the config-epoch, which each failover increases
	peers  []string // the other sentinels
	listed bool     // whether peers is known
	quorum bool     // whether it is in contact with a majority of the sentinels, and so learns of failovers
}

func newSentinels(p *pools, d dialer, log *slog.Logger, name string, configured []string) *sentinels {
	s := &sentinels{pools: p, dialer: d, log: log, name: name, configured: configured, ready: make(chan struct{}), changed: make(chan struct{})}
	s.setReady = sync.OnceFunc(func() { close(s.ready) })
	return s
}

// follow keeps the master's address current until ctx ends.
func (s *sentinels) follow(ctx context.Context) {
	var watchers sync.WaitGroup
	defer watchers.Wait()
	var watch func(*sentinel)
	add := func(addresses []string) {
		for _, one := range s.add(addresses) {
			watchers.Go(func() { watch(one) })
		}
	}
	watch = func(one *sentinel) {
		var conn redis.Conn
		for {
			o, err := s.ask(ctx, one.address, &conn)
			if add(o.peers); ctx.Err() != nil || !s.record(one, o, err) {
				break
			}
			select {
			case <-ctx.Done():
			case <-time.After(sentinelInterval):
			}
		}
		if conn != nil {
			conn.Close()
		}
	}
	add(s.configured)
}

// add returns the sentinels that were not known yet.
func (s *sentinels) add(addresses []string) (added []*sentinel) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, address := range addresses {
		if !slices.ContainsFunc(s.known, func(one *sentinel) bool { return one.address == address }) {
			one := &sentinel{address: address}
			s.known, added = append(s.known, one), append(added, one)
		}
	}
	return added
}

// ask looks up the master at one sentinel. It reuses *conn, which it replaces if it is nil or broken.
func (s *sentinels) ask(ctx context.Context, address string, conn *redis.Conn) (o opinion, err error) {
	if *conn == nil {
		if *conn, err = s.dialer.dial(ctx, address); err != nil {
			return o, err
		}
	}
	query := func(command string) (any, error) { return redis.DoContext(*conn, ctx, "SENTINEL", command, s.name) }
	// The epoch is read first, so that an old address never gets a new epoch. The address in the same reply is of no use,
	// because it stays the old one until the end of a failover.
	fields, _ := redis.StringMap(query("master"))
	o.epoch, _ = strconv.ParseInt(fields["config-epoch"], 10, 64)
	master, err := redis.Strings(query("get-master-addr-by-name"))
	if errors.Is(err, redis.ErrNil) || err == nil && len(master) != 2 {
		err = fmt.Errorf("no master is named %q: check auth.redis.sentinel", s.name)
	}
	if err != nil {
		if broken := (*conn).Err(); broken != nil {
			err = broken
		}
		(*conn).Close()
		*conn = nil
		return opinion{}, err
	}
	o.master = net.JoinHostPort(master[0], master[1])
	peers, err := redis.Values(query("sentinels"))
	inContact := 1
	for _, peer := range peers {
		if fields, err := redis.StringMap(peer, nil); err == nil {
			o.peers = append(o.peers, net.JoinHostPort(fields["ip"], fields["port"]))
			if !strings.Contains(fields["flags"], "s_down") {
				inContact++
			}
		}
	}
	o.listed, o.quorum = err == nil, err == nil && 2*inContact > len(o.peers)+1
	return o, nil
}

// record stores the result of a lookup, and chooses the master. It returns false for a sentinel that has left the group.
func (s *sentinels) record(one *sentinel, o opinion, err error) (member bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil && one.err == nil {
		s.log.Warn("Redis sentinel failed", "sentinel", one.address, "err", err)
	}
	if one.err = err; err == nil {
		one.last = o
	}
	lists := func(other *sentinel) bool { return other.err == nil && other.last.listed }
	names := func(other *sentinel) bool { return lists(other) && slices.Contains(other.last.peers, one.address) }
	member = err == nil || slices.Contains(s.configured, one.address) || slices.ContainsFunc(s.known, names) || !slices.ContainsFunc(s.known, lists)
	if !member {
		s.known = slices.DeleteFunc(s.known, func(other *sentinel) bool { return other == one })
	}
	if master := chooseMaster(s.known, s.master); master != s.master {
		if s.master == "" {
			time.AfterFunc(answerGrace, s.setReady)
		}
		s.master = master
		close(s.changed)
		s.changed = make(chan struct{})
		s.pools.closeExcept(func(address string) bool { return address == master })
	}
	if !slices.ContainsFunc(s.known, func(other *sentinel) bool { return other.err == nil && other.last.master == "" }) {
		s.setReady()
	}
	return member
}

// chooseMaster returns the master with the highest epoch. Among equals it prefers the one with the most votes, and then the
// current one. The last answers of failed sentinels count too, unless a working one has a quorum: a minority must not lead
// back to an old master, but a group that has been set up again starts at epoch 0.
func chooseMaster(known []*sentinel, current string) string {
	quorum := slices.ContainsFunc(known, func(one *sentinel) bool { return one.err == nil && one.last.quorum })
	votes, epoch := map[string]int{}, int64(0)
	for _, one := range known {
		if one.last.master == "" || quorum && one.err != nil || one.last.epoch < epoch {
			continue
		}
		if one.last.epoch > epoch {
			epoch = one.last.epoch
			clear(votes)
		}
		votes[one.last.master]++
	}
	for _, one := range known {
		if votes[one.last.master] > votes[current] {
			current = one.last.master
		}
	}
	return current
}

// problem returns why a failover would go unnoticed, or nil.
func (s *sentinels) problem() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var causes []string
	for _, one := range s.known {
		switch {
		case one.err != nil:
			causes = append(causes, fmt.Sprintf("sentinel %s: %v", one.address, one.err))
		case one.last.listed && !one.last.quorum:
			causes = append(causes, "sentinel "+one.address+" has lost contact with the majority of the sentinels")
		case one.last.master != "":
			return nil
		}
	}
	if causes == nil {
		return nil // the first lookup is in progress
	}
	return errors.New(strings.Join(causes, "; "))
}

// current returns the master, and a channel that is closed when another one takes its place.
func (s *sentinels) current(ctx context.Context) (single, <-chan struct{}, error) {
	select {
	case <-s.ready:
	case <-ctx.Done():
		return single{}, nil, fmt.Errorf("no sentinel has answered: %w", ctx.Err())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.master == "" { // so all have failed
		return single{}, nil, fmt.Errorf("sentinel %s: %w", s.known[0].address, s.known[0].err)
	}
	return single{s.pools, s.master}, s.changed, nil
}

func (s *sentinels) send(ctx context.Context, requests []request) []reply {
	master, _, err := s.current(ctx)
	if err != nil {
		return failAll(requests, err)
	}
	return master.send(ctx, requests)
}

// ping checks the master. After a failover it checks the new one at once, without waiting for the old one.
func (s *sentinels) ping(ctx context.Context) error {
	for {
		master, changed, err := s.current(ctx)
		if err != nil {
			return err
		}
		result := make(chan error, 1)
		go func() { result <- master.ping(ctx) }() // it ends at the deadline, or when the plugin stops
		select {
		case <-changed:
			continue
		case err = <-result:
		}
		if err == nil {
			return nil
		}
		if problem := s.problem(); problem != nil {
			return fmt.Errorf("master %s: %w; a failover cannot be followed: %v", master.address, err, problem)
		}
		return fmt.Errorf("master %s: %w", master.address, err)
	}
}

// unique joins lists of addresses in order, without repetitions.
func unique(lists ...[]string) (all []string) {
	for _, address := range slices.Concat(lists...) {
		if !slices.Contains(all, address) {
			all = append(all, address)
		}
	}
	return all
}
