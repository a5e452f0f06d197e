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

	Unchecked []string // what the result still depends on
	// UncheckedOfRules is what the results of the rules depend on. It does not matter to a subscriber of the message itself.
	UncheckedOfRules []string
	Targets          []target
	HasTargets       bool    // the node has looked for them, which release 0.13.0 does not
	Republished      []probe // what rules publish because of the message
	HasUnknownRoutes bool    // the message may reach other receivers than those that were found

	// These fields stay on the publisher's node.
	payload        []byte
	hasPayload     bool
	isConnected    bool               // the publisher is
	publisher      *engine.ClientInfo // nil if there is none
	rulesExplained int
	isCutOff       bool // the publisher may be on a node that does not answer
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
	// IsCount asks for the number of clients. Without it, that number includes the bridges, as a caller of release 0.13.0 expects.
	IsCount bool `json:",omitempty"`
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

// skip appends a step that could not be checked. unchecked names what it depends on.
func (w *messagePath) skip(x *Explainer, stage api.StepStage, client, unchecked, format string, args ...any) *api.Step {
	w.Unchecked = addOnce(w.Unchecked, unchecked)
	return w.step(x, stage, api.StepOutcomeUnsure, client, format, args...)
}

func addOnce(list []string, s string) []string {
	if slices.Contains(list, s) {
		return list
	}
	return append(list, s)
}

// countOf returns a number with a noun that has a regular plural.
func countOf(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

func sprintfPtr(format string, args ...any) *string {
	s := fmt.Sprintf(format, args...)
	return &s
}

// summarize returns the step that ends the path or makes it unsure after the login, or else the topic on which the message is published.
func (w *messagePath) summarize() string {
	for _, s := range slices.Backward(w.Steps) {
		if s.Outcome == api.StepOutcomeEnds || s.Outcome == api.StepOutcomeUnsure && s.Stage != api.StepStageLogin {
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
