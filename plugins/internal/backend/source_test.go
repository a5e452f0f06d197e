package backend

import (
	"context"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// rowsByName is a server whose rows do not say which of them belong to a user.
type rowsByName struct{}

func (rowsByName) FetchRules(_ context.Context, c *engine.ClientInfo) (engine.Authorizer, error) {
	rows := []acl.Rule{{Topic: "common/#"}, {Topic: "client/%c"}}
	if c.Username == "ann" {
		rows = append([]acl.Rule{{Topic: "common/secret", Deny: true}, {Topic: "own"}}, rows...)
	}
	rules := new(acl.Rules)
	for _, row := range rows {
		row.Publish = true
		if err := rules.Add(row); err != nil {
			return nil, err
		}
	}
	return rules, nil
}

func (s rowsByName) AskTopic(ctx context.Context, c *engine.ClientInfo, action engine.Action, topic string) (engine.Verdict, error) {
	rules, err := s.FetchRules(ctx, c)
	return rules.Authorize(c, action, topic), err
}

func TestServerGrantsNothingByUnverifiedUsername(t *testing.T) {
	p, _ := newPolicy(t)
	e, err := engine.New(engine.Options{})
	testkit.Must(t, err)
	defer e.Close(t.Context())
	p.env.Engine = e
	s := source{policy: p, plugin: rowsByName{}}
	for isUnverified, own := range map[bool]engine.Verdict{false: engine.Allow, true: engine.Ignore} {
		c := &engine.ClientInfo{ClientID: "c", Username: "ann", HasUsername: true, UnverifiedUsername: isUnverified}
		rules, err := ruleSource{s, rowsByName{}}.FetchRules(t.Context(), c)
		testkit.Must(t, err)
		for topic, want := range map[string]engine.Verdict{"own": own, "common/news": engine.Allow, "client/c": engine.Allow, "common/secret": engine.Deny} {
			asked, err := topicSource{s, rowsByName{}}.AskTopic(t.Context(), c, engine.ActionPublish, topic)
			if listed := rules.Authorize(c, engine.ActionPublish, topic); listed != want || asked != want || err != nil {
				t.Errorf("%s, unverified %t: got %v from the rows, and %v, %v from the service, want %v", topic, isUnverified, listed, asked, err, want)
			}
		}
	}
}
