package rules

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/plugins/rules/internal/sink"
)

// Rule defines a rule. It is stored as JSON, so the names of its fields must not change.
type Rule struct {
	Name        string `json:"name"`
	SQL         string `json:"sql"`
	Dialect     int    `json:"dialect"` // 3, 4 or 5
	Description string `json:"description,omitempty"`
	Disabled    bool   `json:"disabled,omitempty"`
	// UndefinedAsText marks a rule of EMQ or EMQX. It writes an undefined value as "undefined" in JSON and in a republished topic, and does
	// not escape the values in a republished payload.
	UndefinedAsText bool `json:"undefined_as_text,omitempty"`
	// KeepStrings makes templates write a string in JSON as a string, unless it is the payload or a result of json_encode.
	// Otherwise they insert any string that is valid JSON as it is, which imported rules and those of release 0.2.0 rely on.
	KeepStrings bool `json:"keep_strings,omitempty"`
	// DeadLetters stores the inputs on which the statement or a republish action fails.
	DeadLetters bool `json:"dead_letters,omitempty"`
	// DeadLetterLimit, unless it is 0, is the number of dead letters on one node beyond which the oldest is dropped. A rule with a limit
	// rejects no message for the sake of its dead letters.
	DeadLetterLimit int      `json:"dead_letter_limit,omitempty"`
	Actions         []Action `json:"actions,omitempty"`
	// Created is when the rule began to run. It is zero for a rule of a file, and for one that an earlier release has stored.
	Created time.Time `json:"created,omitzero"`
}

// DefaultDeadLetterLimit is the DeadLetterLimit of a rule that has dead letters by default. A rule on # may fail for most messages.
const DefaultDeadLetterLimit = 10_000

// HasDeadLettersByDefault reports whether the rule keeps its failed inputs unless its author decides otherwise.
func (r Rule) HasDeadLettersByDefault() bool { return len(r.Sinks()) > 0 && !r.UndefinedAsText }

// The types of actions.
const (
	ActionSink      = "sink"
	ActionRepublish = "republish"
	ActionLog       = "log"
	ActionNone      = "none" // only counts the rows
)

// AsReceived is the value of Action.Retain that copies the flag of the input.
const AsReceived = "as_received"

// Action defines what a rule does with each row.
type Action struct {
	Type string `json:"type"`
	Sink string `json:"sink,omitempty"`
	Body string `json:"body,omitempty"` // a template that takes precedence over the body of an HTTP sink

	// The remaining fields are for ActionRepublish. Their strings are templates.
	Topic          string            `json:"topic,omitempty"`
	QoS            string            `json:"qos,omitempty"`             // "" is the QoS of the input
	Retain         string            `json:"retain,omitempty"`          // "" is false
	Payload        string            `json:"payload,omitempty"`         // "" is the row as JSON
	UserProperties string            `json:"user_properties,omitempty"` // a placeholder whose value is an object
	Properties     map[string]string `json:"properties,omitempty"`      // by names such as Content-Type
	DirectDispatch bool              `json:"direct_dispatch,omitempty"` // rules do not run on the message
}

// String names the action, such as "sink db".
func (a Action) String() string {
	switch a.Type {
	case ActionSink:
		return "sink " + a.Sink
	case ActionRepublish:
		return "republish to " + a.Topic
	}
	return a.Type
}

// Sinks returns the names of the sinks to which the rule writes.
func (r Rule) Sinks() (names []string) {
	for _, a := range r.Actions {
		if a.Type == ActionSink && !slices.Contains(names, a.Sink) {
			names = append(names, a.Sink)
		}
	}
	return names
}

// Sink defines a sink. It is stored as JSON, so the names of its fields must not change.
type Sink struct {
	Name        string `json:"name"`
	Description string `json:"description,omitempty"`
	// Settings has the keys that follow "sink.NAME." in a configuration file, including "type".
	Settings map[string]string `json:"settings"`
	// EMQXAction is the action of API v5 from which the settings were translated. Any other change of the sink drops it.
	EMQXAction map[string]any `json:"emqx_action,omitempty"`
}

// ConnectorPrefix begins the stored name of a connector of API v5. It is stored among the sinks, because their definitions are encrypted.
// No sink can have such a name.
const ConnectorPrefix = "connector/"

// Redacted returns the sink with its secrets masked.
func (s Sink) Redacted() Sink {
	s.Settings, s.EMQXAction = sink.Redact(s.Settings), nil
	return s
}

// WithSecretsOf returns the sink with its masked secrets replaced by those of stored. It fails if the URL differs,
// because a secret must not reach a server that it was not given for.
func (s Sink) WithSecretsOf(stored Sink) (_ Sink, err error) {
	s.Settings, err = sink.KeepSecrets(s.Settings, stored.Settings)
	return s, err
}

// Warning says why the statement of a sink may not store what the device sent, as far as its text shows that, or returns "".
func (s Sink) Warning() string { return sink.OfflineWarning(s.Settings) }

// SinkType describes a type of sink and its settings.
type SinkType = sink.Type

// SinkTypes returns the types of sinks.
func SinkTypes() []SinkType { return sink.Types() }

// The limits of a definition.
const (
	maxActions     = 32
	maxDescription = 4096 // bytes
)

var validName = lazyregexp.New(`^\w[\w.:-]{0,127}$`)

func checkName(name string) error {
	if !validName().MatchString(name) {
		return fmt.Errorf("invalid name %.140q: use up to 128 letters, digits and the characters _-.: and start with a letter, a digit or an underscore", name)
	}
	return nil
}

func checkDescription(text string) error {
	if len(text) > maxDescription || !utf8.ValidString(text) {
		return fmt.Errorf("the description must be valid UTF-8 of at most %d bytes", maxDescription)
	}
	return nil
}

// CheckRule returns an error if a rule cannot run. It does not check that its sinks exist. The error for a statement
// that does not compile is a *rulesql.SyntaxError.
func CheckRule(r Rule) error {
	if err := errors.Join(checkName(r.Name), checkDescription(r.Description)); err != nil {
		return err
	}
	_, err := compile(r)
	return err
}

// CheckSink returns an error if the settings of a sink are invalid. It does not connect.
func CheckSink(s Sink) error {
	if err := errors.Join(checkName(s.Name), checkDescription(s.Description)); err != nil {
		return err
	}
	return sink.Check(s.Settings)
}

// Warning describes the parts of a valid rule that can never work, or returns "".
func (r Rule) Warning() string {
	compiled, err := compile(r)
	if err != nil {
		return ""
	}
	return strings.Join(compiled.listMistakes(), "; ")
}

// ReadsOrigin reports whether a valid rule reads the origin of its messages.
func (r Rule) ReadsOrigin() bool {
	compiled, err := compile(r)
	return err == nil && compiled.readsOrigin
}

// Filters returns the topic filters of the messages on which a rule runs. It returns nil if the rule runs only on events,
// or is invalid.
func (r Rule) Filters() []string {
	s, err := rulesql.Compile(r.SQL, rulesql.Dialect(r.Dialect))
	switch {
	case err != nil || !slices.Contains(s.Events, rulesql.MessagePublish):
		return nil
	case len(s.Filters) == 0:
		return []string{"#"}
	}
	return s.Filters
}
