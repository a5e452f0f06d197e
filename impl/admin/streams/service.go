// Package streams manages the streams of recorded messages, and queries them. The engine stores the messages. This package
// tells it which streams exist, from the node's configuration and the replicated metadata.
//
// Most of its tests need a whole node, and are in conformance/features.
package streams

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/longlock"
)

// Service manages the streams of a cluster. It is safe for concurrent use.
//
// Its errors are of type *admin.Error. The kinds are BadParam for invalid input, ObjectNotFound for an unknown name,
// Conflict, Quota for too many queries, NodeDown and Retryable.
type Service struct {
	cluster *admin.Cluster
	engine  engine.Streams
	ready   func() error
	catalog atomic.Pointer[catalog] // the latest result of definitions
	wake    chan struct{}           // has room for one signal

	queries, polls slots
	followers      admin.Places
	refused        atomic.Int64

	mu        longlock.Mutex // serializes the calls to engine.Define, and guards the fields below
	defined   *catalog       // what the engine has; nil before the first call
	suspended bool
	blocked   error // why the last Refresh has failed
}

// The queries between nodes.
const (
	askRefresh admin.Query[struct{}, bool]                            = "streams.refresh"
	askFiles   admin.Query[struct{}, []Definition]                    = "streams.files"
	askReaders admin.Query[struct{}, map[string]engine.StreamReaders] = "streams.readers"
)

// New returns a Service, and registers its queries. ready returns an error while the node must not create streams,
// because it cannot coordinate that with the other nodes yet.
func New(c *admin.Cluster, ready func() error) *Service {
	s := &Service{
		cluster: c, engine: c.Engine.Streams(), ready: ready, wake: make(chan struct{}, 1),
		queries: make(slots, maxQueries), polls: make(slots, maxPolls),
	}
	s.catalog.Store(&catalog{})
	askRefresh.Answer(c.Queries, func(ctx context.Context, _ struct{}) (bool, error) {
		if err := s.Refresh(ctx); err != nil {
			return false, unavailable("node %s cannot apply the streams: %v", c.NodeName(), err)
		}
		return true, nil
	})
	askFiles.Answer(c.Queries, func(context.Context, struct{}) ([]Definition, error) { return s.definitions().file, nil })
	askDisk.Answer(c.Queries, s.diskSizes)
	askReaders.Answer(c.Queries, func(context.Context, struct{}) (map[string]engine.StreamReaders, error) {
		return s.engine.Readers(), nil
	})
	return s
}

// definitions returns the definitions that this node knows. They may be stale.
func (s *Service) definitions() *catalog {
	file, stored, c := readFile(s.cluster.Config()), s.cluster.Store.View().Streams(), s.catalog.Load()
	isIdentical := func(a, b Definition) bool { return a.MaxAge == b.MaxAge && a.MaxSize == b.MaxSize && isSame(a, b) }
	if !slices.EqualFunc(c.file, file, isIdentical) || !slices.EqualFunc(c.stored, stored, isIdentical) {
		c = merge(file, stored)
		s.catalog.Store(c)
	}
	return c
}

// Covering returns the name of the stream that records all messages of the filters.
func (s *Service) Covering(filters ...string) (name string, ok bool) {
	name = s.definitions().covering(filters...)
	return name, name != ""
}

// Translate gives an error of the engine about the named stream its kind.
func Translate(name string, err error) error {
	switch {
	case errors.Is(err, engine.ErrNoStream):
		return admin.Fail(admin.ObjectNotFound, "stream "+name+" does not exist")
	case errors.Is(err, engine.ErrStreamUnavailable), errors.Is(err, context.DeadlineExceeded), errors.Is(err, engine.ErrClosed):
		return unavailable("stream %s is unavailable, because a node is down or the stream is moving; try again", name)
	case errors.Is(err, engine.ErrStore):
		return unavailable("stream %s: %v", name, err)
	case errors.Is(err, engine.ErrQuota):
		return admin.Refuse(admin.LimitReached, "stream %s: %v", name, err)
	}
	return err
}

func invalid(format string, args ...any) error {
	return admin.Fail(admin.BadParam, fmt.Sprintf(format, args...))
}

func refuse(format string, args ...any) error {
	return admin.Fail(admin.Conflict, fmt.Sprintf(format, args...))
}

func unavailable(format string, args ...any) error {
	return admin.Fail(admin.NodeDown, fmt.Sprintf(format, args...))
}
