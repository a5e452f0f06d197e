package config

import (
	"maps"
	"slices"
)

// Mosquitto is the part of a translated mosquitto.conf that no key expresses.
type Mosquitto struct {
	HasPasswords bool   // there is a password file, which loads auth_username even if it is empty
	PasswordFile string // names the files that have the users; "" for none
	ACLFile      string // names the files that have the rules; "" for none
	IsVolatile   bool   // persistence is stated as false
	LogFile      string // "" for none
	LogsToOutput bool   // the log also goes to standard output if there is a LogFile
	PIDFile      string
	// Sources has the digests of the files that decide access.
	Sources Sources
	// CiteRule returns the operator's file and line for a topic of the translated rule in a line, or "". It may be nil.
	CiteRule func(line, topic int, isPublish bool) string
	// Reassigned has the places of the options that apply to another listener than in release 0.12.0.
	Reassigned []string
	// FurtherAddresses has the keys of the listeners for a host name's addresses after the first, except for loopback addresses.
	FurtherAddresses []string
}

// Mosquitto returns nil unless the node runs a mosquitto.conf.
func (c *Config) Mosquitto() *Mosquitto { return c.Translation().Mosquitto }

// TranslatedValues returns the values in effect that are from the translation.
func (c *Config) TranslatedValues() []Value {
	return c.valuesWhere(func(e entry) bool { return e.isTranslated })
}

// WithValuesOf returns a snapshot of what [Load] read, in which the named keys are as in old.
func (c *Config) WithValuesOf(old *Config, names []string) *Config {
	out := *c
	out.base = maps.Clone(c.base)
	out.set = out.base
	maps.DeleteFunc(out.base, func(name string, _ entry) bool { return slices.Contains(names, name) })
	for _, name := range names {
		if e, isSet := old.base[name]; isSet {
			out.base[name] = e
		}
	}
	return &out
}
