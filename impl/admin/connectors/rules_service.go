package connectors

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/streams"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Rules manages rules and sinks. It is safe for concurrent use.
//
// A change is checked on the node that receives it, stored through raft, and awaited on every reachable node. Counters,
// errors and trials are local to each node, and are merged here.
//
// Its errors are of type *admin.Error, except that a statement that does not compile gives a *rulesql.SyntaxError. The
// kinds are BadParam for an invalid definition, ObjectNotFound for an unknown name, Conflict, and
// Retryable.
type Rules struct {
	cluster    *admin.Cluster
	connectors *Service
	streams    *streams.Service
}

// The queries between nodes.
const (
	askRefresh    admin.Query[struct{}, bool]                 = "rules.refresh"
	askStats      admin.Query[string, map[string]rules.Stats] = "rules.stats"
	askFiles      admin.Query[struct{}, digests]              = "rules.files"
	askStartTrial admin.Query[trialStart, bool]               = "rules.trial.start"
	askReadTrial  admin.Query[trialRead, trialReport]         = "rules.trial.read"

	askValidations admin.Query[struct{}, []rules.ValidationStats] = "rules.validations"
)

// NewRules returns a Rules, and registers its queries.
func NewRules(connectors *Service, recorded *streams.Service) *Rules {
	s, q := &Rules{connectors.cluster, connectors, recorded}, connectors.cluster.Queries
	askRefresh.Answer(q, func(ctx context.Context, _ struct{}) (bool, error) {
		_, err := s.current(ctx)
		return true, err
	})
	answer(s, q, askStats, func(e *rules.Engine, name string) (map[string]rules.Stats, error) { return e.Stats(name), nil })
	answer(s, q, askFiles, func(e *rules.Engine, _ struct{}) (digests, error) { return e.FileDigests(), nil })
	answer(s, q, askValidations, func(e *rules.Engine, _ struct{}) ([]rules.ValidationStats, error) { return e.Validations(), nil })
	answer(s, q, askStartTrial, startTrial)
	answer(s, q, askReadTrial, readTrial)
	return s
}

// answer registers a query that needs the rule engine.
func answer[A, R any](s *Rules, q admin.Queries, name admin.Query[A, R], f func(*rules.Engine, A) (R, error)) {
	name.Answer(q, func(_ context.Context, args A) (r R, err error) {
		e, err := s.engine()
		if err != nil {
			return r, err
		}
		return f(e, args)
	})
}

func (s *Rules) engine() (*rules.Engine, error) {
	if e := rules.Of(s.cluster.Plugins); e != nil {
		return e, nil
	}
	return nil, admin.NodeDownError(s.cluster.NodeName(), errors.New("its rule engine is not running"))
}

// current returns the rule engine once it has all acknowledged changes. Without a leader it has those that this node knows.
func (s *Rules) current(ctx context.Context) (*rules.Engine, error) {
	e, err := s.engine()
	if err != nil {
		return nil, err
	}
	if !s.cluster.Store.Sync(ctx) {
		admin.NoteStale(ctx)
	}
	e.Refresh()
	return e, nil
}

// finish translates the result of a write, and waits until the reachable nodes have applied a successful one.
func (s *Rules) finish(ctx context.Context, what string, err error) error {
	switch {
	case err == nil:
		_, err = askRefresh.TellAll(ctx, s.cluster, struct{}{})
		return err
	case errors.Is(err, raftstore.ErrExists):
		return admin.Refuse(admin.AlreadyExists, "%s already exists", what)
	case errors.Is(err, raftstore.ErrNotFound):
		return notFound(what)
	case errors.Is(err, raftstore.ErrLimit):
		return admin.Refuse(admin.LimitReached, "a cluster may have at most %d rules and %d sinks", raftstore.MaxRules, raftstore.MaxSinks)
	case errors.Is(err, raftstore.ErrOlderNode):
		return admin.Refuse(admin.UpgradeRequired, "%v", err)
	case errors.Is(err, raftstore.ErrSinkInUse):
		return admin.Refuse(admin.InUse, "%v", err)
	}
	return admin.StoreError(err)
}

func refuse(format string, args ...any) error {
	return &admin.Error{Kind: admin.Conflict, Message: fmt.Sprintf(format, args...)}
}

func notFound(what string) error {
	return &admin.Error{Kind: admin.ObjectNotFound, Message: what + " does not exist"}
}

// invalid classifies the error of a check. It returns nil for nil.
func invalid(err error) error {
	if _, syntax := errors.AsType[*rulesql.SyntaxError](err); err == nil || syntax {
		return err
	}
	return &admin.Error{Kind: admin.BadParam, Message: err.Error()}
}

// checkNotInFile returns an error if the configuration of any reachable node defines what, such as "rule readings".
func (s *Rules) checkNotInFile(ctx context.Context, what string) error {
	files, err := askFiles.Ask(ctx, s.cluster, "", struct{}{})
	if i := slices.IndexFunc(files, func(f admin.Of[digests]) bool { return f.Value[what] != nil }); i >= 0 {
		return admin.Refuse(admin.ReadOnly, "%s is defined in the configuration file of node %s, so it is read-only: change the file and reload it", what, files[i].Node)
	}
	return err
}

// orEmpty returns a list that is encoded as [] instead of null.
func orEmpty[T any](list []T) []T { return append([]T{}, list...) }
