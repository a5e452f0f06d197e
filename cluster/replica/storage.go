package replica

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

const (
	// cacheSize is how many bytes of applied entries a leader keeps in memory for followers that are a little behind.
	cacheSize = 4 << 20
	// entryOverhead is about what an entry takes in memory besides its data.
	entryOverhead = 160
)

// storage presents a log to raft. The group's lock guards it.
type storage struct {
	log    *store.Log
	logger *slog.Logger

	cache  []*pb.Entry // the newest entries, whether or not they are on disk yet
	cached int         // bytes

	readLog loglimit.Limiter
}

func toStore(e *pb.Entry) store.Entry {
	return store.Entry{Term: e.GetTerm(), Index: e.GetIndex(), Type: uint8(e.GetType()), Data: e.GetData()}
}

func toRaft(e store.Entry) *pb.Entry {
	return &pb.Entry{Term: new(e.Term), Index: new(e.Index), Type: pb.EntryType(e.Type).Enum(), Data: e.Data}
}

// remember adds e to the cache, in place of the entries from its index on.
func (s *storage) remember(e *pb.Entry) {
	for n := len(s.cache); n > 0 && s.cache[n-1].GetIndex() >= e.GetIndex(); n-- {
		s.cached -= entryOverhead + len(s.cache[n-1].GetData())
		s.cache[n-1], s.cache = nil, s.cache[:n-1]
	}
	s.cache = append(s.cache, e)
	s.cached += entryOverhead + len(e.GetData())
}

// forget drops cached entries up to index, as long as the cache is larger than keep bytes.
func (s *storage) forget(index uint64, keep int) {
	for len(s.cache) > 0 && s.cached > keep && s.cache[0].GetIndex() <= index {
		s.cached -= entryOverhead + len(s.cache[0].GetData())
		s.cache[0], s.cache = nil, s.cache[1:]
	}
}

func (s *storage) meta() (state store.LogState, m meta, err error) {
	if state = s.log.State(); state.Meta == nil {
		return state, m, errEmpty
	}
	if err := json.Unmarshal(state.Meta, &m); err != nil {
		return state, m, fmt.Errorf("read the state of the log: %w", err)
	}
	return state, m, nil
}

func (s *storage) InitialState() (*pb.HardState, *pb.ConfState, error) {
	state, m, err := s.meta()
	return &pb.HardState{Term: new(state.Term), Vote: new(state.Vote), Commit: new(state.Commit)}, m.Config.confState(), err
}

func (s *storage) Entries(lo, hi, maxSize uint64) ([]*pb.Entry, error) {
	if len(s.cache) > 0 && lo >= s.cache[0].GetIndex() {
		first := s.cache[0].GetIndex()
		entries, size := s.cache[lo-first:hi-first], uint64(0)
		for i, e := range entries {
			if size += uint64(len(e.GetData())); size > maxSize && i > 0 {
				entries = entries[:i]
				break
			}
		}
		return slices.Clone(entries), nil
	}
	stored, err := s.log.Entries(lo, hi, maxSize)
	switch {
	case isDamage(err):
		return nil, err // raft panics with it, which fails the group
	case err != nil:
		// Raft has no error for "try again". With this one it sends a snapshot, which the follower ignores.
		if !errors.Is(err, store.ErrDiscarded) {
			if _, ok := s.readLog.AllowAt(time.Now(), time.Minute); ok {
				s.logger.Warn("cannot read the journal", "err", err)
			}
		}
		return nil, raft.ErrCompacted
	}
	entries := make([]*pb.Entry, len(stored))
	for i, e := range stored {
		entries[i] = toRaft(e)
	}
	return entries, nil
}

func (s *storage) Term(index uint64) (uint64, error) {
	if term, ok := s.log.Term(index); ok {
		return term, nil
	}
	if first, _ := s.log.Bounds(); index < first {
		return 0, raft.ErrCompacted
	}
	return 0, raft.ErrUnavailable
}

func (s *storage) LastIndex() (uint64, error) {
	_, last := s.log.Bounds()
	return last, nil
}

func (s *storage) FirstIndex() (uint64, error) {
	first, _ := s.log.Bounds()
	return first + 1, nil
}

func (s *storage) Snapshot() (*pb.Snapshot, error) {
	if s.log.Converting() {
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	state, m, err := s.meta()
	return &pb.Snapshot{
		Data:     encode(snapshot{m.Config, m.Needs, state.Base.Position}),
		Metadata: &pb.SnapshotMetadata{Index: new(state.Base.Index), Term: new(state.Base.Term), ConfState: m.Config.confState()},
	}, err
}

// raftLogger passes raft's messages to a logger. The group logs what operators need, so most of them are debug output.
type raftLogger struct{ log *slog.Logger }

func (l raftLogger) print(level slog.Level, format string, v []any) {
	if l.log.Enabled(background, level) {
		l.log.Log(background, level, "raft", "detail", fmt.Sprintf(format, v...))
	}
}

func (l raftLogger) Debug(...any)                     {}
func (l raftLogger) Debugf(string, ...any)            {}
func (l raftLogger) Info(v ...any)                    { l.Infof("%s", fmt.Sprint(v...)) }
func (l raftLogger) Infof(format string, v ...any)    { l.print(slog.LevelDebug, format, v) }
func (l raftLogger) Warning(v ...any)                 { l.Infof("%s", fmt.Sprint(v...)) }
func (l raftLogger) Warningf(format string, v ...any) { l.Infof(format, v...) }
func (l raftLogger) Error(v ...any)                   { l.Errorf("%s", fmt.Sprint(v...)) }
func (l raftLogger) Errorf(format string, v ...any)   { l.print(slog.LevelError, format, v) }
func (l raftLogger) Fatal(v ...any)                   { l.Panic(v...) }
func (l raftLogger) Fatalf(format string, v ...any)   { l.Panicf(format, v...) }
func (l raftLogger) Panic(v ...any)                   { panic(fmt.Sprint(v...)) }
func (l raftLogger) Panicf(format string, v ...any)   { panic(fmt.Sprintf(format, v...)) }

var (
	_ raft.Storage = (*storage)(nil)
	_ raft.Logger  = raftLogger{}
)
