package explain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// messagePath is the explanation so far.
type messagePath struct {
	Steps []api.Step
	Ended bool
	Sure  bool // false if the outcome cannot be predicted
	Later bool // the message is queued or delayed somewhere

	Offline bool // the receiver has a session, but no connection

	Message probe
	Reach   engine.Reach
}

// probe is the hypothetical message, as it is passed between nodes.
type probe struct {
	Topic    string
	QoS      packet.QoS
	Retain   bool
	Size     int
	From     string // publisher's client ID, or "" for any
	Crossed  bool   // the message was forwarded by another node
	Receiver string // receiver's client ID, or ""
	Peer     string // ID of the receiver's node, or "" for the queried node
}

// message returns the probe as it would be published now.
func (c probe) message(e *engine.Engine) engine.Message {
	return engine.Message{Topic: c.Topic, QoS: c.QoS, Retain: c.Retain, From: c.From, At: e.ClusterTime(time.Now())}
}

// step appends a step. client is the ID of the client that it concerns, or "".
func (w *messagePath) step(x *Explainer, stage api.StepStage, outcome api.StepOutcome, client, format string, args ...any) *api.Step {
	s := api.Step{Stage: stage, Outcome: outcome, Message: fmt.Sprintf(format, args...), Node: &x.o.Node}
	if client != "" {
		s.ClientId = &client
	}
	switch outcome {
	case api.StepOutcomeEnds:
		w.Ended = true
	case api.StepOutcomeUnsure:
		w.Sure = false
	}
	w.Steps = append(w.Steps, s)
	return &w.Steps[len(w.Steps)-1]
}

func sprintfPtr(format string, args ...any) *string {
	s := fmt.Sprintf(format, args...)
	return &s
}

// summarize returns the step that ends the path or makes it unsure, or else the topic on which the message is published.
func (w *messagePath) summarize() string {
	for _, s := range slices.Backward(w.Steps) {
		if s.Outcome == api.StepOutcomeEnds || s.Outcome == api.StepOutcomeUnsure {
			return s.Message
		}
	}
	return fmt.Sprintf("the client may publish to %s", w.Message.Topic)
}

const testLoginAdvice = "test the topic with the client's credentials and address: lacewing ctl auth test"

// adviceFor returns the advice for a denial, which is ofRules unless no rule could allow the topic.
func adviceFor(steps []engine.AccessStep, ofRules string) *string {
	if len(steps) == 1 && steps[0].Name == "tenants" {
		return new("the topics of a tenant begin with $tenant/NAME/, and no rule opens them to others or lets its clients leave them")
	}
	return &ofRules
}

// ruleOf names the ACL source that decided, or the exact rule if the source reports it.
func ruleOf(steps []engine.AccessStep) *string {
	if len(steps) == 0 {
		return new("the client is a superuser, or its zone does not check access rules")
	}
	s := steps[len(steps)-1]
	switch {
	case s.Rule != "":
		return &s.Rule
	case s.ByLogin:
		return new("the rules returned by the client's login")
	}
	return new(cmp.Or(s.Name, "mqtt.acl_nomatch"))
}

// joinFew joins the first three names and counts the rest.
func joinFew(names []string) string {
	if more := len(names) - 3; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:3], ", "), more)
	}
	return strings.Join(names, ", ")
}

// timeLayout is the format of times in step messages.
const timeLayout = "2006-01-02 15:04:05 MST"
