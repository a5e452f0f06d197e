package connectors

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// PutSink stores a sink. If create is set, the name must not be in use. A masked secret keeps its stored value.
func (s *Rules) PutSink(ctx context.Context, sink rules.Sink, create bool) error {
	what := "sink " + sink.Name
	audit.Target(ctx, what)
	e, err := s.engine()
	if err != nil {
		return err
	}
	if err := s.checkNotInFile(ctx, what); err != nil {
		return err
	}
	store := s.cluster.Store
	err = raftstore.Update(ctx, store, raftstore.Row(raftstore.View.Sink, sink.Name), func(write context.Context, old *raftstore.Sink) error {
		sink, err := complete(sink, decodeSink(store.View(), old))
		if err != nil {
			return err
		}
		etag := currentSinkETag(store.View(), e, sink.Name)
		audit.Change(ctx, storedSink(e, sink.Name), sink.Redacted())
		if err := admin.PreconditionOf(ctx).Check(what, etag); err != nil {
			return err
		}
		if old == nil { // an interrupted deletion or an earlier release may have left the stop behind
			if err := e.ForgetStop(ctx, sink.Name); err != nil {
				return err
			}
		}
		definition, _ := json.Marshal(sink) // strings always encode
		return store.PutSink(write, sink.Name, definition, create)
	})
	return s.finish(ctx, what, err)
}

// decodeSink returns a stored definition. The result is empty if stored is nil or unreadable, so that such a sink can be replaced.
func decodeSink(v raftstore.View, stored *raftstore.Sink) (sink rules.Sink) {
	if stored == nil {
		return sink
	}
	if text, err := v.SinkDefinition(*stored); err != nil || json.Unmarshal(text, &sink) != nil {
		return rules.Sink{}
	}
	return sink
}

// complete restores the masked secrets of a sink from its old definition, and checks the result.
func complete(sink, old rules.Sink) (_ rules.Sink, err error) {
	if sink, err = sink.WithSecretsOf(old); err == nil {
		err = rules.CheckSink(sink)
	}
	return sink, invalid(err)
}

// storedSink returns a sink for the audit log, or nil.
func storedSink(e *rules.Engine, name string) any {
	if sink, exists := e.Sink(name); exists && !sink.FromFile {
		return sink.Redacted()
	}
	return nil
}

// DeleteSink deletes a stored sink, even one that a file hides. Its queued rows stay.
func (s *Rules) DeleteSink(ctx context.Context, name string) error {
	what := "sink " + name
	audit.Target(ctx, what)
	e, err := s.current(ctx)
	if err != nil {
		return err
	}
	before := storedSink(e, name)
	if strings.HasPrefix(name, rules.ConnectorPrefix) {
		return notFound(what)
	}
	if users := usersOfSinks(e)[name]; before != nil && len(users) > 0 {
		return admin.Refuse(admin.InUse, "%s is used by rule %s: delete or change the rule first", what, strings.Join(users[:min(len(users), 5)], ", "))
	}
	audit.Change(ctx, before, nil)
	if _, isStored := s.cluster.Store.View().Sink(name); !isStored && !admin.PreconditionOf(ctx).IsZero() {
		return s.finishDeletion(ctx, what, raftstore.ErrNotFound)
	}
	if err := s.finishDeletion(ctx, what, s.cluster.Store.DeleteSink(ifSinkMatches(ctx, e, name), name)); err != nil {
		return err
	}
	if s.checkNotInFile(ctx, what) != nil { // a file's sink of that name stays stopped
		return nil
	}
	return admin.StoreError(errors.Join(e.RecordDeletion(ctx, name), e.ForgetStop(ctx, name)))
}

// usersOfSinks returns the names of the rules that use each sink.
func usersOfSinks(e *rules.Engine) map[string][]string {
	users := map[string][]string{}
	for _, r := range e.Rules() {
		for _, name := range r.Sinks() {
			users[name] = append(users[name], r.Name)
		}
	}
	return users
}

func sinkFromAPI(name string, spec api.SinkSpec) (rules.Sink, error) {
	if other, given := spec.Settings["type"]; given && other != spec.Type {
		return rules.Sink{}, invalid(errors.New("the settings name another type than the sink"))
	}
	settings := map[string]string{"type": spec.Type}
	maps.Copy(settings, spec.Settings)
	name, err := pickName(name, spec.Name)
	return rules.Sink{Name: name, Description: conv.Deref(spec.Description), Settings: settings}, err
}

// SaveSink is PutSink for the Lacewing API. name is the name in the path, or "" to create a sink.
func (s *Rules) SaveSink(ctx context.Context, name string, spec api.SinkSpec) (api.Sink, error) {
	sink, err := sinkFromAPI(name, spec)
	if err == nil {
		err = s.PutSink(ctx, sink, name == "")
	}
	if err != nil {
		return api.Sink{}, err
	}
	if e, err := s.engine(); err == nil { // the response has the sink's warnings
		e.Get(sink.Name).AwaitCatalog(ctx)
	}
	return s.Sink(ctx, sink.Name)
}

// Sinks lists the stored sinks and those of this node's file, with their secrets masked.
func (s *Rules) Sinks(ctx context.Context) (api.SinkList, error) {
	out := api.SinkList{Items: []api.Sink{}}
	e, err := s.current(ctx)
	if err != nil {
		return out, err
	}
	connectors, err := s.connectors.Connectors(ctx)
	users, warnings, states := usersOfSinks(e), e.SinkWarnings(), map[string][]api.Connector{}
	for _, c := range connectors.Items {
		if c.Kind == api.KindSink {
			states[c.Name] = append(states[c.Name], c)
		}
	}
	for _, sink := range e.Sinks() {
		settings := maps.Clone(sink.Redacted().Settings)
		delete(settings, "type")
		out.Items = append(out.Items, api.Sink{
			Name: sink.Name, Type: sink.Settings["type"], Description: sink.Description, Settings: settings,
			Source: origin(sink.FromFile), Rules: orEmpty(users[sink.Name]), Nodes: orEmpty(states[sink.Name]), Warnings: warnings[sink.Name],
			Etag: sinkETag(s.cluster.Store.View(), sink.Sink),
		})
	}
	return out, err
}

// Sink returns one sink, with its secrets masked.
func (s *Rules) Sink(ctx context.Context, name string) (api.Sink, error) {
	all, err := s.Sinks(ctx)
	i := slices.IndexFunc(all.Items, func(sink api.Sink) bool { return sink.Name == name })
	if err != nil || i < 0 {
		return api.Sink{}, cmp.Or(err, notFound("sink "+name))
	}
	return all.Items[i], nil
}

// probeTimeout leaves time to respond within the deadline of a request.
const probeTimeout = 10 * time.Second

// TestSink checks from this node that a sink could write a row.
func (s *Rules) TestSink(ctx context.Context, spec api.SinkSpec) (api.SinkTestResult, error) {
	sink, err := sinkFromAPI("", spec)
	if err != nil {
		return api.SinkTestResult{}, err
	}
	return s.probe(ctx, sink)
}

func (s *Rules) probe(ctx context.Context, sink rules.Sink) (out api.SinkTestResult, err error) {
	e, err := s.current(ctx)
	if err != nil {
		return out, err
	}
	sink.Name = cmp.Or(sink.Name, "_")
	old, _ := e.Sink(sink.Name)
	if sink, err = complete(sink, old.Sink); err != nil {
		return out, err
	}
	audit.Change(ctx, nil, sink.Redacted())
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	warning, err := e.Probe(ctx, sink)
	if warning != "" {
		admin.Warn(ctx, "%s", warning)
	}
	if err != nil {
		return api.SinkTestResult{Error: new(err.Error())}, nil
	}
	return api.SinkTestResult{Ok: true}, nil
}

// SinkTypes describes the types of sinks.
func SinkTypes() (out api.SinkTypes) {
	for _, t := range rules.SinkTypes() {
		described := api.SinkType{Name: t.Name, Title: t.Title}
		for _, f := range t.Fields {
			field := api.SinkField{
				Key: f.Key, Type: string(f.Type), Description: f.Doc, Default: conv.NonZero(f.Default),
				Required: f.Required, Secret: f.Type == config.SecretT, Template: f.Template,
			}
			if len(f.Enum) > 0 {
				field.Enum = &f.Enum
			}
			described.Fields = append(described.Fields, field)
		}
		out.Items = append(out.Items, described)
	}
	return out
}
