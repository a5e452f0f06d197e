package rules

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/plugins/rules/internal/sink"
)

// action is a compiled action with its counters.
type action struct {
	Action
	sink              *sink.Sink // nil in a trial
	sharesSink        bool       // another action of the rule has the same sink
	republish         *republisher
	succeeded, failed atomic.Int64
}

// republishes reports whether any field of a republish action is set.
func (a Action) republishes() bool {
	return a.Topic+a.QoS+a.Retain+a.Payload+a.UserProperties != "" || len(a.Properties) > 0 || a.DirectDispatch
}

func compileAction(r *rule, a Action) (compiled *action, err error) {
	compiled = &action{Action: a}
	switch {
	case !slices.Contains([]string{ActionSink, ActionRepublish, ActionLog, ActionNone}, a.Type):
		err = fmt.Errorf("unknown type %.40q: use sink, republish, log or none", a.Type)
	case a.Type != ActionSink && a.Sink != "":
		err = fmt.Errorf("an action of type %s has no sink", a.Type)
	case a.Type != ActionSink && a.Body != "":
		err = fmt.Errorf("an action of type %s has no body", a.Type)
	case !validString(a.Body):
		err = errors.New("the body must be valid UTF-8 of at most 65,535 bytes")
	case a.Type == ActionRepublish:
		compiled.republish, err = newRepublisher(r, a)
	case a.republishes():
		err = errors.New("only an action of type republish has a topic, a payload and the like; a sink has its own templates")
	case a.Type == ActionSink:
		err = checkName(a.Sink)
	}
	return compiled, err
}

// republisher builds the messages of a republish action.
type republisher struct {
	topic, payload *rulesql.Template
	qos, retain    *rulesql.Template // nil for the value of the input
	user           *rulesql.Part     // nil if there are no user properties, or if copyUser is set
	copyUser       bool
	properties     []property

	// The remaining fields are unset in a rule of EMQ or EMQX, which inserts values as they are, and "undefined" for a missing one.
	checksValues bool
	document     *sink.Document // replaces payload if that is JSON or XML
	jsonColumns  string         // see sink.Row.JSON
}

type property struct {
	name     string
	template *rulesql.Template
}

// copyUserProperties is how EMQX spells "the user properties of the input". It is not a valid placeholder.
const copyUserProperties = "${pub_props.'User-Property'}"

// maxRepublished is the largest payload of a republished message.
const maxRepublished = 64 << 20

func newRepublisher(r *rule, a Action) (*republisher, error) {
	p := &republisher{topic: rulesql.ParseTemplate(a.Topic), payload: rulesql.ParseTemplate(cmp.Or(a.Payload, "${.}"))}
	if !r.UndefinedAsText {
		p.checksValues, p.document, p.jsonColumns = true, sink.ParseDocument(a.Payload), r.jsonColumns
	}
	if example := p.topic.Render(rulesql.Row{}); !validTopic(example) {
		return nil, fmt.Errorf("%.140q is not a valid topic: it must not be empty or contain + or #", a.Topic)
	}
	if a.QoS != "" && a.QoS != "-1" {
		p.qos = rulesql.ParseTemplate(a.QoS)
	}
	if a.Retain != AsReceived {
		p.retain = rulesql.ParseTemplate(cmp.Or(a.Retain, "false"))
	}
	switch parts := rulesql.ParseTemplate(a.UserProperties).Parts(); {
	case a.UserProperties == copyUserProperties:
		p.copyUser = true
	case len(parts) == 1 && parts[0].Name != "":
		p.user = &parts[0]
	case len(parts) > 0:
		return nil, errors.New("user_properties must be a single placeholder, such as ${props}")
	}
	for _, name := range slices.Sorted(maps.Keys(a.Properties)) {
		if propertySetters[name] == nil {
			return nil, fmt.Errorf("unknown property %.40q: use %s", name, strings.Join(slices.Sorted(maps.Keys(propertySetters)), ", "))
		}
		p.properties = append(p.properties, property{name, rulesql.ParseTemplate(a.Properties[name])})
	}
	// An empty row leaves out every placeholder, so this checks the constants.
	return p, p.setOptions(&engine.Message{}, &engine.Message{}, rulesql.Row{})
}

func validTopic(name string) bool { return topic.ValidName(name) && validString(name) }

func validString(s string) bool { return len(s) <= packet.MaxString && packet.ValidString([]byte(s)) }

// staysInTenant reports whether to is an ordinary topic of the tenant that the message from belongs to. from may be nil.
func staysInTenant(from *engine.Message, to string) bool {
	if from == nil {
		return false
	}
	prefix := strings.TrimSuffix(from.Topic, topic.TrimTenant(from.Topic))
	rest, inside := strings.CutPrefix(to, prefix)
	return inside && len(prefix) > len(topic.TenantPrefix) && strings.HasSuffix(prefix, "/") && !strings.HasPrefix(rest, "$")
}

// message builds the message for a row.
func (p *republisher) message(in *input, row rulesql.Row) (*engine.Message, error) {
	if p.checksValues {
		if err := sink.CheckMissing(p.topic.Parts(), p.payload.Parts(), row); err != nil {
			return nil, err
		}
	}
	payload, err := p.renderPayload(row)
	if err != nil {
		return nil, err
	}
	m := &engine.Message{Topic: p.topic.Render(row), Payload: payload}
	switch {
	case !validTopic(m.Topic):
		return nil, fmt.Errorf("%.140q is not a valid topic", m.Topic)
	case m.Topic[0] == '$' && !strings.HasPrefix(p.topic.Parts()[0].Literal, "$") && !staysInTenant(in.m, m.Topic):
		return nil, fmt.Errorf("the topic %.140q starts with a $ that comes from a placeholder", m.Topic)
	case len(m.Payload) > maxRepublished:
		return nil, fmt.Errorf("the payload is larger than %d MB", maxRepublished>>20)
	}
	if err := p.checkTopic(m.Topic, p.topic); err != nil {
		return nil, err
	}
	return m, p.setOptions(m, cmp.Or(in.m, &engine.Message{}), row)
}

func (p *republisher) checkTopic(name string, t *rulesql.Template) error {
	if !p.checksValues {
		return nil
	}
	return sink.CheckTopic(name, t.Parts())
}

func (p *republisher) renderPayload(row rulesql.Row) ([]byte, error) {
	if p.document != nil {
		return p.document.Render(row, p.jsonColumns)
	}
	if err := p.payload.Check(row); err != nil {
		return nil, err
	}
	return p.payload.Append(nil, row), nil
}

// findMissing returns the name of a placeholder that is undefined or null in the row, or "".
func findMissing(t *rulesql.Template, row rulesql.Row) string {
	for _, p := range t.Parts() {
		if p.Value(row).Kind() <= rulesql.Null {
			return p.Name
		}
	}
	return ""
}

// render returns the text of a template for an option. It returns "" if a placeholder has no value.
func render(t *rulesql.Template, row rulesql.Row) string {
	if findMissing(t, row) != "" {
		return ""
	}
	return t.Render(row)
}

// setOptions sets the QoS, the retain flag and the properties of m.
func (p *republisher) setOptions(m, received *engine.Message, row rulesql.Row) (err error) {
	m.QoS, m.Retain = received.QoS, received.Retain
	if p.qos != nil {
		text := cmp.Or(render(p.qos, row), "0")
		if text != "0" && text != "1" && text != "2" {
			return fmt.Errorf("the QoS must be 0, 1 or 2, not %.40q", text)
		}
		m.QoS = packet.QoS(text[0] - '0')
	}
	if p.retain != nil {
		text := cmp.Or(render(p.retain, row), "false")
		if m.Retain, err = strconv.ParseBool(text); err != nil {
			return fmt.Errorf("the retain flag must be true, false or %s, not %.40q", AsReceived, text)
		}
	}
	for _, x := range p.properties {
		text := render(x.template, row)
		if text != "" && !propertySetters[x.name](m, text) {
			return fmt.Errorf("%.40q is not a valid value of the property %s", text, x.name)
		}
		if x.name == "Response-Topic" {
			if err := p.checkTopic(text, x.template); err != nil {
				return err
			}
		}
	}
	if p.copyUser {
		for name, value := range engine.PublisherProperties(received).User() {
			m.Properties = packet.Properties(m.Properties).AddUser(string(name), string(value))
		}
	} else if p.user != nil {
		return addUserProperties(m, p.user.Value(row))
	}
	return nil
}

func addUserProperties(m *engine.Message, object rulesql.Value) error {
	if k := object.Kind(); k > rulesql.Null && k != rulesql.Object {
		return fmt.Errorf("the user properties must be an object, not %v", k)
	}
	for name, v := range object.Members() {
		value := v.Text()
		if !validString(name) || !validString(value) || v.CheckText(name) != nil {
			return fmt.Errorf("the user property %.40q is too long or not valid UTF-8", name)
		}
		m.Properties = packet.Properties(m.Properties).AddUser(name, value)
	}
	return nil
}

// propertySetters add a property to a message, and report whether its value is valid.
var propertySetters = map[string]func(m *engine.Message, text string) bool{
	"Content-Type":   textProperty(validString, packet.Properties.AddContentType),
	"Response-Topic": textProperty(validTopic, packet.Properties.AddResponseTopic),
	"Correlation-Data": textProperty(func(s string) bool { return len(s) <= packet.MaxString },
		func(p packet.Properties, s string) packet.Properties { return p.AddCorrelationData([]byte(s)) }),
	"Payload-Format-Indicator": textProperty(func(s string) bool { return s == "0" || s == "1" },
		func(p packet.Properties, s string) packet.Properties { return p.AddPayloadFormat(s == "1") }),
	"Message-Expiry-Interval": func(m *engine.Message, text string) bool {
		seconds, err := strconv.ParseUint(text, 10, 32)
		m.HasExpiry, m.Expiry = true, uint32(seconds)
		return err == nil
	},
}

func textProperty(valid func(string) bool, add func(packet.Properties, string) packet.Properties) func(*engine.Message, string) bool {
	return func(m *engine.Message, text string) bool {
		if !valid(text) {
			return false
		}
		m.Properties = add(m.Properties, text)
		return true
	}
}
