package upgrade

import (
	"errors"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

type texts = map[string]string

func load(t *testing.T, variables string, keys ...config.Key) *config.Config {
	table, err := config.NewTable(config.Core(), config.EMQX5Keys, keys)
	testkit.Must(t, err)
	cfg, err := config.Load(table, config.LoadOptions{Environ: strings.Fields(variables)})
	testkit.Must(t, err)
	return cfg
}

func TestSettingsOfADirectory(t *testing.T) {
	const ofEMQ3, ofEMQX5 = "EMQX_ALLOW_ANONYMOUS=false", "EMQX_DASHBOARD__DEFAULT_PASSWORD=hunter2"
	for name, c := range map[string]struct {
		files, want texts
		variables   string
		hasInput    bool
	}{
		"0.1.0, nothing of EMQ":   {files: texts{}, want: texts{}},
		"no emulation":            {files: texts{}, variables: ofEMQ3, want: texts{config.ReleaseKey: "documented"}},
		"no emulation, recorded":  {files: texts{"ways": "documented\n"}, variables: ofEMQ3, want: texts{config.ReleaseKey: "documented"}},
		"a stated release":        {files: texts{}, variables: ofEMQ3 + " LACEWING_COMPAT__RELEASE=2.3", want: texts{}},
		"only EMQ 3 is detected":  {files: texts{"ways": "given"}, variables: ofEMQ3 + " " + ofEMQX5, want: texts{config.ReleaseKey: "3.0"}},
		"EMQX 5 is not detected":  {files: texts{"ways": "given"}, variables: ofEMQX5, want: texts{config.ReleaseKey: "documented"}},
		"the same guess as today": {files: texts{"ways": "given"}, variables: ofEMQ3, want: texts{}},
		"0.8.0 with input":        {files: texts{"ways": "detect", "created": "0.8.0\n"}, hasInput: true, want: texts{config.EMQX5Key: "off"}},
		"0.9.0 with input":        {files: texts{"ways": "detect", "created": "0.9.0\n", "translates": ""}, hasInput: true},
		"0.10.0 with lost files":  {files: texts{"created": "0.10.0\n"}, variables: ofEMQ3, hasInput: true},
		"converted":               {files: texts{datadir.UpgradeFile: "{}"}, variables: ofEMQ3, hasInput: true, want: texts{}},
		"a damaged result":        {files: texts{datadir.UpgradeFile: "{"}, hasInput: true, want: texts{config.EMQX5Key: "off"}},
	} {
		d := Directory{Path: t.TempDir(), Config: load(t, c.variables), HasEMQX5Input: c.hasInput}
		if got := d.Settings(); got != nil {
			t.Errorf("%s: a new directory gets %v", name, got)
		}
		c.files["format"] = "1\n"
		for file, text := range c.files {
			testkit.WriteFile(t, filepath.Join(d.Path, file), []byte(text))
		}
		got := d.Settings()
		if !maps.Equal(got, c.want) || (got == nil) != (c.want == nil) {
			t.Errorf("%s: got %#v, want %#v", name, got, c.want)
		}
		testkit.Must(t, StoreSettings(d.Path, got))
		if later := (Directory{Path: d.Path, Config: load(t, "")}).Settings(); !maps.Equal(later, c.want) {
			t.Errorf("%s: after a change of the configuration, got %v, want %v", name, later, c.want)
		}
	}
}

func TestStepsRunOnlyBeforeTheirRelease(t *testing.T) {
	defer func(all []step) { steps = all }(steps)
	steps = nil
	add := func(r release, name string, needsOwnDefaults bool) {
		steps = append(steps, step{precedes: r, needsOwnDefaults: needsOwnDefaults,
			check:  func(Access) error { return errors.New(name) },
			advise: func(Access) []string { return []string{name} },
		})
	}
	add(v0_11, "11", true)
	add(v0_12, "12", false)
	add(v0_13, "13", false)
	add(v0_14, "14", false)
	for name, c := range map[string]struct{ format, stamp, variables, want string }{
		"0.10.0":                 {format: "1", stamp: openStamp, want: "11 12 13 14"},
		"the defaults of EMQX":   {format: "1", stamp: openStamp, variables: "LACEWING_COMPAT__EMQX5_CONFIG=on", want: "12 13 14"},
		"a tiebreaker":           {format: "1", stamp: openStamp, variables: "LACEWING_CLUSTER__ROLE=tiebreaker"},
		"0.11.0":                 {format: "1", stamp: closedStamp, want: "12 13 14"},
		"0.12.0":                 {format: "4", stamp: closedStamp, want: "13 14"},
		"0.13.0":                 {format: "5", stamp: closedStamp, want: "14"},
		"0.14.0":                 {format: "6", stamp: closedStamp},
		"an interrupted upgrade": {format: "6", stamp: openStamp, want: "11"},
	} {
		a := Access{Path: writeDirectory(t, texts{"format": c.format, "access-stamp": c.stamp, "translates": ""}), Config: load(t, c.variables)}
		var questions []string
		if err := a.Check(); err != nil {
			questions = strings.Fields(err.Error())
		}
		if want := strings.Fields(c.want); !slices.Equal(questions, want) || !slices.Equal(a.Advice(), want) {
			t.Errorf("%s: got the questions %v and the advice %v, want %v", name, questions, a.Advice(), want)
		}
	}
}

// A step without a release would never be due.
func TestEachStepNamesItsRelease(t *testing.T) {
	for _, s := range steps {
		if s.precedes < v0_8 || s.precedes > current {
			t.Errorf("the step %q precedes the unknown release %d", s.name, s.precedes)
		}
	}
}

func TestPlainFallbacksBecomeInheritedValues(t *testing.T) {
	sample := config.Key{Name: "auth.db.super", Type: config.String, Default: "GET super", Sole: true, Plugin: "auth_db", Doc: "A query."}
	cfg := load(t, "", sample, config.Key{Name: "auth.db.pool", Type: config.Integer, Plugin: "auth_db", Doc: "A size."})
	command := texts{"auth.db.pool": "3"}
	for _, c := range []struct {
		stored   string
		commands texts
		want     bool
	}{
		{config.Fallback(sample.Default), command, false},
		{config.Fallback(sample.Default), nil, true},
		{config.Fallback("GET %u"), command, true},
		{config.Inherited(sample.Default), command, true},
		{"GET %u", nil, false},
	} {
		store, err := raftstore.Open(raftstore.Options{Dir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)})
		testkit.Must(t, err)
		self := store.NodeID()
		testkit.Must(t, store.SetConfig(t.Context(), self, sample.Name, c.stored))
		m := &Metadata{Store: store, Config: cfg, Overrides: config.Overrides{Cluster: c.commands, Node: texts{sample.Name: c.stored}}}
		testkit.Must(t, markInherited(t.Context(), m))
		inherited, _ := config.Overrides{Node: store.View().Settings(self)[self].Values}.SplitInherited()
		if got := inherited[sample.Name] == strings.TrimSpace(c.stored); got != c.want {
			t.Errorf("%q with the commands %v: inherited is %t, want %t", c.stored, c.commands, got, c.want)
		}
		testkit.Must(t, store.Close())
	}
}

func TestUnverifiedUsernamesNeedAChoice(t *testing.T) {
	const byName, byID = `{allow, all, pubsub, ["dev/%c/%u"]}.`, `{deny, {user, "eve"}, pubsub, ["#"]}. {allow, all, pubsub, ["dev/%c"]}.`
	keys := []config.Key{
		{Name: "auth.jwt.verify_claims", Type: config.Flag, Default: "on", Plugin: "auth_jwt", Doc: "A switch."},
		{Name: "auth.jwt.verify_claims.$claim", Type: config.String, Plugin: "auth_jwt", Doc: "A value."},
		{Name: "auth.redis.auth_cmd", Type: config.String, Default: "GET %u", Plugin: "auth_redis", Doc: "A command."},
		{Name: "module.subscription", Type: config.Flag, Default: "off", Plugin: "modules", Doc: "A switch."},
	}
	for _, c := range []struct {
		plugin, rules, variables string
		asks                     bool
	}{
		{"auth_clientid", byName, "", true},
		{"auth_clientid", byID, "", false},
		{"auth_clientid", byID, "LACEWING_ZONE__EXTERNAL__MOUNTPOINT=%u/", true},
		{"auth_clientid", byName, "LACEWING_MQTT__TRUST_USERNAMES=off", false},
		{"auth_clientid", byName, "LACEWING_MQTT__ALLOW_ANONYMOUS=true", false},
		{"auth_username", byName, "", false},
		{"auth_jwt", byID, "", true},
		{"auth_jwt", byName, "LACEWING_AUTH__JWT__VERIFY_CLAIMS__SUB=%u", false},
		{"auth_redis", byName, "", false},
		{"auth_redis", byName, "LACEWING_AUTH__REDIS__AUTH_CMD=%c", true},
	} {
		rules, err := acl.Parse("", strings.NewReader(c.rules))
		testkit.Must(t, err)
		a := Access{Config: load(t, c.variables, keys...), Rules: rules, Plugins: []string{c.plugin}}
		if err := checkUnverifiedUsernames(a); (err != nil) != c.asks {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestReturningSamplesNeedAChoice(t *testing.T) {
	keys := []config.Key{
		{Name: "auth.redis.auth_cmd", Type: config.String, Default: "GET %u", Sole: true, Plugin: "auth_redis", Doc: "A command."},
		{Name: "auth.redis.super_cmd", Type: config.String, Default: "GET super:%u", Sole: true, Plugin: "auth_redis", Doc: "A command."},
		{Name: "auth.redis.acl_nomatch", Type: config.String, Default: "deny", KeepsSamples: true, Plugin: "auth_redis", Doc: "A policy."},
	}
	const login, nomatch = "EMQX_AUTH__REDIS__AUTH_CMD=%u ", "LACEWING_AUTH__REDIS__ACL_NOMATCH="
	for name, c := range map[string]struct {
		variables        string
		isRecorded, asks bool
	}{
		"samples that were on":     {login, false, false},
		"a new answer":             {login + nomatch + "deny", false, false},
		"the same value as before": {login + nomatch + "deny", true, true},
		"no question's answer":     {login + nomatch + "allow", false, true},
		"a variable of the image":  {login + "EMQX_AUTH__REDIS__ACL_NOMATCH=deny", true, false},
		"answered":                 {login + nomatch + "deny LACEWING_AUTH__REDIS__SUPER_CMD=", true, false},
	} {
		a := Access{Path: t.TempDir(), Config: load(t, c.variables, keys...), Plugins: []string{"auth_redis"}}
		if c.isRecorded {
			testkit.WriteFile(t, filepath.Join(a.Path, "restrictions.variables"), []byte(`{"Values":{"auth.redis.acl_nomatch":"deny"}}`))
		}
		if err := checkReturningSamples(a); (err != nil) != c.asks || c.asks && !strings.Contains(err.Error(), "auth.redis.super_cmd = GET super:%u") {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestVoidDemandForCertificatesNamesItsRuntimeValue(t *testing.T) {
	const key = "listener.ssl.external.fail_if_no_peer_cert"
	stated := load(t, "LACEWING_LISTENER__SSL__EXTERNAL__FAIL_IF_NO_PEER_CERT=on")
	changed, err := load(t, "").With(config.Overrides{Cluster: texts{key: "on"}})
	testkit.Must(t, err)
	for cfg, want := range map[*config.Config]bool{stated: false, changed: true} {
		if err := checkClientCerts(Access{Config: cfg}); err == nil || strings.Contains(err.Error(), key+" was set at runtime") != want {
			t.Errorf("set at runtime %t: got %v", want, err)
		}
	}
}
