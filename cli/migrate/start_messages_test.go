package migrate

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

const (
	loginVariables = "EMQX_AUTHENTICATION__1__MECHANISM=password_based EMQX_AUTHENTICATION__1__BACKEND=built_in_database"
	namedRules     = `authorization {no_match = deny, sources = [{type = file, path = "etc/acl.conf"}]}`
	release5       = config.EMQX5Key + "=5"
)

func TestStartNamesTheCause(t *testing.T) {
	t.Parallel()
	const jwt = "EMQX_AUTHENTICATION__1__MECHANISM=jwt EMQX_AUTHENTICATION__1__USE_JWKS=false EMQX_AUTHENTICATION__1__ALGORITHM=hmac-based EMQX_AUTHENTICATION__1__SECRET="
	const absent = "acl.conf does not exist, so the built-in rules"
	for name, tc := range map[string]struct {
		files                           keys
		variables, fault, notice, never string
	}{
		"named rules are absent":     {files: keys{mainFile: namedRules}, fault: absent},
		"their absence is accepted":  {files: keys{mainFile: namedRules}, variables: "LACEWING_COMPAT__ACCEPT_LOSSES=acl.conf", notice: absent},
		"the dashboard names them":   {files: keys{clusterFile: namedRules}, notice: absent},
		"no_match allows anyway":     {files: keys{mainFile: namedRules}, variables: "EMQX_AUTHORIZATION__NO_MATCH=allow", notice: absent},
		"named rules exist":          {files: keys{mainFile: namedRules, "etc/acl.conf": "%% none"}, never: "acl.conf"},
		"no rules":                   {files: keys{"etc/acl.conf": ""}, notice: "acl.conf: the file contains no rules"},
		"directory for the rules":    {files: keys{"etc/acl.conf/x": ""}, fault: "etc/acl.conf: not a regular file but a directory, which Docker"},
		"pubsub":                     {files: keys{"etc/acl.conf": `{allow, all, pubsub, ["a"]}.`}, fault: "write all instead"},
		"topic without a list":       {files: keys{"etc/acl.conf": `{allow, all, all, "a"}.`}, fault: "put the topics in brackets"},
		"earlier main file":          {files: keys{mainFile: "listener.tcp.external = 0.0.0.0:1883"}, fault: "a release before EMQX 5"},
		"empty section":              {variables: "EMQX_AUTHENTICATION=", fault: "EMQX_AUTHENTICATION: the value is empty"},
		"empty section and a file":   {files: keys{mainFile: nodeSection}, variables: "EMQX_AUTHORIZATION=", fault: "EMQX_AUTHORIZATION: the value is empty"},
		"word for a section":         {variables: "EMQX_AUTHENTICATION=true", fault: "not a list or an object"},
		"empty element":              {variables: "EMQX_AUTHENTICATION__1=", fault: "the value is empty", never: "ACCEPT_LOSSES"},
		"index 0":                    {variables: strings.ReplaceAll(loginVariables, "1", "0"), fault: "must begin at 1"},
		"Windows line endings":       {variables: strings.ReplaceAll(loginVariables, " ", "\r ") + "\r"},
		"mark before a restriction":  {variables: "\ufeffEMQX_AUTHENTICATION=[]", fault: "EMQX_AUTHENTICATION: the variable has no effect, because a byte order mark"},
		"mark before another":        {variables: "\ufeffEMQX_NODE_NAME=a@b", notice: "EMQX_NODE_NAME: the variable has no effect"},
		"secret that used to be cut": {variables: jwt + "password12#45", notice: "EMQX_AUTHENTICATION__1__SECRET: the secret is the whole text", never: "password12"},
		"quoted secret":              {variables: jwt + `"password12#45"`, never: "whole text"},
		"cut username":               {variables: "EMQX_DASHBOARD__DEFAULT_USERNAME=ad#min", notice: "EMQX_DASHBOARD__DEFAULT_USERNAME: the value ends before its #"},
	} {
		t.Run(name, func(t *testing.T) {
			cfg, err := newContainer(t, tc.files, strings.Split(tc.variables, " ")...).load(release5)
			if (err != nil) != (tc.fault != "") {
				t.Fatalf("got the error %v, want %q", err, tc.fault)
			}
			text := fmt.Sprint(err)
			if err == nil {
				text = strings.Join(cfg.Notices(), "\n")
			}
			says(t, text, tc.fault, tc.notice)
			if tc.never != "" && strings.Contains(text, tc.never) {
				t.Errorf("%q appears in %s", tc.never, text)
			}
		})
	}
}

func TestAbsentRulesDoNotStopAServedDirectory(t *testing.T) {
	t.Parallel()
	c := newContainer(t, keys{mainFile: nodeSection})
	c.restart()
	c.write(mainFile, nodeSection+namedRules)
	c.restart()
	c.wantLog("acl.conf does not exist")
}

func TestStatedReleaseOpensNoSecuredDirectory(t *testing.T) {
	t.Parallel()
	variables := strings.Fields("EMQX_ALLOW_ANONYMOUS=false EMQX_LOADED_PLUGINS=emqx_dashboard,emqx_auth_username " +
		"EMQX_AUTH__USER__1__USERNAME=pump EMQX_AUTH__USER__1__PASSWORD=1")
	for name, prepare := range map[string]func(c *container){
		"untranslated":  func(c *container) { c.restart() },
		"translated":    func(c *container) { c.restart(config.EMQX5Key + "=on") },
		"release 0.9.0": func(c *container) { c.restart(); c.write("data/translates", "") },
		"release 0.8.0": func(c *container) { c.restart(); c.makeOld() },
		"new at first": func(c *container) {
			for range 2 {
				c.restart(release5)
				c.wantLogin("", "", "")
				says(c.T, c.alarm("unapplied_settings"), "EMQX_ALLOW_ANONYMOUS")
			}
			c.restart()
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newContainer(t, nil, variables...)
			prepare(c)
			for range 2 {
				c.restart(release5)
				c.wantLogin("", "", "bad user")
				c.wantLogin("pump", "2", "bad user")
				c.wantLogin("pump", "1", "")
			}
		})
	}
}

func TestLostConfigurationPreventsTheStart(t *testing.T) {
	t.Parallel()
	t.Run("defaults of a release", func(t *testing.T) {
		c := newContainer(t, keys{mainFile: "# the image's file", "etc/acl.conf": `{allow, all, all, ["a"]}.`}, strings.Fields(loginVariables)...)
		c.restart(config.EMQX5Key + "=6")
		testkit.Must(t, os.Remove(c.path(mainFile)))
		c.wantLoss(nil, "mqtt.acl_nomatch = deny")
	})
	t.Run("earlier format", func(t *testing.T) {
		c := newContainer(t, keys{mainFile: "allow_anonymous = false"})
		c.restart()
		c.wantLoss([]string{release5}, "mqtt.allow_anonymous = false")
	})
	t.Run("forgotten mount", func(t *testing.T) {
		c := newContainer(t, keys{mainFile: builtIn})
		c.restart(release5)
		c.write(mainFile, "# Mount your own file here.")
		c.wantLoss([]string{release5}, "the plugin auth_username")
		c.write(mainFile, "authentication = []")
		c.restart(release5)
		c.wantLogin("", "", "")
	})
	t.Run("removed variables", func(t *testing.T) {
		c := newContainer(t, nil, strings.Fields(loginVariables)...)
		c.restart(release5)
		c.wantLoss([]string{config.EMQX5Key + "=off"}, "the plugin auth_username")
		c.environ = nil
		c.wantLoss([]string{release5}, "the plugin auth_username", "LACEWING_PLUGINS__LOADED=")
	})
}

func TestReloadWaitsForTheBootstrapFile(t *testing.T) {
	t.Parallel()
	c := newContainer(t, keys{mainFile: nodeSection + builtIn, usersFile: "user_id,password\npump,1"})
	c.restart()
	c.write(usersFile, "user_id,password\npump,2")
	testkit.Must(t, c.node.ReloadConfig(t.Context()))
	c.wantLogin("pump", "1", "bad user")
	c.wantLogin("pump", "2", "")
}
