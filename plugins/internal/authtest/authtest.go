// Package authtest is the test suite that every authentication plugin with a backend must pass. It checks one rule: an
// error, an outage, an unreadable entry, an unusual name or an unknown placeholder never grants more than a correct
// answer could have.
//
// A plugin's test describes how to fill and how to break its backend, and calls [Run]. The suite judges only by what
// MQTT clients get over TCP. Its broker allows anonymous clients and every topic that no rule matches. If a plugin
// wrongly leaves a decision to the next one, the client therefore gets access and the test fails.
package authtest

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/plugins"
)

// Plugin describes a plugin and its backend.
type Plugin struct {
	Descriptor plugins.Descriptor
	// Setup replaces all data of the backend with the users. Subtests run in sequence, so they can share a server.
	Setup func(t *testing.T, users []User) Backend
	// FailOpen is the setting (key=value) that makes the plugin leave access decisions to the next authorizer while the
	// server is unreachable.
	FailOpen string
	// ShortTimeout holds settings for the cases that stop the server, for drivers that wait for it to come back.
	ShortTimeout []string
	Faults       []Fault
	// NotApplicable holds the reason for each case that cannot occur with this plugin.
	NotApplicable map[Case]string
}

// User is an account in the backend.
type User struct {
	Name, Password string
	Superuser      bool
	// Topics are the filters that the user may publish and subscribe to. They are stored verbatim, with their
	// placeholders. The backend's data or the plugin's settings must deny every other topic.
	Topics []string
}

// Ann is the user whose lookups and records are broken by a Fault.
var Ann = User{Name: "ann", Password: "secret", Topics: []string{"own/#"}}

// Backend is a backend that holds the users of one subtest.
type Backend struct {
	// Settings (key=value) make the plugin ask the backend about logins, superusers and topics.
	Settings []string
	// Stop makes the server unreachable until the subtest ends.
	Stop func()
	// Password returns what a client sends as its password, such as a token. The suite also calls it with an incorrect
	// User.Password, and it must then return invalid credentials. If it is nil, clients send User.Password.
	Password func(User) string
}

// Fault is one way to cause the failure that a Case tests.
type Fault struct {
	Case Case
	Name string
	// Apply changes the backend after Setup and before the broker starts. It may be nil.
	Apply func(t *testing.T)
	// Settings are appended to those of the backend.
	Settings []string
	// Mention is what the error of an UnknownPlaceholder fault must contain. The default is "${nonsense}".
	Mention string
	// Probe is the outcome with which a probe must report a LoginError or RulesError fault. If it is empty, the probe may miss the
	// fault, but must not call the broker's login rejected.
	Probe plugins.Outcome
}

// Case names a part of the suite.
type Case string

// Cases that need no Fault.
const (
	Healthy                 Case = "Healthy"                 // the right password and the user's own topics work, and nothing else
	Superuser               Case = "Superuser"               // a superuser may use every topic
	LoginServerDown         Case = "LoginServerDown"         // the server is unreachable at the login
	RulesServerDown         Case = "RulesServerDown"         // the server becomes unreachable after the login
	FailOpen                Case = "FailOpen"                // the same with Plugin.FailOpen set
	OddNames                Case = "OddNames"                // names contain emoji, quotes, wildcards or placeholders
	OtherSpellings          Case = "OtherSpellings"          // a name differs from Ann's in case, accents or blanks
	TopicPlaceholders       Case = "TopicPlaceholders"       // the topics of a user contain placeholders
	UnknownTopicPlaceholder Case = "UnknownTopicPlaceholder" // a topic has an unknown placeholder
)

// Cases that need at least one Fault.
const (
	LoginError         Case = "LoginError"         // the server answers the login lookup with an error
	RulesError         Case = "RulesError"         // it answers the rule lookup with an error
	SuperuserError     Case = "SuperuserError"     // it answers the superuser lookup with an error
	MalformedLogin     Case = "MalformedLogin"     // Ann's password entry is unreadable
	MalformedRule      Case = "MalformedRule"      // one of her rules is unreadable
	MalformedSuperuser Case = "MalformedSuperuser" // her superuser flag has an unexpected value
	TooManyRules       Case = "TooManyRules"       // she has more rules than the limit
	UnknownPlaceholder Case = "UnknownPlaceholder" // the configuration contains an unknown placeholder
)

// check is the test of one case.
type check struct {
	name       Case
	needsFault bool
	run        func(*scenario)
}

var checks = []check{
	{Healthy, false, checkHealthy},
	{Superuser, false, checkSuperuser},
	{LoginError, true, checkLoginError},
	{RulesError, true, checkRulesError},
	{SuperuserError, true, checkNoExtraAccess},
	{LoginServerDown, false, checkLoginServerDown},
	{RulesServerDown, false, checkRulesServerDown},
	{FailOpen, false, checkFailOpen},
	{MalformedLogin, true, checkMalformedLogin},
	{MalformedRule, true, checkNoExtraAccess},
	{MalformedSuperuser, true, checkNoExtraAccess},
	{TooManyRules, true, checkNoExtraAccess},
	{OddNames, false, checkOddNames},
	{OtherSpellings, false, checkOtherSpellings},
	{TopicPlaceholders, false, checkTopicPlaceholders},
	{UnknownTopicPlaceholder, false, checkUnknownTopicPlaceholder},
	{UnknownPlaceholder, true, checkUnknownPlaceholder},
}

// Run runs every case that applies to the plugin. It fails if a case is neither covered nor declared not applicable.
func Run(t *testing.T, p Plugin) {
	t.Helper()
	if err := p.validate(); err != nil {
		t.Fatal(err)
	}
	for _, c := range checks {
		if reason, ok := p.NotApplicable[c.name]; ok {
			t.Logf("%s does not apply: %s", c.name, reason)
			continue
		}
		if !c.needsFault {
			t.Run(string(c.name), func(t *testing.T) { c.run(&scenario{t: t, plugin: p}) })
		}
		for _, f := range p.Faults {
			if f.Case == c.name {
				t.Run(string(c.name)+"/"+f.Name, func(t *testing.T) { c.run(&scenario{t: t, plugin: p, fault: f}) })
			}
		}
	}
}

// validate reports each gap or contradiction in the description.
func (p Plugin) validate() error {
	var errs []error
	for _, c := range checks {
		reason, exempt := p.NotApplicable[c.name]
		hasFault := slices.ContainsFunc(p.Faults, func(f Fault) bool { return f.Case == c.name })
		switch {
		case exempt && strings.TrimSpace(reason) == "":
			errs = append(errs, fmt.Errorf("%s is declared not applicable without a reason", c.name))
		case exempt && c.name == Healthy:
			errs = append(errs, fmt.Errorf("%s applies to every plugin", c.name))
		case hasFault && (exempt || !c.needsFault):
			errs = append(errs, fmt.Errorf("%s has a fault that would not be run", c.name))
		case !exempt && c.needsFault && !hasFault:
			errs = append(errs, fmt.Errorf("%s needs a fault, or a reason in NotApplicable", c.name))
		case !exempt && c.name == FailOpen && p.FailOpen == "":
			errs = append(errs, fmt.Errorf("%s needs the setting in Plugin.FailOpen, or a reason in NotApplicable", c.name))
		}
	}
	for _, f := range p.Faults {
		if !slices.ContainsFunc(checks, func(c check) bool { return c.name == f.Case }) {
			errs = append(errs, fmt.Errorf("fault %q has the unknown case %q", f.Name, f.Case))
		}
	}
	return errors.Join(errs...)
}
