package connectors

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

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

type deadLetterQuery struct {
	Kind, Name, After string
	Limit             int
}

// deadLetterCommand retries or deletes dead letters.
type deadLetterCommand struct {
	Kind, Name string
	IDs        []string // nil for all
	Retry      bool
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
	pages, err := askDeadLetters.Ask(ctx, s.cluster, "", deadLetterQuery{kind, name, cursor, limit})
	if err != nil {
		return out, err
	}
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
	command := deadLetterCommand{Kind: kind, Name: name, Retry: retry}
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

// hasOnlyLeftovers reports whether this node has dead letters of a connector that it no longer has.
func (s *Service) hasOnlyLeftovers(kind, name string) bool {
	return slices.ContainsFunc(s.cluster.Plugins.Connectors(), func(c plugins.Connector) bool {
		return c.Kind == kind && c.Name == name && c.State == plugins.StateRemoved && c.DeadLetters > 0
	})
}

func (s *Service) answerDeadLetters(q admin.Queries, own *deadletter.Store) {
	askDeadLetters.Answer(q, func(ctx context.Context, a deadLetterQuery) (*deadletter.Page, error) {
		page, err := own.List(ctx, a.Kind, a.Name, a.After, a.Limit)
		if errors.Is(err, plugins.ErrNoConnector) {
			return nil, nil
		}
		return &page, err
	})
	askRemoveDeadLetters.Answer(q, func(ctx context.Context, c deadLetterCommand) (r deadLetterResult, _ error) {
		ctx, cancel := context.WithTimeout(ctx, admin.ChangeTimeout*3/4) // so that the caller still learns the count
		defer cancel()
		remove := own.Delete
		switch {
		case c.Retry && s.hasOnlyLeftovers(c.Kind, c.Name):
			r.Found = true
			r.Error = fmt.Sprintf("node %s has no such %s, so nothing would send them; configure it first", s.cluster.NodeName(), strings.ReplaceAll(c.Kind, "_", " "))
			return r, nil
		case c.Retry:
			remove = own.Retry
		}
		n, err := remove(ctx, c.Kind, c.Name, c.IDs)
		if r.Count, r.Found = n, !errors.Is(err, plugins.ErrNoConnector); err != nil && r.Found {
			r.Error = err.Error()
		}
		return r, nil
	})
}
