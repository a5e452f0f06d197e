package migrate

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

const (
	passwordVariable = "EMQX_DASHBOARD__DEFAULT_PASSWORD=a-long-password"
	openListener     = `listeners.tcp.second {bind = "127.0.0.1:0", enable_authn = false}`
)

// The letters of want say for each state of the directory whether the node is Translated, Untranslated or Refused.
func TestWhenTheTranslationApplies(t *testing.T) {
	t.Parallel()
	const own, closed = "etc/lacewing.conf", "mqtt.allow_anonymous = false"
	directories := []keys{
		{},                  // new
		{"data/format": ""}, // of 0.8.0
		{"data/format": "", "data/translates": ""}, // of 0.9.0
		{"data/format": "", "data/translates": "untranslated\n"},
		{"data/format": "", "data/translates": "translated\n"},
		{"data/format": "", "data/translates": "new\n"}, // its first start has failed
	}
	for name, tc := range map[string]struct {
		files           keys
		variables, mode string
		hasDanglingACL  bool
		want            string
	}{
		"nothing":                     {want: "UUUUTU"},
		"on":                          {mode: "on", want: "TUUUTT"},
		"on with a variable":          {mode: "on", variables: passwordVariable, files: keys{own: closed}, want: "TTTTTT"},
		"stated release":              {mode: "6", files: keys{own: closed}, want: "TTTTTT"},
		"off":                         {mode: "off", files: keys{clusterFile: "a {"}, variables: "EMQX_AUTHENTICATION__1__MECHANISM=jwt", want: "UUUUUU"},
		"main file":                   {files: keys{mainFile: nodeSection}, variables: "LACEWING_MQTT__ACL_NOMATCH=deny", want: "TTTTTT"},
		"variable":                    {variables: passwordVariable, want: "TUTTTT"},
		"own file and variables":      {files: keys{own: closed}, variables: passwordVariable + " EMQX_LOG__CONSOLE__LEVEL=info", want: "UUUUTU"},
		"own file and an override":    {files: keys{own: "# empty"}, variables: passwordVariable + " LACEWING_DASHBOARD__DEFAULT_USER__PASSWORD=b", want: "UUUUTU"},
		"own file and discovery":      {files: keys{own: closed}, variables: "EMQX_CLUSTER__DISCOVERY_STRATEGY=manual", want: "TUTTTT"},
		"own restriction and a file":  {files: keys{own: closed, "etc/base.hocon": openListener}, want: "RURRTR"},
		"own tuning and a file":       {files: keys{own: "log.level = info", "etc/base.hocon": openListener}, want: "TUTTTT"},
		"ACL file behind a dead link": {files: keys{clusterFile: "authorization.sources = []", "etc/other": ""}, hasDanglingACL: true, want: "RURRTR"},
		"files of EMQ 3":              {files: keys{mainFile: "allow_anonymous = false"}, variables: passwordVariable, want: "UUUUTU"},
	} {
		got := ""
		for _, directory := range directories {
			c := newContainer(t, tc.files, strings.Fields(tc.variables)...)
			for file, text := range directory {
				c.write(file, text)
			}
			o := c.options()
			if tc.files[own] != "" {
				o.File = c.path(own)
			}
			if tc.mode != "" {
				o.Set = []string{config.EMQX5Key + "=" + tc.mode}
			}
			if tc.hasDanglingACL {
				testkit.Must(t, os.Symlink("absent", c.path("etc/acl.conf")))
				c.write(own, "")
				o.File = c.path(own)
			}
			switch cfg, err := config.Load(table(), Prepare(table(), o)); {
			case err != nil:
				says(t, err.Error(), "EMQX5_CONFIG=on", "EMQX5_CONFIG=off")
				got += "R"
			case cfg.Translation().Applies():
				got += "T"
			default:
				got += "U"
			}
		}
		if got != tc.want {
			t.Errorf("%s: got %s, want %s", name, got, tc.want)
		}
	}
}

func TestTranslatedDirectoryStaysTranslated(t *testing.T) {
	t.Parallel()
	c := newContainer(t, nil, passwordVariable)
	c.restart()
	c.write("data/translates", "") // as release 0.9.0 leaves it
	c.restart()
	c.environ = []string{"EMQX_AUTHORIZATION__SOURCES=[]", "EMQX_AUTHENTICATION__1__MECHANISM=password_based", "EMQX_AUTHENTICATION__1__BACKEND=built_in_database"}
	c.restart()
	c.wantLogin("", "", "not authorized")
	c.wantLog("could weaken the access restrictions")
	testkit.Must(t, c.node.ReloadACL(t.Context())) // it waits for the record of the ACL file
	c.environ = nil
	c.wantLoss(nil, "the plugin auth_username")
	c.restart("mqtt.acl_file="+config.DefaultACLFile, "mqtt.allow_anonymous=true", "plugins.loaded=dashboard")
	c.wantLogin("", "", "")
	if !c.node.Config().Translation().Applies() {
		t.Error("the translation has ended with the variables")
	}
	c.restart("compat.emqx5_config=off")
	c.wantLogin("", "", "")
	if c.restart(); c.node.Config().Translation().Applies() {
		t.Error("the translation has returned without any input")
	}
}

func TestRuntimeRestrictionsMeetAFileOfEMQX5(t *testing.T) {
	t.Parallel()
	for want, call := range map[string][]string{
		"the runtime value of mqtt.acl_nomatch": {"PUT", "authorization/settings", `{"no_match": "deny"}`},
		"the plugin auth_username":              {"POST", "authentication", `{"mechanism": "password_based", "backend": "built_in_database"}`},
		"the stored access rules":               {"PUT", userRules, allowRule("site/#")},
	} {
		c := newContainer(t, nil)
		c.restart()
		c.mustCall(call[0], call[1], call[2])
		c.write("etc/base.hocon", "mqtt.max_inflight = 3")
		// Private listeners would be restrictions too. The start must end before it opens any.
		set := []string{"cluster.listen=off"}
		for key := range testkit.WithoutPassword(testkit.NodeSettings()) {
			if strings.Contains(key, "listener.") && key != "listener.tcp.internal" {
				set = append(set, key+"=0.0.0.0:0")
			}
		}
		cfg, err := c.load(set...)
		testkit.Must(t, err)
		nodetest.Close(t, c.node)
		c.node = nil
		_, err = nodetest.TryRun(t, node.Options{Config: cfg})
		says(t, fmt.Sprint(err), "base.hocon could weaken", want, "EMQX5_CONFIG=on", "EMQX5_CONFIG=off")
		if node.ExitCode(err) != node.ExitConfig {
			t.Errorf("%s: got the exit code %d", want, node.ExitCode(err))
		}
		for _, mode := range []string{"off", "on", "auto"} {
			if c.restart(config.EMQX5Key + "=" + mode); c.node.Config().Translation().Applies() != (mode != "off") {
				t.Errorf("%s: %s does not have its effect", want, mode)
			}
		}
	}
}

func TestReloadDoesNotBeginTheTranslation(t *testing.T) {
	t.Parallel()
	c := newContainer(t, nil, "LACEWING_COMPAT__RELEASE=5.8")
	c.restart()
	c.write(mainFile, nodeSection)
	says(t, fmt.Sprint(c.node.ReloadConfig(t.Context())), "a restart is needed for the translation")
}

func TestCommandsIgnoreABrokenFileOfEMQX5(t *testing.T) {
	c := newContainer(t, keys{clusterFile: "a {"})
	t.Setenv("LACEWING_NODE__DATA_DIR", c.path("data"))
	t.Setenv("EMQX_AUTHENTICATION__1__MECHANISM", "jwt")
	if dir, err := (apiclient.Target{}).Dir(); dir != c.path("data") {
		t.Errorf("got the directory %q, %v", dir, err)
	}
}

func TestSmallClusterSaysSoAtItsStart(t *testing.T) {
	t.Parallel()
	c := newContainer(t, nil)
	c.restart("node.name=a@127.0.0.1", "node.cookie=a-cookie-of-this-test", "log.level=error", "cluster.start_wait=1ms",
		"cluster.discovery=static", "cluster.static.seeds=a@"+testkit.Address(t)+",b@"+testkit.Address(t))
	c.wantLog("the cluster has two nodes", "until the node has formed or joined a cluster", "needed_nodes=2", "cluster.static.seeds")
}

// With off, the node would read these files as its own.
func TestRefusalNamesAnUnusableACLFile(t *testing.T) {
	t.Parallel()
	c := newContainer(t, keys{clusterFile: "authorization.sources = []", "etc/acl.conf": `{deny, {username, "u"}, all, ["a"]}.`})
	_, err := c.load()
	says(t, fmt.Sprint(err), "EMQX5_CONFIG=off, and remove or rewrite "+c.path("etc/acl.conf"))
	testkit.Must(t, os.Remove(c.path("etc/acl.conf")))
	testkit.Must(t, os.Symlink("absent", c.path("etc/acl.conf")))
	_, err = c.load()
	says(t, fmt.Sprint(err), "EMQX5_CONFIG=off, and repair or remove "+c.path("etc/acl.conf"))
	_, err = c.load(config.EMQX5Key + "=on")
	testkit.Must(t, err)

	// The shipped rules must not take the place of such a file.
	for _, text := range []string{"authorization.sources = [{type = file}]", ""} {
		c.write(clusterFile, text)
		_, err = c.load(config.EMQX5Key + "=on")
		says(t, fmt.Sprint(err), "the access rules cannot be read")
	}
}
