package ctl

import (
	"encoding/base64"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

// setupFile has every section. SERVER and BROKER stand for addresses.
const setupFile = `plugins:
  emqx_auth_username: true
  emqx_auth_clientid: true
  emqx_recon: false
settings:
  mqtt.max_packet_size: 2MB
  retainer.max_retained_messages: 500
  auth.pgsql.username: broker
  auth.pgsql.password: {env: AUTH_PGSQL_PASSWORD}
access_rules: |
  {deny, all, subscribe, ["secret/#"]}.
  {allow, all}.
sinks:
  web:
    type: http
    settings:
      url: SERVER
      header.1: {env: SINK_WEB_HEADER_1}
bridges:
  hub:
    settings:
      address: BROKER
      password: {env: BRIDGE_HUB_PASSWORD}
      forwards: up/#
rules:
  old:
    sql: SELECT * FROM "message.publish" WHERE topic = 'old'
    dialect: 3
    undefined_as_text: true
    strings_as_json: true
    enabled: false
  readings:
    sql: |
      SELECT payload
      FROM "sensors/#"
    actions:
      - {type: sink, sink: web}
      - {type: republish, topic: 'seen/${clientid}', qos: 1, direct_dispatch: false}
`

// applyFixture is a node to which setupFile has been applied.
type applyFixture struct {
	t       *testing.T
	node    *node.Node
	file    string
	headers chan string // the Authorization headers that the sink has sent
}

func newApplyFixture(t *testing.T) *applyFixture {
	f := &applyFixture{t: t, node: start(t, "mqtt.allow_anonymous=true"), headers: make(chan string, 16)}
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			f.headers <- r.Header.Get("Authorization")
		}
	}))
	t.Cleanup(server.Close)
	t.Setenv("SINK_WEB_HEADER_1", "Authorization: hunter1")
	t.Setenv("BRIDGE_HUB_PASSWORD", "hunter2")
	t.Setenv("AUTH_PGSQL_PASSWORD", "hunter3")
	// The bridge's remote broker is not one, which is no reason to reject the file.
	f.file = strings.NewReplacer("SERVER", server.URL, "BROKER", "ws://"+server.Listener.Addr().String()+"/mqtt").Replace(setupFile)
	led(t, f.node)
	f.expect(0, "created rule readings", f.file, "apply")
	return f
}

// expect runs a command on a file, and checks the exit code and a part of the warnings, the output or the error.
func (f *applyFixture) expect(code int, want, file string, args ...string) {
	f.t.Helper()
	path := testkit.WriteFile(f.t, filepath.Join(f.t.TempDir(), "f.yaml"), []byte(file))
	printed, notes, err := execute(f.t, "", append([]string{"--data-dir", dataDir(f.node)}, append(args, path)...)...)
	out := notes + printed
	if err != nil {
		out += err.Error()
	}
	if node.ExitCode(err) != code || !strings.Contains(out, want) || strings.Contains(out, "hunter") {
		f.t.Fatalf("%v: got code %d and:\n%s\nwant code %d and %q, without secrets", args, node.ExitCode(err), out, code, want)
	}
}

func (f *applyFixture) output(args ...string) string {
	f.t.Helper()
	out, err := ctl(f.t.Context(), f.node, args...)
	if err != nil {
		f.t.Fatalf("%v: %v", args, err)
	}
	return out
}

// expectHeader publishes a message, and checks the Authorization header with which the sink sends it.
func (f *applyFixture) expectHeader(want string) {
	f.t.Helper()
	f.output("publish", "sensors/1", "21")
	if got := <-f.headers; got != want {
		f.t.Fatalf("got the header %q, want %q", got, want)
	}
}

func (f *applyFixture) with(old, text string) string { return strings.Replace(f.file, old, text, 1) }

func TestExportAppliesToNewCluster(t *testing.T) {
	f := newApplyFixture(t)
	exported := f.output("export")
	for _, want := range []string{"dialect: 3", "undefined_as_text: true", "strings_as_json: true", "password: {env: BRIDGE_HUB_PASSWORD}", "emqx_auth_username: true\n  emqx_auth_clientid: true", "sql: |\n"} {
		if !strings.Contains(exported, want) || strings.Contains(exported, "hunter") {
			t.Fatalf("want %q and no secrets in:\n%s", want, exported)
		}
	}
	f.expect(0, "", exported, "diff", "--prune")
	f.expect(0, "no changes", f.file, "apply", "--prune", "--keep-secrets")

	f.node = start(t)
	led(t, f.node)
	f.expect(1, "create sink web", exported, "diff")
	f.expect(0, "created bridge hub", exported, "apply")
	if again := f.output("export"); again != exported {
		t.Errorf("got:\n%s\nwant:\n%s", again, exported)
	}
	if log := f.output("audit"); !strings.Contains(log, "rule readings") {
		t.Errorf("the audit log lacks the rule:\n%s", log)
	}
}

func TestApplyChangesOnlyWhatDiffers(t *testing.T) {
	f := newApplyFixture(t)
	changed := f.with(`"sensors/#"`, `"meters/#"`)
	f.expect(1, "update rule readings\n  - sql: FROM \"sensors/#\"\n  + sql: FROM \"meters/#\"\nthe cluster differs", changed, "diff")
	f.expect(0, `[{"action":"update","kind":"rule","name":"readings","details":["- sql: FROM \"sensors/#\"","+ sql: FROM \"meters/#\""]}]`, changed, "apply", "--keep-secrets", "--json")
	f.expect(0, "", strings.Replace(changed, "    dialect: 3\n    undefined_as_text: true\n    strings_as_json: true\n", "", 1), "diff")

	f.expect(0, "no changes", "rules: {}\n", "apply")
	f.expect(1, "sink web cannot be deleted", "sinks: {}\n", "apply", "--prune")
	f.expect(0, "deleted rule readings\ndeleted bridge hub\ndeleted sink web\n", "{settings: {}, access_rules: '', sinks: {}, bridges: {}, rules: {}}", "apply", "--prune")
	if out, want := f.output("export"), "settings: {}\naccess_rules: \"\"\nall_clients_rules: []\ntenants: {}\nstreams: {}\nschemas: {}\nvalidations: {}\nsinks: {}\nbridges: {}\nrules: {}\n"; !strings.HasSuffix(out, want) {
		t.Errorf("got:\n%s\nwant it to end with:\n%s", out, want)
	}
}

func TestApplySecrets(t *testing.T) {
	f := newApplyFixture(t)
	f.expect(0, "unloaded", "plugins: {auth_username: false, auth_clientid: false}", "apply")
	f.file = f.file[strings.Index(f.file, "settings:"):]
	f.expectHeader("hunter1")

	secret := testkit.WriteFile(t, filepath.Join(t.TempDir(), "header"), []byte("Authorization: hunter4\r\n"))
	f.expect(0, "sent secrets again: sink web", f.with("{env: SINK_WEB_HEADER_1}", "{file: "+secret+"}"), "apply")
	f.expectHeader("hunter4")

	leftOut := f.with("header.1: {env: SINK_WEB_HEADER_1}", "timeout: 20s")
	f.expect(0, "updated sink web", leftOut, "apply", "--prune")
	f.expectHeader("hunter4")
	f.expect(1, "header.1 must be given again", strings.Replace(leftOut, "url: http:", "url: https:", 1), "apply")

	t.Setenv("BRIDGE_HUB_PASSWORD", "")
	f.expect(1, "f.yaml:19: bridge hub: password: the environment variable BRIDGE_HUB_PASSWORD is not set", leftOut, "apply")
	f.expect(0, "", leftOut, "diff")
}

func TestKeepSecretsDoesNotSendLiteralSecrets(t *testing.T) {
	f := newApplyFixture(t)
	f.expect(0, "unloaded", "plugins: {auth_username: false, auth_clientid: false}", "apply")
	literal := strings.NewReplacer(
		"{env: SINK_WEB_HEADER_1}", "'Authorization: hunter4'", "{env: BRIDGE_HUB_PASSWORD}", "hunter5", "{env: AUTH_PGSQL_PASSWORD}", "hunter6",
	).Replace(f.file[strings.Index(f.file, "settings:"):])
	f.expect(0, "no changes", literal, "apply", "--keep-secrets")

	// The stored secret also stays when the sink is sent for another reason.
	changed := strings.Replace(literal, "      header.1:", "      timeout: 20s\n      header.1:", 1)
	f.expect(0, "updated sink web", changed, "apply", "--keep-secrets")
	f.expectHeader("hunter1")

	f.expect(0, "sent secrets again: sink web", changed, "apply")
	f.expectHeader("hunter4")
}

func TestPasswordInSinkURLNeedNotBeGiven(t *testing.T) {
	f := newApplyFixture(t)
	f.expect(0, "unloaded", "plugins: {auth_username: false, auth_clientid: false}", "apply")
	f.file = strings.NewReplacer("url: http://", "url: http://ann:hunter4@", "{env: SINK_WEB_HEADER_1}", `""`).Replace(f.file[strings.Index(f.file, "settings:"):])
	f.expect(0, "updated sink web", f.file, "apply")

	exported := f.output("export")
	f.expect(0, "", exported, "diff")
	changed := strings.Replace(exported, "      url: {env: SINK_WEB_URL}", "      timeout: 20s\n      url: {env: SINK_WEB_URL}", 1)
	f.expect(1, "update sink web", changed, "diff")
	f.expect(0, "updated sink web", changed, "apply", "--keep-secrets")
	f.expectHeader("Basic " + base64.StdEncoding.EncodeToString([]byte("ann:hunter4")))
}

func TestUnlistedHeadersOfSinks(t *testing.T) {
	f := newApplyFixture(t)
	f.expect(0, "unloaded", "plugins: {auth_username: false, auth_clientid: false}", "apply")
	f.file = f.file[strings.Index(f.file, "settings:"):]
	t.Setenv("SINK_WEB_HEADER_1", "Authorization: hunter4")
	f.expect(0, "updated sink web", f.with("header.1:", "header.2:"), "apply")

	t.Setenv("SINK_WEB_HEADER_1", "Authorization: hunter5")
	f.expect(0, "sink web keeps sending header.2", f.file, "diff")
	f.expect(1, "update sink web\n  - header.2:", f.file, "diff", "--prune")
	f.expect(0, "updated sink web", f.file, "apply", "--prune")
	f.expectHeader("hunter5")
}

func TestShellVariableIsNotStoredAsSecret(t *testing.T) {
	f := newApplyFixture(t)
	for _, name := range []string{"BRIDGE_HUB_PASSWORD", "AUTH_PGSQL_PASSWORD"} {
		f.expect(1, "password: variables are not expanded", f.with("{env: "+name+"}", "${"+name+"}"), "apply")
	}
}

func TestExportOmitsTokensInURLsOfSettings(t *testing.T) {
	f := &applyFixture{t: t, node: start(t)}
	led(t, f.node)
	base := "http://" + testkit.Address(t)
	f.expect(0, "updated", "settings:\n  web.hook.api.url: "+base+"/?token=hunter1\n  auth.http.auth_req: "+base+"/?api_key=hunter2&password=hunter3\n", "apply")
	exported := f.output("export")
	if strings.Contains(exported, "hunter") || !strings.Contains(exported, "web.hook.api.url: {env: WEB_HOOK_API_URL}") {
		t.Fatalf("want references and no secrets in:\n%s", exported)
	}
	f.expect(0, "", exported, "diff", "--prune")
	f.expect(0, "no changes", exported, "apply", "--prune", "--keep-secrets")
}

func TestPruneWarnsOfQueuedRows(t *testing.T) {
	f := newApplyFixture(t)
	f.output("sinks", "stop", "web")
	f.output("publish", "sensors/1", "21")
	f.expect(1, "sink web has queued messages", "{sinks: {}, rules: {}}", "diff", "--prune")
}

func TestApplyChecksWholeFileFirst(t *testing.T) {
	f := newApplyFixture(t)
	before := f.output("export")
	f.file = f.with("2MB", "3MB")
	for _, c := range [][3]string{
		{"emqx_recon", "emqx_nosuch", "f.yaml:4: unknown plugin"},
		{"messages: 500", "messages: many", "f.yaml:7: retainer.max_retained_messages"},
		{"auth.pgsql.username", "node.name", "f.yaml:8: node.name cannot be set at runtime"},
		{"{allow, all}.", "{permit, all}.", "f.yaml:12: access rules"},
		{"url: http:", "url: ftp:", "f.yaml:17: sink web: url must"},
		{"type: http", "type: smtp", "f.yaml:15: sink web: type must"},
		{"forwards:", "forward_all:", "f.yaml:24: bridge hub"},
		{`FROM "sensors/#"`, `FROM "sensors/#" WHERE )`, "f.yaml:35: rule readings"},
		{"sink: web", "sink: db", "f.yaml:37: rule readings: sink db is not defined"},
	} {
		f.expect(2, c[2], f.with(c[0], c[1]), "diff")
		f.expect(1, c[2], f.with(c[0], c[1]), "apply")
	}
	if after := f.output("export"); after != before {
		t.Errorf("an invalid file changed the cluster to:\n%s", after)
	}
	f.expect(2, "usage", f.file, "diff", "extra")
	f.expect(2, "must begin with", f.file, "diff", "--url", "nowhere")
}

func TestApplyReportsWhatWasNotApplied(t *testing.T) {
	f := &applyFixture{t: t, node: start(t)}
	led(t, f.node)
	file := "settings: {mqtt.max_packet_size: 2MB, stomp.listener: '" + f.node.Addr("mqtt:tcp external") + "'}\nplugins: {stomp: true}\nrules: {a: {sql: 'SELECT * FROM \"t\"'}}\n"
	f.expect(1, "not applied: create rule a\n2 of 4 changes were applied", file, "apply")
	if _, _, err := execute(t, file, "--data-dir", dataDir(f.node), "apply", "-"); err == nil || strings.Count(err.Error(), "is already used") != 1 {
		t.Errorf("got %v, want the cause once", err)
	}
}

func TestSchemaIsPrinted(t *testing.T) {
	if out, _, err := execute(t, "", "schema"); err != nil || !json.Valid([]byte(out)) {
		t.Errorf("got %.100q and %v, want JSON", out, err)
	}
}

func TestURLOfAPIListenerIsExplained(t *testing.T) {
	n := start(t, "management.listener.http=127.0.0.1:0")
	_, _, err := execute(t, "", "--url", "http://"+n.Addr("http management"), "--user", "admin:public", "cluster", "status")
	if err == nil || !strings.Contains(err.Error(), "dashboard listener") {
		t.Errorf("got %v, want advice about the listener", err)
	}
}

func TestPipelineNeedsOnlyAnAPIKey(t *testing.T) {
	n := start(t)
	local := func(args ...string) string {
		out, err := ctl(t.Context(), n, args...)
		testkit.Must(t, err)
		return out
	}
	remote := func(input string, args ...string) string {
		out, _, err := execute(t, input, append([]string{"--url", "http://" + n.Addr("http management"), "--user", "deploy:pw"}, args...)...)
		testkit.Must(t, err)
		return out
	}
	local("apikeys", "add", "deploy", "--secret=pw")
	local("plugins", "unload", "dashboard")
	remote("version: 1\nsettings: {mqtt.max_packet_size: 2MB, auth.http.auth_req.method: get}\n", "apply", "-")
	if got, want := remote("", "export"), local("export"); got != want || !strings.Contains(got, "2MB") {
		t.Errorf("got the export:\n%s\nwant:\n%s", got, want)
	}
	if got := remote("", "status"); !strings.Contains(got, "lacewing 1.2.3 is running") || !strings.Contains(got, n.Addr("mqtt:tcp external")) {
		t.Errorf("got the status:\n%s", got)
	}
}
