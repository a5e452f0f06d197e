package connectors

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/deadletter"
)

const (
	askDeadLetters       admin.Query[deadLetterQuery, *deadletter.Page]   = "connector.dead_letters"
	askRemoveDeadLetters admin.Query[deadLetterCommand, deadLetterResult] = "connector.dead_letters.remove"
)

// listTimeout is how long a node that still answers other calls may take for a page. Its first one since a start reads all its dead letters.
const listTimeout = 13 * time.Second

type deadLetterQuery struct {
	Kind, Name, After string
	Limit             int
}

// deadLetterCommand retries or deletes dead letters.
type deadLetterCommand struct {
	Kind, Name string
	IDs        []string // nil for all
	Retry      bool
	// ToNewDestination is unknown to release 0.13.0, which retries all of its dead letters.
	ToNewDestination bool `json:",omitempty"`
}

// deadLetterResult is one node's result of a deadLetterCommand. A node can fail after it has handled some.
type deadLetterResult struct {
	Found bool
	Count int
	Error string
}

func noConnector(kind, name string) error {
	return &admin.Error{Kind: admin.ObjectNotFound, Subject: name, Message: "no such " + strings.ReplaceAll(kind, "_", " ")}
}

// DeadLetters returns a page of a connector's dead letters from all nodes, oldest first. Errors: ObjectNotFound.
func (s *Service) DeadLetters(ctx context.Context, kind, name, cursor string, limit int) (api.DeadLetters, error) {
	limit = cmp.Or(limit, 50)
	out := api.DeadLetters{Items: []api.DeadLetter{}}
	results, err := admin.Gather(ctx, s.cluster, s.cluster.Nodes(), listTimeout, func(ctx context.Context, n admin.Node) (admin.Of[*deadletter.Page], error) {
		page, err := askDeadLetters.Await(ctx, s.cluster, n.Name(), deadLetterQuery{kind, name, cursor, limit})
		return admin.Of[*deadletter.Page]{Node: n.Name(), Value: page}, err
	})
	if err != nil {
		return out, err
	}
	pages := conv.Map(results, func(r admin.NodeResult[admin.Of[*deadletter.Page]]) admin.Of[*deadletter.Page] { return r.Value })
	pages = slices.DeleteFunc(pages, func(p admin.Of[*deadletter.Page]) bool { return p.Value == nil })
	if len(pages) == 0 {
		return out, noConnector(kind, name)
	}
	var all []admin.Of[deadletter.Letter]
	end := "" // beyond this key, a node has dead letters that it has not sent
	for _, p := range pages {
		out.Total += p.Value.Total
		for _, d := range p.Value.Items {
			all = append(all, admin.Of[deadletter.Letter]{Node: p.Node, Value: d})
		}
		if n := len(p.Value.Items); p.Value.More && n > 0 {
			last := p.Value.Items[n-1].Key()
			end = min(cmp.Or(end, last), last)
		}
	}
	slices.SortFunc(all, func(a, b admin.Of[deadletter.Letter]) int { return cmp.Compare(a.Value.Key(), b.Value.Key()) })
	for i, of := range all {
		d := &of.Value
		row := api.DeadLetter{
			Id: d.ID, Node: of.Node, At: d.At.UTC(), ReceivedAt: d.ReceivedAt.UTC(), Reason: d.Reason, Topic: d.Topic, Qos: d.QoS,
			Retain: d.Retain, From: conv.NonZero(d.From), Rule: conv.NonZero(d.Rule), Payload: append([]byte{}, d.Payload...), Size: d.Size,
			Destination: d.Destination, OtherDestination: d.OtherDestination,
		}
		if len(d.Input) > 0 {
			row.Input = &d.Input
		}
		out.Items = append(out.Items, row)
		if d.Key() == end || i+1 == limit && i+1 < len(all) {
			out.Next = new(d.Key())
			break
		}
	}
	return out, nil
}

// RemoveDeadLetters retries or deletes a connector's dead letters on all nodes. Errors: BadParam, ObjectNotFound,
// Conflict.
func (s *Service) RemoveDeadLetters(ctx context.Context, kind, name string, which api.DeadLetterSelection, retry bool) (out api.DeadLetterCount, err error) {
	command := deadLetterCommand{Kind: kind, Name: name, Retry: retry, ToNewDestination: which.ToNewDestination}
	if ids := conv.Deref(which.Ids); len(ids) > 0 {
		command.IDs = ids
	}
	if conv.Deref(which.All) == (command.IDs != nil) {
		return out, &admin.Error{Kind: admin.BadParam, Message: "specify either ids or all"}
	}
	results, err := askRemoveDeadLetters.TellAll(ctx, s.cluster, command)
	found, failure := false, ""
	for _, r := range results {
		out.Count, found, failure = out.Count+r.Count, found || r.Found, cmp.Or(failure, r.Error)
	}
	switch {
	case err != nil:
		return out, err
	case !found:
		return out, noConnector(kind, name)
	case failure != "":
		return out, &admin.Error{Kind: admin.Conflict, Message: fmt.Sprintf("stopped after %d dead letters: %s", out.Count, failure)}
	case out.Count == 0 && command.IDs != nil:
		return out, &admin.Error{Kind: admin.ObjectNotFound, Subject: command.IDs[0], Message: "no such dead letter"}
	}
	return out, nil
}

// checkConfigured returns an error if this node has dead letters of a connector that it no longer has.
func (s *Service) checkConfigured(kind, name string) error {
	for _, c := range s.cluster.Plugins.Connectors() {
		if c.Kind == kind && c.Name == name && c.State == plugins.StateRemoved && c.DeadLetters > 0 {
			return fmt.Errorf("node %s has no such %s, so nothing would send them; configure it first", s.cluster.NodeName(), strings.ReplaceAll(kind, "_", " "))
		}
	}
	return nil
}

func (s *Service) answerDeadLetters(q admin.Queries, own *deadletter.Store) {
	askDeadLetters.Answer(q, func(ctx context.Context, a deadLetterQuery) (*deadletter.Page, error) {
		page, err := own.List(ctx, a.Kind, a.Name, a.After, a.Limit)
		if errors.Is(err, plugins.ErrNoConnector) {
			return nil, nil
		} else if errors.Is(err, context.DeadlineExceeded) {
			return nil, admin.NodeDownError(s.cluster.NodeName(), errors.New("it has not yet read all its dead letters; repeat the request to continue"))
		}
		return &page, err
	})
	askRemoveDeadLetters.Answer(q, func(ctx context.Context, c deadLetterCommand) (r deadLetterResult, _ error) {
		ctx, cancel := context.WithTimeout(ctx, admin.ChangeTimeout*3/4) // so that the caller still learns the count
		defer cancel()
		var err error
		if !c.Retry {
			r.Count, err = own.Delete(ctx, c.Kind, c.Name, c.IDs)
		} else if err = s.checkConfigured(c.Kind, c.Name); err == nil {
			r.Count, err = own.Retry(ctx, c.Kind, c.Name, c.IDs, c.ToNewDestination)
		}
		if r.Found = !errors.Is(err, plugins.ErrNoConnector); err != nil && r.Found {
			r.Error = err.Error()
		}
		return r, nil
	})
}
