//go:build integration

package packaging

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

const (
	chartDir    = "helm/lacewing"
	kubeVersion = "1.27.0" // the oldest that the chart allows
)

func template(t *testing.T, release, values string) *exec.Cmd {
	t.Helper()
	cmd := exec.Command(testkit.Program(t, "helm"), "template", release, chartDir, "--kube-version", kubeVersion, "--values", "-")
	cmd.Stdin = strings.NewReader(values)
	return cmd
}

// render writes the manifest of a release and returns its path.
func render(t *testing.T, release, values string) string {
	t.Helper()
	var errs bytes.Buffer
	cmd := template(t, release, values)
	cmd.Stderr = &errs
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("helm template: %v\n%s", err, &errs)
	}
	path := filepath.Join(t.TempDir(), "release.yaml")
	if err := os.WriteFile(path, out, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// holds says whether got has all that want has. Maps and lists may have more, in any order.
func holds(got, want any) bool {
	switch want := want.(type) {
	case map[string]any:
		got, _ := got.(map[string]any)
		for key, w := range want {
			if !holds(got[key], w) {
				return false
			}
		}
		return true
	case []any:
		got, _ := got.([]any)
		for _, w := range want {
			if !slices.ContainsFunc(got, func(g any) bool { return holds(g, w) }) {
				return false
			}
		}
		return true
	}
	return reflect.DeepEqual(got, want)
}

// documents reads a file of several YAML documents.
func documents(t *testing.T, path string) (list []any) {
	t.Helper()
	for text := range bytes.SplitSeq(read(t, path), []byte("\n---\n")) {
		list = append(list, parse[any](t, text))
	}
	return list
}

// parse reads YAML or JSON.
func parse[T any](t *testing.T, text []byte) (v T) {
	t.Helper()
	if err := yaml.Unmarshal(text, &v); err != nil {
		t.Fatal(err)
	}
	return v
}

// wantObjects checks that a manifest holds all that another one says.
func wantObjects(t *testing.T, gotFile, wantFile string) {
	t.Helper()
	got := documents(t, gotFile)
	for i, want := range documents(t, wantFile) {
		if !holds(got, []any{want}) {
			t.Errorf("want all of object %d of %s, got\n%s", i+1, wantFile, read(t, gotFile))
		}
	}
}

func TestChartDoesWhatTheManifestDoes(t *testing.T) {
	file := render(t, "lacewing", "")
	wantObjects(t, file, manifestFile)
	objects := kubernetes(t, file)
	load(t, podVars(objects["StatefulSet/lacewing"], 0))
	if len(objects) != 6 {
		t.Errorf("got %d objects, want those of the manifest and a Secret", len(objects))
	}
	one, other := objects["Secret/lacewing"], kubernetes(t, render(t, "lacewing", ""))["Secret/lacewing"]
	for _, key := range []string{"cookie", "password"} {
		if one.Data[key] == other.Data[key] {
			t.Errorf("two installations have the %s %q", key, one.Data[key])
		}
	}
}

func TestChartWithEveryValue(t *testing.T) {
	file := render(t, "east", string(read(t, "testdata/values.yaml")))
	wantObjects(t, file, "testdata/release.yaml")
	objects := kubernetes(t, file)
	if _, made := objects["Secret/east-lacewing"]; made {
		t.Error("a Secret is made beside existingSecret")
	}
	cfg := load(t, podVars(objects["StatefulSet/east-lacewing"], 0))
	for _, c := range []struct{ got, want any }{
		{objects["Service/east-lacewing"].portNames(), "api coap dashboard mqtt mqtts stomp wss"},
		{objects["Service/east-lacewing-external"].portNames(), "mqtts coap"},
		{cfg.String("node.name"), "lacewing@east-lacewing-0.east-lacewing-nodes"},
		{objects["Service/east-lacewing-admin"].portNames(), "api dashboard"},
		{cfg.Int("cluster.dns.expect"), 4},
		{cfg.Duration("cluster.stop_wait").Seconds(), 1e6},
		{cfg.String("cluster.replication.rack"), "label-rack"},
		{cfg.Int("listener.tcp.external.max_connections"), 2000000},
		{cfg.String("listener.tcp.external.mountpoint"), "$(POD_NAME)/$$/"},
		{cfg.List("listener.ssl.external.tls_versions"), []string{"tlsv1.2", "tlsv1.1"}},
		{cfg.String("listener.ssl.external.certfile"), "/etc/lacewing/tls/tls.crt"},
		{cfg.String("listener.wss.external.verify"), "verify_peer"},
		{cfg.String("cluster.tls.cacertfile"), "/etc/lacewing/cluster-tls/ca.crt"},
		{cfg.Secret("auth.pgsql.password").Reveal(), "secret-pgsql-0123456789"},
	} {
		if !reflect.DeepEqual(c.got, c.want) {
			t.Errorf("got %v, want %v", c.got, c.want)
		}
	}
}

func chartConfig(t *testing.T, values string) *config.Config {
	t.Helper()
	return load(t, podVars(kubernetes(t, render(t, "lacewing", values))["StatefulSet/lacewing"], 0))
}

// Variables take precedence over files and imported settings, so a default of the chart would end a restriction that is stated there.
func TestChartSetsNoGuardUnlessAsked(t *testing.T) {
	for _, values := range []string{"", "tls: {verifyClients: false}", "tls: {secret: a, verifyClients: false}"} {
		for _, v := range chartConfig(t, values).Values() {
			isNeededForCluster := slices.Contains([]string{"node.cookie", "cluster.listen", "dashboard.default_user.password"}, v.Key)
			if v.Origin == config.OriginEnvironment && v.Row.IsGuard() && !isNeededForCluster {
				t.Errorf("with the values %q, the chart sets %s to %q", values, v.Key, v.Text)
			}
		}
	}
}

func TestChartEndsARestrictionOnlyIfThatIsStated(t *testing.T) {
	const required = `{listener.ssl.external.verify: verify_peer, listener.ssl.external.fail_if_no_peer_cert: on}`
	const ended = `
  listener.ssl.external.cacertfile: ""
  listener.ssl.external.verify: verify_none
  listener.ssl.external.fail_if_no_peer_cert: off
  listener.wss.external.cacertfile: ""
  listener.wss.external.verify: verify_none
  listener.wss.external.fail_if_no_peer_cert: off`
	for _, c := range []struct {
		before, after string
		starts        bool
	}{
		{"tls: {secret: a, verifyClients: true}", "tls: {secret: a, verifyClients: false}", false},
		{"tls: {secret: a, verifyClients: true}", "tls: {secret: a}\nconfig:" + ended, true},
		{"config: " + required, "", false},
	} {
		was := chartConfig(t, c.before).Restrictions(config.OriginEnvironment, nil)
		lost := was.LostIn(chartConfig(t, c.after), config.Runtime{Running: []string{"management", "dashboard"}})
		if starts := len(lost) == 0; starts != c.starts {
			t.Errorf("from %q to %q: got the losses %v, want a start: %t", c.before, c.after, lost, c.starts)
		}
	}
}

func TestChartStopDelay(t *testing.T) {
	for values, want := range map[string]time.Duration{"": 5 * time.Second, "config: {node.stop_delay: 0}": 0, "config: {node.stop_delay: 20s}": 20 * time.Second} {
		if got := chartConfig(t, values).Duration("node.stop_delay"); got != want {
			t.Errorf("with the values %q: got %v, want %v", values, got, want)
		}
	}
}

func (o object) portNames() string {
	var names []string
	for _, p := range o.Spec.Ports {
		names = append(names, p.Name)
	}
	return strings.Join(names, " ")
}

// Kubernetes rejects two spread constraints with one key, and a container cannot have two values for the rack.
func TestChartZonesAndRacks(t *testing.T) {
	for _, c := range []struct {
		values, rack string
		constraints  int
	}{
		{"", "label-zone", 2},
		{"topologyKey: topology.kubernetes.io/zone", "label-zone", 1},
		{`{zoneKey: "", rackLabel: ""}`, "", 1},
		{"config: {cluster.replication.rack: east}", "east", 2},
	} {
		file := render(t, "lacewing", c.values)
		rack := load(t, podVars(kubernetes(t, file)["StatefulSet/lacewing"], 0)).String("cluster.replication.rack")
		if constraints := bytes.Count(read(t, file), []byte("maxSkew:")); rack != c.rack || constraints != c.constraints {
			t.Errorf("%s: got the rack %q and %d constraints, want %q and %d", c.values, rack, constraints, c.rack, c.constraints)
		}
	}
}

func TestChartNodePort(t *testing.T) {
	got := documents(t, render(t, "lacewing", "external: {ports: [mqtt], type: NodePort}"))
	if !holds(got, parse[any](t, []byte("[{kind: Service, spec: {type: NodePort}}]"))) {
		t.Errorf("got no Service of type NodePort in %v", got)
	}
}

func TestChartIgnoresSpaceAroundAnAddress(t *testing.T) {
	got := read(t, render(t, "lacewing", `config: {listener.tcp.external: "1884 "}`))
	if !bytes.Contains(got, []byte(`{name: "mqtt", port: 1884,`)) {
		t.Errorf("got no mqtt port 1884 in\n%s", got)
	}
}

func TestChartRefuses(t *testing.T) {
	for values, want := range map[string]string{
		"replica: 3": "replica",
		"external: {ports: [mqtt], type: NodePort, sourceRanges: [192.0.2.0/24]}": "needs external.type LoadBalancer",
		"config: {mqtt: {allow_anonymous: false}}":                                "mqtt",
		"config: {node.cookie: plain}":                                            "node.cookie is set by the chart",
		"config: {management.listener.http: off}":                                 "the probes need",
		"secretConfig: {node.name: {name: a, key: b}}":                            "node.name is set by the chart",
		"config: {listener.tcp.external: 99999}":                                  "port from 1 to 65535",
		"config: {listener.tcp.external: 1883/tcp}":                               "port from 1 to 65535",
		"stopWaitSeconds: null":                                                   "stopWaitSeconds",
		"terminationGracePeriodSeconds: null":                                     "terminationGracePeriodSeconds",
		"replicas: null":                                                          "replicas",
		"storage: {size: 10GB}":                                                   "size",
		"storage: {size: null}":                                                   "size",
		`topologyKey: ""`:                                                         "topologyKey",
		`zoneKey: "zone "`:                                                        "zoneKey",
		"tls: {verifyClients: true}":                                              "needs tls.secret",
		"extraPorts: [{name: mqtt, port: 1}]":                                     "the name mqtt is taken",
		"extraPorts: [{name: more, port: 1883}]":                                  "are both 1883/TCP",
		"external: {ports: [cluster]}":                                            "no port is named cluster",
		"routes: {tls: {mqtts: {parentRefs: [{name: a}]}}}":                       "hostnames",
		"routes: {tcp: {coap: {parentRefs: [{name: a}]}}}":                        "no TCP port is named coap",
	} {
		if out, err := template(t, "lacewing", values).CombinedOutput(); err == nil || !strings.Contains(string(out), want) {
			t.Errorf("%s: got %v, %.300s; want a refusal with %q", values, err, out, want)
		}
	}
}

func TestChartExamples(t *testing.T) {
	for _, m := range regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllSubmatch(read(t, chartDir+"/README.md"), -1) {
		load(t, podVars(kubernetes(t, render(t, "lacewing", string(m[1])))["StatefulSet/lacewing"], 0))
	}
}

type schema struct{ Properties map[string]schema }

// rows gives the lines of the README for the values of a mapping, which has to have what the schema has.
func (s schema) rows(t *testing.T, prefix string, values *yaml.Node) (table string) {
	t.Helper()
	for pair := range slices.Chunk(values.Content, 2) {
		key, value := pair[0], pair[1]
		inner, known := s.Properties[key.Value]
		if !known {
			t.Errorf("%s%s is not in the schema", prefix, key.Value)
		}
		delete(s.Properties, key.Value)
		if inner.Properties != nil {
			table += inner.rows(t, prefix+key.Value+".", value)
			continue
		}
		text, err := yaml.Marshal(value)
		if err != nil {
			t.Fatal(err)
		}
		table += fmt.Sprintf("| `%s%s` | `%s` | %s |\n", prefix, key.Value, bytes.TrimSpace(text), strings.TrimPrefix(key.HeadComment, "# "))
	}
	for name := range s.Properties {
		t.Errorf("%s%s is not in values.yaml", prefix, name)
	}
	return table
}

func TestChartValuesAreDocumented(t *testing.T) {
	s := parse[schema](t, read(t, chartDir+"/values.schema.json"))
	delete(s.Properties, "global") // which helm gives to a subchart
	want := s.rows(t, "", parse[yaml.Node](t, read(t, chartDir+"/values.yaml")).Content[0])
	if !strings.HasSuffix(string(read(t, chartDir+"/README.md")), "---|\n"+want) {
		t.Errorf("want the README to end with the table\n%s", want)
	}
}
