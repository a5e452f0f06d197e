package manifest

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

// samplesOf returns values for a key as people write them. Not all are valid.
func samplesOf(k config.Key, server string) []string {
	switch k.Type {
	case config.Flag:
		return []string{map[bool]string{true: "no", false: "Yes"}[k.Default == "on" || k.Default == "true"]}
	case config.Integer:
		return []string{strconv.Itoa(int(k.Min) + 1)}
	case config.Float:
		return []string{"0.9"}
	case config.Percent:
		return []string{"60%", "50%"}
	case config.Duration:
		return []string{"90", "90s", "2h", "500ms"}
	case config.Bytesize:
		return []string{"2MB", "2KB"}
	case config.Rate:
		return []string{"10,1m"}
	case config.Access:
		return []string{"allow 127.0.0.1"}
	case config.Address:
		return []string{"127.0.0.1:0"}
	}
	if len(k.Enum) > 0 {
		return []string{strings.ToUpper(k.Enum[len(k.Enum)-1])}
	}
	return []string{"sample", server, "http://" + server + "/a", "127.0.0.1", "/a", "a=1", "sha256", "1", "off", "a/# a b", `{"action": "on_message_publish"}`, k.Default}
}

// TestKeysMeanTheSameAsInConfigurationFile applies all keys that can be set at runtime, and compares all values of the
// node with those of a configuration that has the same keys.
func TestKeysMeanTheSameAsInConfigurationFile(t *testing.T) {
	own := testkit.NodeSettings(map[string]string{"plugins.loaded": "retainer", "management.listener.http": "off", "cluster.listen": "off"})
	f, table, server := newFixture(t, own), node.Table(), testkit.Address(t)
	f.apply("plugins: {bridge_mqtt: false, adopt: false, modules: false, management: false}", Options{}) // the samples are not for use
	own["node.data_dir"] = f.node.Config().String("node.data_dir")
	load := func(values map[string]string) (*config.Config, error) {
		return config.Load(table, config.LoadOptions{Set: append(testkit.Pairs(own), testkit.Pairs(values)...)})
	}
	fileOf := func(values map[string]string) string { return jsonText(object{"settings": values}) }

	// A key can change the defaults of its plugin, so the files with one key of each plugin come first.
	files, all, ambiguous := make([]map[string]string, 8), map[string]string{}, map[string]string{}
	position := map[string]int{}
	certs := testkit.Certificates(t)
	usable := map[string]string{ // the MQTT listeners really open
		".zone": "internal", ".certfile": certs + "/cert.pem", ".keyfile": certs + "/key.pem", ".cacertfile": certs + "/ca.pem", ".crlfile": "",
		".ciphers": "ECDHE-ECDSA-AES128-SHA",
	}
	for _, k := range table.Keys() {
		// The keys of a stream, a sink, a rule, a schema or a validation are only valid together.
		family, _, _ := strings.Cut(k.Name, ".$name.")
		if !k.Hot && k.Plugin == "" || slices.Contains([]string{"stream", "sink", "rule", "schema_registry.schemas", "schema_validation"}, family) {
			continue
		}
		name := strings.NewReplacer("$name", "external", "$N", "1", "$claim", "sub").Replace(k.Name)
		i := slices.IndexFunc(samplesOf(k, server), func(text string) bool {
			_, err := load(map[string]string{name: text})
			if err != nil && strings.Contains(err.Error(), "has no unit") {
				ambiguous[name] = text
			}
			return err == nil
		})
		if i < 0 {
			t.Fatalf("%s: no sample is valid", name)
		}
		all[name] = samplesOf(k, server)[i]
		if name == "mqtt.acl_file" {
			all[name] = testkit.WriteFile(t, t.TempDir()+"/acl.conf", []byte("{allow, all}."))
		}
		if value, isChecked := usable[strings.TrimPrefix(name, config.ListenerOf(name))]; isChecked {
			all[name] = value
		}
		if n := position[k.Plugin]; k.Plugin != "" && (n == 0 || k.Sole) {
			if position[k.Plugin]++; files[n] == nil {
				files[n] = map[string]string{}
			}
			files[n][name] = all[name]
		}
	}
	if len(all) < 400 {
		t.Errorf("only %d keys are tested", len(all))
	}
	f.refuse(fileOf(ambiguous), fmt.Sprintf("f has %d more errors", len(ambiguous)-maxProblems))

	for _, values := range append(slices.DeleteFunc(files, func(m map[string]string) bool { return m == nil }), all) {
		for _, values := range []map[string]string{values, {}} {
			want, err := load(values)
			testkit.Must(t, err)
			before := f.node.Config()
			out := f.apply(fileOf(values), Options{Prune: true})
			for _, c := range config.Diff(want, f.node.Config()) {
				t.Errorf("%s is %q, but %q in a configuration file", c.Key, c.New, c.Old)
			}
			for _, c := range config.Diff(before, f.node.Config()) {
				if key, _, _ := table.Lookup(c.Key); (key.Sole || values[c.Key] != "") && !strings.Contains(out, " "+c.Key+": ") {
					t.Errorf("the plan does not show the change of %s from %q to %q", c.Key, c.Old, c.New)
				}
			}
		}
	}
}

func TestSchemaAndValidationChangeTogether(t *testing.T) {
	f := newFixture(t, nil)
	const file = `settings:
  schema_validation.v.topics: [a/#, b/#]
  schema_validation.v.schema: s
  schema_registry.schemas.s.type: json
  schema_registry.schemas.s.source: '{"type": "object", "required": ["a", "b"]}'`
	f.apply(file, Options{})
	if got := f.node.Config().List("schema_validation.v.topics"); !slices.Equal(got, []string{"a/#", "b/#"}) {
		t.Errorf("got the topics %q", got)
	}
	if out := f.apply(file, Options{Prune: true}); out != "" {
		t.Errorf("the second run printed:\n%s", out)
	}
	f.apply("settings: {}", Options{Prune: true})
	if got := f.node.Config().Instances("schema_validation.$name.topics"); len(got) > 0 {
		t.Errorf("the validations %q remain", got)
	}
}

func TestSampleQueriesStayOff(t *testing.T) {
	f := newFixture(t, map[string]string{"auth.mysql.acl_query": "select 1", "coap.keepalive": "30"})
	const file = "settings: {auth.pgsql.username: a, auth.mysql.username: a, auth.jwt.pubkey: a, coap.ps.max_size: 2MB}"
	wantText(t, f.apply(file, Options{}), "- auth.pgsql.acl_query: select allow")
	expect := func() {
		t.Helper()
		for key, want := range map[string]string{"auth.pgsql.acl_query": "", "auth.jwt.secret": "", "auth.mysql.acl_query": "select 1", "coap.keepalive": "30000"} {
			if got := f.node.Config().Text(key); got != want {
				t.Errorf("%s: got %q, want %q", key, got, want)
			}
		}
	}
	expect()
	if out := f.apply(file, Options{Prune: true}); out != "" {
		t.Errorf("the second run printed:\n%s", out)
	}

	// An earlier release has stored the sample.
	sample := api.PluginSettingsChange{Unset: []string{"auth.pgsql.acl_query"}}
	testkit.Must(t, apiclient.Do(f.client.Lacewing.ChangePluginSettings(t.Context(), "auth_pgsql", sample)))
	wantText(t, f.apply(file, Options{}), "does not list setting auth.pgsql.acl_query")
	wantText(t, f.apply(file, Options{Prune: true}), "- auth.pgsql.acl_query: select allow")
	expect()
}

func TestWatermarksMoveTogether(t *testing.T) {
	f := newFixture(t, nil)
	const low, high = "mqtt.mqueue.low_watermark", "mqtt.mqueue.high_watermark"
	f.refuse("settings: {"+low+": 70%}", "f:1: "+low+" must not be greater than "+high)
	for _, file := range []string{low + ": 70%, " + high + ": 90%", high + ": 10%, " + low + ": 5%", "", low + ": 70%, " + high + ": 90%", ""} {
		f.apply("settings: {"+file+"}", Options{Prune: true})
	}
	if got := f.node.Config().Raw(low); got != "20%" {
		t.Errorf("got %s, want the default", got)
	}
}

func TestUnexpandedVariables(t *testing.T) {
	f := newFixture(t, nil)
	for _, text := range []string{
		"${JWT_SECRET:-change-me}", "${JWT_SECRET}", "$JWT_SECRET", "${jwt_secret}", "$secret", "{{ jwt_secret }}", "${{ secrets.JWT }}",
		"$(cat secret)", "%JWT_SECRET%", "${env:JWT}", "a-${SUFFIX}",
	} {
		f.refuse(fmt.Sprintf("settings: {auth.jwt.secret: %q}", text), "f:1: auth.jwt.secret: variables are not expanded")
	}
	sink := func(settings string) string {
		return "sinks: {a: {type: http, settings: {url: 'http://" + testkit.Address(t) + "', " + settings + "}}}"
	}
	for _, file := range []string{
		sink("password: $MQTT_PASSWORD"), sink("header.1: 'Authorization: Bearer ${TOKEN}'"), sink("headers.X-Key: '${KEY}'"),
		"bridges: {a: {settings: {address: a, password: '${db_password}'}}}", "settings: {auth.mongo.server: 'mongodb://a:${pw}@db'}",
	} {
		f.refuse(file, "variables are not expanded")
	}
	for file, warns := range map[string]bool{
		"settings: {auth.pgsql.username: '${DB_USER}'}": true, sink("username: '{{ user }}'"): true, sink("path: 'a?token=${TOKEN}'"): true,
		"settings: {auth.pgsql.password: 'pa$$w0rd{'}": false, "settings: {auth.http.header.X-User: '${username}'}": false,
		sink(`headers.X-Client: '${clientid}', path: '${topic}', body: '{"a":{"b":${b}}}'`): false,
	} {
		plan, err := f.plan(file, Options{Preview: true})
		if err != nil || slices.ContainsFunc(plan.Warnings(), func(w string) bool { return strings.Contains(w, "not expanded") }) != warns {
			t.Errorf("%s: got the error %v, want none and warning = %v", file, err, warns)
		}
	}
}

func TestSpellingsOfValues(t *testing.T) {
	f, server := newFixture(t, nil), testkit.Address(t)
	file := strings.ReplaceAll(`settings: {mqtt.allow_anonymous: no, mqtt.acl_nomatch: DENY, auth.jwt.audience: [a, b]}
streams: {s: {filters: "a/#, b/#"}}
sinks:
  h: {type: HTTP, settings: {url: "http://SERVER", method: POST}}
  m: {type: mqtt, settings: {url: "mqtt://SERVER", topic: t, retain: no}}
bridges: {b: {settings: {address: "SERVER", start_type: Manual, forwards: [a/#, b/#]}}}
`, "SERVER", server)
	f.apply(file, Options{})
	exported, _ := f.export()
	wantText(t, exported, `mqtt.allow_anonymous: "false"`, "mqtt.acl_nomatch: deny", "audience: a,b", "- a/#\n      - b/#", "method: post", `retain: "false"`, "forwards: a/#,b/#")
	f.refuse("settings: {auth.pgsql.password: [a]}", "must not be a list")
	f.refuse("settings: {auth.jwt.audience: ['a,b']}", "cannot contain a comma")

	// The API reads a plain number as milliseconds, which the export must say.
	settings := map[string]string{"url": "http://" + server, "timeout": "5000"}
	testkit.Must(t, apiclient.Do(f.client.Lacewing.CreateSink(t.Context(), api.SinkSpec{Name: new("t"), Type: "http", Settings: settings})))
	exported, _ = f.export()
	wantText(t, exported, "timeout: 5000ms")
	if out := f.apply(exported, Options{Prune: true}); out != "" {
		t.Errorf("the export differs from its cluster:\n%s", out)
	}
	f.refuse(strings.Replace(exported, "5000ms", "5000", 1), "has no unit")
}

func TestUnlistedHeadersOfPlugins(t *testing.T) {
	for _, prefix := range []string{"auth.http.header.", "web.hook.headers."} {
		f := newFixture(t, map[string]string{prefix + "AUTHORIZATION": "file"})
		file := func(text string) string { return "settings: {" + strings.ReplaceAll(text, "@", prefix) + "}" }
		expect := func(want string) {
			t.Helper()
			cfg, got := f.node.Config(), ""
			for _, name := range cfg.Instances(prefix + "$name") {
				got += name + "=" + cfg.Secret(prefix+name).Reveal() + " "
			}
			if got != want {
				t.Errorf("got the headers %q, want %q", got, want)
			}
		}
		f.refuse(file("@A: a, @a: b"), "in another letter case")
		f.apply(file("@authorization: old, @X-Key: old"), Options{})
		wantText(t, f.apply(file("@Authorization: new"), Options{}), "- "+prefix+"authorization:", "does not list setting "+prefix+"X-Key")
		expect("Authorization=new X-Key=old ")
		wantText(t, f.apply(file("@Authorization: new"), Options{Prune: true}), "- "+prefix+"X-Key:")
		expect("Authorization=new ")
	}
}

func TestPluginIsConfiguredBeforeItIsLoaded(t *testing.T) {
	f := newFixture(t, map[string]string{"auth.redis.server": testkit.Address(t)})
	out := f.apply("plugins: {auth_redis: true}\nsettings: {auth.redis.server: '"+testkit.Address(t)+"'}", Options{})
	if !strings.HasPrefix(out, "update settings of plugin emqx_auth_redis [+ auth.redis.server") {
		t.Errorf("the settings are not first:\n%s", out)
	}
	wantText(t, out, "load plugin emqx_auth_redis", "checks no clients", "set auth.redis.auth_cmd")
	if out := f.apply("settings: {auth.redis.auth_cmd: 'GET %u'}", Options{}); strings.Contains(out, "checks no clients") {
		t.Errorf("got a warning for a plugin that checks logins:\n%s", out)
	}
}

func TestSettingsOfSingleNodes(t *testing.T) {
	listen := []string{testkit.Address(t), testkit.Address(t)}
	member := func(i int) *fixture {
		return newFixture(t, map[string]string{
			"node.name": fmt.Sprintf("n%d@127.0.0.1", i), "node.cookie": "a cookie of this test", "cluster.listen": listen[i],
			"cluster.discovery": "static", "cluster.static.seeds": "n0@" + listen[0],
		})
	}
	const file = "settings: {auth.http.header.A: a, auth.http.acl_req: '', auth.http.cache.ttl: 1s}"
	f := member(0)
	f.apply(file, Options{})
	member(1)
	testkit.Eventually(t, "both nodes respond", func() bool {
		plan, err := f.plan(file, Options{Preview: true})
		return err == nil && len(plan.planner.nodes) == 2
	})
	if out := f.apply(file, Options{KeepSecrets: true}); out != "" {
		t.Errorf("the new node differs:\n%s", out)
	}

	// Only one of these values differs from its default.
	change := api.PluginSettingsChange{Node: "n1@127.0.0.1", Set: map[string]string{"auth.http.request.timeout": "9s", "auth.http.pool_size": "64", "auth.http.auth_req.answer": "auto"}}
	testkit.Must(t, apiclient.Do(f.client.Lacewing.ChangePluginSettings(t.Context(), "auth_http", change)))
	exported, warnings := f.export()
	if strings.Count(warnings, "differs between") != 1 {
		t.Errorf("want one setting that differs in:\n%s", warnings)
	}
	wantText(t, warnings, "auth.http.request.timeout")
	wantText(t, exported, `auth.http.acl_req: ""`)
	if out := f.apply(file, Options{Prune: true, KeepSecrets: true}); out != "" {
		t.Errorf("the file differs:\n%s", out)
	}
}

func TestListsOnSeveralLines(t *testing.T) {
	f := newFixture(t, nil)
	bridge := "bridges:\n  b:\n    settings:\n      start_type: manual\n      address: " + testkit.Address(t) + "\n      forwards:"
	const stream = "streams:\n  s:\n    filters:"
	for _, head := range []string{bridge, stream} {
		for _, text := range []string{"\n@m/x\n@n/x", " m/x\n@n/x", " >\n@m/x\n@n/x", " 'm/x\n@n/x'", "\n@m/x\n@n/x,\n@o/x"} {
			f.refuse(head+strings.ReplaceAll(text, "@", "        ")+"\n", "YAML joins these lines")
		}
		f.refuse(head+" |\n        - m/x\n        - n/x\n", "dashes")
	}
	for _, text := range []string{" |\n@m/x\n@n y\n", "\n@m/x,\n@n y\n", " m/x, n y\n"} {
		text = strings.ReplaceAll(text, "@", "        ")
		f.apply(bridge+text+stream+text, Options{})
		exported, _ := f.export()
		wantText(t, strings.ReplaceAll(exported, ", ", ","), "forwards: m/x,n y\n", "- m/x\n      - n y\n")
	}
}

func TestPreviewChecksAddressOfBridge(t *testing.T) {
	f := newFixture(t, nil)
	_, err := f.plan("bridges: {b: {settings: {address: 'mqtt://u:hunter2@"+testkit.Address(t)+"'}}}", Options{Preview: true})
	if err == nil || !strings.Contains(err.Error(), "without a username") || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("got %v, want an error about the username, without the password", err)
	}
}

func TestOldValueOfReferenceIsHidden(t *testing.T) {
	f, base := newFixture(t, nil), "http://"+testkit.Address(t)
	const file = "settings: {web.hook.api.url: {env: U}}\nsinks: {a: {type: http, settings: {url: {env: U}}}}"
	for _, path := range []string{"/hunter1", "/hunter2"} {
		t.Setenv("U", base+path)
		if out := f.apply(file, Options{}); strings.Contains(out, "hunter") || strings.Count(out, "url: {env: U}") != 2 {
			t.Errorf("want two references and no values in:\n%s", out)
		}
	}
}

func TestServerChangesWithTheSamePassword(t *testing.T) {
	f := newFixture(t, nil)
	for range 2 {
		server := testkit.Address(t)
		f.apply("settings: {auth.redis.password: unchanged, auth.redis.server: '"+server+"'}", Options{})
		if got := f.node.Config().Raw("auth.redis.server"); got != server {
			t.Errorf("got the server %q, want %q", got, server)
		}
	}
}
