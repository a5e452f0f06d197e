//go:build integration

package packaging

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

const (
	manifestFile = "kubernetes/lacewing.yaml"
	composeFile  = "compose/compose.yaml"
)

// strict decodes a file with the published types of its format, and copies the fields that into has. Those types take minutes to
// compile, so the calling test runs daily.
func strict(t *testing.T, format, path string, into any) error {
	t.Helper()
	testkit.SkipInMergeCheck(t)
	at, err := filepath.Abs(path)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(testkit.Build(t, testkit.Target{Name: "strict", Dir: "strict", Package: "."}), format, at)
	cmd.Env = append(os.Environ(), "LACEWING_COOKIE=0123456789abcdef", "LACEWING_PASSWORD=not-public")
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%w: %s", err, strings.TrimSpace(errs.String()))
	}
	return json.Unmarshal(out.Bytes(), into)
}

// object is what the test looks at of an object of Kubernetes.
type object struct {
	Kind     string
	Metadata struct{ Name string }
	Data     map[string]string
	Spec     struct {
		ServiceName                    string
		Replicas                       int
		PodManagementPolicy, ClusterIP string
		PublishNotReadyAddresses       bool
		Selector                       any
		Ports                          []port
		Template                       struct{ Spec pod }
		Retention                      struct{ WhenScaled, WhenDeleted string } `json:"persistentVolumeClaimRetentionPolicy"`
		VolumeClaimTemplates           []struct{ Metadata struct{ Name string } }
	}
}

type port struct {
	Name, TargetPort    string
	Port, ContainerPort int
}

type pod struct {
	TerminationGracePeriodSeconds int
	SecurityContext               struct{ RunAsUser, FsGroup int }
	Containers                    []struct {
		Image                                       string
		Env                                         []variable
		Ports                                       []port
		VolumeMounts                                []struct{ Name, MountPath string }
		StartupProbe, LivenessProbe, ReadinessProbe struct{ HTTPGet struct{ Path, Port string } }
	}
}

type variable struct {
	Name, Value string
	ValueFrom   struct {
		FieldRef     struct{ FieldPath string }
		SecretKeyRef struct{ Name, Key string }
	}
}

// project is what the test looks at of a compose file.
type project struct {
	Services map[string]struct {
		Image           string
		Build           any
		PullPolicy      string `json:"pull_policy"`
		Environment     map[string]string
		StopGracePeriod string `json:"stop_grace_period"`
		Ports           []struct {
			HostIP    string `json:"host_ip"`
			Target    int
			Published string
		}
		Volumes []struct{ Source, Target string }
	}
	Volumes map[string]any
}

// Both roles use one volume, so they must never start together.
func TestTwoServersStartsOneRole(t *testing.T) {
	t.Setenv("SEEDS", "lacewing@n1,lacewing@n2,lacewing@n3")
	t.Setenv("THIS_HOST", "n1")
	for profile, want := range map[string]int{"": 0, "server": 1, "tiebreaker": 1} {
		t.Setenv("COMPOSE_PROFILES", profile)
		var p project
		testkit.Must(t, strict(t, "compose", "compose/two-servers.yaml", &p))
		if _, found := p.Services[profile]; len(p.Services) != want || found != (want == 1) {
			t.Errorf("the profile %q starts %v", profile, p.Services)
		}
	}
}

// image is what the Dockerfile says.
type image struct {
	ports     []int
	user      int
	data, tag string
}

func readImage(t *testing.T) (i image) {
	t.Helper()
	text, err := os.ReadFile("../Dockerfile")
	if err != nil {
		t.Fatal(err)
	}
	version, err := os.ReadFile("../VERSION")
	if err != nil {
		t.Fatal(err)
	}
	text = text[strings.LastIndex(string(text), "\nFROM "):] // the default image
	find := func(pattern string) string {
		m := regexp.MustCompile(`(?m)` + pattern).FindSubmatch(text)
		if m == nil {
			t.Fatalf("the Dockerfile has no %s", pattern)
		}
		return string(m[1])
	}
	for p := range strings.FieldsSeq(find(`^EXPOSE (.*)`)) {
		n, _ := strconv.Atoi(p)
		i.ports = append(i.ports, n)
	}
	i.user, _ = strconv.Atoi(find(`^USER (\d+)`))
	i.data = find(`^VOLUME (\S+)`)
	i.tag = "lacewing:" + strings.TrimSpace(string(version))
	return i
}

// load gives the configuration that variables make. What they name has to be there.
func load(t *testing.T, vars map[string]string) *config.Config {
	t.Helper()
	var list []string
	for name, value := range vars {
		if strings.HasPrefix(name, config.EnvPrefix) && !strings.Contains(name, "__") {
			t.Errorf("%s has no __, so that a key that does not exist would not be noticed", name)
		}
		list = append(list, name+"="+value)
	}
	c, err := config.Load(node.Table(), config.LoadOptions{Environ: list})
	if err != nil {
		t.Fatalf("the variables are no configuration: %v", err)
	}
	return c
}

// listening gives the ports that a configuration listens at, loopback apart.
func listening(t *testing.T, c *config.Config) (ports []int) {
	t.Helper()
	for _, key := range []string{
		"listener.tcp.external", "listener.ssl.external", "listener.ws.external", "listener.wss.external", "management.listener.http",
		"dashboard.listener.http", "cluster.listen",
	} {
		_, p, err := net.SplitHostPort(config.ListenAddress(c.String(key)))
		n, err2 := strconv.Atoi(p)
		if err := errors.Join(err, err2); err != nil {
			t.Fatalf("%s: %v", key, err)
		}
		ports = append(ports, n)
	}
	return ports
}

// kubernetes reads a manifest, and checks it against the published types in a subtest.
func kubernetes(t *testing.T, file string) map[string]object {
	t.Helper()
	t.Run("types", func(t *testing.T) { testkit.Must(t, strict(t, "kubernetes", file, new(any))) })
	manifest, err := os.ReadFile(file)
	testkit.Must(t, err)
	objects := map[string]object{}
	for documents := yaml.NewDecoder(bytes.NewReader(manifest)); ; {
		var document map[string]any
		err := documents.Decode(&document)
		if errors.Is(err, io.EOF) {
			return objects
		}
		testkit.Must(t, err)
		text, err := json.Marshal(document) // unlike YAML, JSON matches field names in any case
		testkit.Must(t, err)
		var o object
		testkit.Must(t, json.Unmarshal(text, &o))
		objects[o.Kind+"/"+o.Metadata.Name] = o
	}
}

// podVars are the variables of the pod with that number.
func podVars(o object, i int) map[string]string {
	vars := map[string]string{}
	for _, e := range o.Spec.Template.Spec.Containers[0].Env {
		value := e.Value
		switch {
		case e.ValueFrom.FieldRef.FieldPath == "metadata.name":
			value = o.Metadata.Name + "-" + strconv.Itoa(i)
		case strings.HasPrefix(e.ValueFrom.FieldRef.FieldPath, "metadata.labels['"):
			value = "label-" + filepath.Base(strings.Split(e.ValueFrom.FieldRef.FieldPath, "'")[1])
		case e.ValueFrom.SecretKeyRef.Key != "":
			value = "secret-" + e.ValueFrom.SecretKeyRef.Key + "-0123456789"
		}
		pairs := []string{"$$", "$"}
		for name, v := range vars {
			pairs = append(pairs, "$("+name+")", v)
		}
		vars[e.Name] = strings.NewReplacer(pairs...).Replace(value)
	}
	return vars
}

func TestKubernetes(t *testing.T) {
	objects, img := kubernetes(t, manifestFile), readImage(t)
	nodes, entry, set := objects["Service/lacewing-nodes"], objects["Service/lacewing"], objects["StatefulSet/lacewing"]
	if len(objects) != 5 || len(set.Spec.Template.Spec.Containers) != 1 || objects["PodDisruptionBudget/lacewing"].Kind == "" {
		t.Fatalf("objects %v", slices.Collect(maps.Keys(objects)))
	}
	p, c := set.Spec.Template.Spec, set.Spec.Template.Spec.Containers[0]
	cfg := load(t, podVars(set, 0))
	var named []int
	numbers := map[string]int{}
	for _, x := range c.Ports {
		named = append(named, x.ContainerPort)
		numbers[x.Name] = x.ContainerPort
	}
	if want := listening(t, cfg); !slices.Equal(sorted(named), sorted(want)) || !slices.Equal(sorted(want), sorted(img.ports)) {
		t.Errorf("the container has ports %v, the configuration %v, the image %v", named, want, img.ports)
	}
	admin := objects["Service/lacewing-admin"]
	if !admin.Spec.PublishNotReadyAddresses || admin.portNames() != "api dashboard" || entry.Spec.PublishNotReadyAddresses {
		t.Errorf("want only the console and the API to reach pods that are not ready, got %+v and %+v", admin.Spec, entry.Spec)
	}
	for _, s := range []object{nodes, entry, admin} {
		for _, x := range s.Spec.Ports {
			if numbers[x.TargetPort] == 0 || x.Port != numbers[x.TargetPort] {
				t.Errorf("service %s leads %d to %s, which is %d", s.Metadata.Name, x.Port, x.TargetPort, numbers[x.TargetPort])
			}
		}
		if fmt.Sprint(s.Spec.Selector) != "map[app.kubernetes.io/name:lacewing]" {
			t.Errorf("service %s selects %v", s.Metadata.Name, s.Spec.Selector)
		}
	}
	for _, x := range entry.Spec.Ports {
		if x.TargetPort == "cluster" {
			t.Error("the service for clients leads to the cluster port")
		}
	}
	if nodes.Spec.ClusterIP != "None" || !nodes.Spec.PublishNotReadyAddresses || set.Spec.ServiceName != nodes.Metadata.Name ||
		cfg.String("cluster.dns.name") != nodes.Metadata.Name || set.Spec.PodManagementPolicy != "Parallel" {
		t.Errorf("nodes that are not ready cannot find each other: %+v, %q of %q", nodes, cfg.String("cluster.dns.name"), set.Spec.ServiceName)
	}
	if got, want := cfg.String("node.name"), "lacewing@lacewing-0."+nodes.Metadata.Name; got != want {
		t.Errorf("node.name %q, want %q", got, want)
	}
	if got := cfg.String("cluster.replication.rack"); got != "label-zone" {
		t.Errorf("cluster.replication.rack is %q, want the pod's zone label", got)
	}
	if cfg.Int("cluster.dns.expect") != set.Spec.Replicas {
		t.Errorf("%d replicas, and cluster.dns.expect %d", set.Spec.Replicas, cfg.Int("cluster.dns.expect"))
	}
	if set.Spec.Retention.WhenScaled != "Retain" || set.Spec.Retention.WhenDeleted != "Retain" {
		t.Errorf("volumes are deleted: %+v", set.Spec.Retention)
	}
	if wait, timeout := cfg.Duration("cluster.stop_wait"), cfg.Duration("node.stop_delay")+cfg.Duration("node.shutdown_timeout"); wait == 0 || p.TerminationGracePeriodSeconds <= int((wait+timeout).Seconds()) {
		t.Errorf("the grace period is %d s, but the node waits for %v and then stops within %v", p.TerminationGracePeriodSeconds, wait, timeout)
	}
	if p.SecurityContext.RunAsUser != img.user || p.SecurityContext.FsGroup != img.user || c.Image != img.tag {
		t.Errorf("%s as %d, the image is %s for %d", c.Image, p.SecurityContext.RunAsUser, img.tag, img.user)
	}
	if len(c.VolumeMounts) != 1 || c.VolumeMounts[0].MountPath != img.data || c.VolumeMounts[0].Name != set.Spec.VolumeClaimTemplates[0].Metadata.Name {
		t.Errorf("mounts %+v, the data are in %s", c.VolumeMounts, img.data)
	}
	for probe, path := range map[string]string{
		c.StartupProbe.HTTPGet.Path + c.StartupProbe.HTTPGet.Port: "/livez", c.LivenessProbe.HTTPGet.Path + c.LivenessProbe.HTTPGet.Port: "/livez",
		c.ReadinessProbe.HTTPGet.Path + c.ReadinessProbe.HTTPGet.Port: "/readyz",
	} {
		if probe != path+"api" {
			t.Errorf("probe %q, want %s at the port api", probe, path)
		}
	}
	for _, key := range []string{"node.cookie", "dashboard.default_user.password"} {
		if got := cfg.Secret(key).Reveal(); !strings.HasPrefix(got, "secret-") {
			t.Errorf("%s does not come from the secret", key)
		}
	}
}

func sorted(list []int) []int { return slices.Sorted(slices.Values(list)) }

func TestCompose(t *testing.T) {
	var p project
	if err := strict(t, "compose", composeFile, &p); err != nil {
		t.Fatal(err)
	}
	img := readImage(t)
	var names []string
	builds := 0
	for name, s := range p.Services {
		if s.Build != nil {
			builds++
		}
		if s.PullPolicy != "never" {
			t.Errorf("%s: the image may come from a registry, where it is somebody else's", name)
		}
		cfg := load(t, s.Environment)
		names = append(names, cfg.String("node.name"))
		if cfg.String("node.name") != "lacewing@"+name || s.Image != img.tag || s.StopGracePeriod != "1m0s" {
			t.Errorf("%s: node %s of %s, %s to end", name, cfg.String("node.name"), s.Image, s.StopGracePeriod)
		}
		if len(s.Volumes) != 1 || s.Volumes[0].Target != img.data || s.Volumes[0].Source != name {
			t.Errorf("%s: volumes %+v, the data are in %s", name, s.Volumes, img.data)
		}
		for _, x := range s.Ports {
			if !slices.Contains(listening(t, cfg), x.Target) || x.HostIP != "127.0.0.1" || x.Target == 5370 {
				t.Errorf("%s: port %+v", name, x)
			}
		}
		if seeds := cfg.List("cluster.static.seeds"); len(seeds) != len(p.Services) || !slices.Contains(seeds, cfg.String("node.name")) {
			t.Errorf("%s: seeds %v", name, seeds)
		}
	}
	if len(names) != 3 || builds != 1 {
		t.Errorf("nodes %v, %d of which build the image, want 3 and 1", names, builds)
	}
}

// What the published types do not know is refused.
func TestManifestsAreRead(t *testing.T) {
	for _, c := range []struct{ format, file, was, is string }{
		{"kubernetes", manifestFile, "podManagementPolicy:", "podManagmentPolicy:"},
		{"kubernetes", manifestFile, "  replicas: 3\n", "  replicas: 3\n  replicas: 3\n"},
		{"kubernetes", manifestFile, "replicas: 3", "replicas: three"},
		{"kubernetes", manifestFile, "apps/v1", "apps/v0"},
		{"compose", composeFile, "stop_grace_period:", "stop_grace:"},
		{"compose", composeFile, `volumes: ["n1:/data"]`, `volumes: ["n4:/data"]`},
		{"compose", composeFile, `127.0.0.1:1883:1883`, `127.0.0.1:1883:mqtt`},
	} {
		text, err := os.ReadFile(c.file)
		if err != nil {
			t.Fatal(err)
		}
		changed := strings.Replace(string(text), c.was, c.is, 1)
		if changed == string(text) {
			t.Fatalf("%s has no %q", c.file, c.was)
		}
		path := filepath.Join(t.TempDir(), filepath.Base(c.file))
		if err := os.WriteFile(path, []byte(changed), 0o600); err != nil {
			t.Fatal(err)
		}
		var any any
		if err := strict(t, c.format, path, &any); err == nil {
			t.Errorf("%s with %q is taken", c.file, c.is)
		}
	}
}
