//go:build integration

package packaging

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// container is a node as a container runs it: with nothing else in its root directory, no privileges, and a network of its own.
type container struct {
	*testkit.Process
	root, name, address string
}

// in is a command in the network of a container.
func (c *container) in(name string, args ...string) *exec.Cmd {
	return exec.Command("nsenter", append([]string{"-t", fmt.Sprint(c.Cmd.Process.Pid), "-n", name}, args...)...)
}

// TestManifestsRun starts the nodes of each manifest with their variables, on hosts that find each other by the names which Kubernetes and Docker give
// them: they form a cluster, and a message crosses it.
func TestManifestsRun(t *testing.T) {
	for _, program := range []string{"ip", "nsenter", "mosquitto_sub", "mosquitto_pub"} {
		testkit.Program(t, program)
	}
	if os.Getuid() != 0 {
		testkit.Unavailable(t, "networks of their own need root")
	}
	bin := binary(t)
	set := kubernetes(t, manifestFile)["StatefulSet/lacewing"]
	pods := map[string]map[string]string{}
	for i := range set.Spec.Replicas {
		vars := podVars(set, i)
		pods[vars["POD_NAME"]+"."+set.Spec.ServiceName] = vars
	}
	var p project
	if err := strict(t, "compose", composeFile, &p); err != nil {
		t.Fatal(err)
	}
	services := map[string]map[string]string{}
	for name, s := range p.Services {
		services[name] = s.Environment
	}
	t.Run("kubernetes", func(t *testing.T) { runNodes(t, bin, pods, set.Spec.ServiceName) })
	t.Run("compose", func(t *testing.T) { runNodes(t, bin, services, "") })
	t.Run("two servers", func(t *testing.T) {
		nodes := map[string]map[string]string{}
		t.Setenv("SEEDS", "lacewing@n1,lacewing@n2,lacewing@n3")
		for host, service := range map[string]string{"n1": "server", "n2": "tiebreaker", "n3": "server"} {
			t.Setenv("THIS_HOST", host)
			t.Setenv("COMPOSE_PROFILES", service)
			var p project
			testkit.Must(t, strict(t, "compose", "compose/two-servers.yaml", &p))
			if image := p.Services[service].Image; image != readImage(t).tag {
				t.Errorf("%s has the image %s", service, image)
			}
			nodes[host] = p.Services[service].Environment
		}
		runNodes(t, bin, nodes, "")
	})
}

// runNodes runs nodes with variables, by host name. all is a name that leads to every one of them.
func runNodes(t *testing.T, bin string, nodes map[string]map[string]string, all string) {
	names := slices.Sorted(maps.Keys(nodes))
	hosts := "127.0.0.1 localhost\n"
	for i, name := range names {
		hosts += fmt.Sprintf("10.201.0.%d %s %s\n", i+1, name, all)
	}
	base := t.TempDir()
	for dir := base; dir != "/" && dir != os.TempDir(); dir = filepath.Dir(dir) {
		if err := os.Chmod(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	user := readImage(t).user
	var list []*container
	for i, name := range names {
		c := &container{root: filepath.Join(base, name), name: name, address: fmt.Sprintf("10.201.0.%d", i+1)}
		for _, dir := range []string{"etc", "data"} {
			if err := os.MkdirAll(filepath.Join(c.root, dir), 0o755); err != nil {
				t.Fatal(err)
			}
		}
		if err := os.Chown(filepath.Join(c.root, "data"), user, user); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(c.root, "etc/hosts"), []byte(hosts), 0o644); err != nil {
			t.Fatal(err)
		}
		run(t, "cp", bin, filepath.Join(c.root, "lacewing"))
		// The cleanup stops the nodes one by one for good, so the last two must not wait for the first.
		// The shell waits for a line, because the node needs its address when it starts.
		cmd := exec.Command("/bin/sh", "-c", `read -r _ && exec "$@"`, "sh", testkit.Program(t, "chroot"), fmt.Sprintf("--userspec=%d:%[1]d", user), "--groups=", c.root,
			"/lacewing", "start", "--stop-on-eof", "--set", "cluster.stop_wait=1s")
		cmd.Env = []string{"LACEWING_NODE__DATA_DIR=/data"}
		for name, value := range nodes[name] {
			cmd.Env = append(cmd.Env, name+"="+value)
		}
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
		in, err := cmd.StdinPipe()
		if err != nil {
			t.Fatal(err)
		}
		c.Process = testkit.Start(t, cmd)
		t.Cleanup(func() { stop(t, c, in) })
		connect(t, list, c)
		_, err = io.WriteString(in, "\n")
		testkit.Must(t, err)
		list = append(list, c)
	}
	testkit.Retry(t, func() error {
		time.Sleep(500 * time.Millisecond) // each attempt starts a process
		for _, c := range list {
			out, err := exec.Command(bin, "ctl", "--data-dir", filepath.Join(c.root, "data"), "cluster", "status").CombinedOutput()
			if err != nil || strings.Count(string(out), " up") != len(list)-1 {
				return fmt.Errorf("%s does not see all members up: %s", c.name, out)
			}
			if out, err := exec.Command(bin, "ctl", "--data-dir", filepath.Join(c.root, "data"), "health").CombinedOutput(); err != nil {
				return fmt.Errorf("%s fails its health check: %s", c.name, out)
			}
		}
		return nil
	})
	sub := list[0].in("mosquitto_sub", "-h", "127.0.0.1", "-t", "crosses", "-C", "1", "-W", "60")
	out := make(chan string, 1)
	go func() { text, _ := sub.CombinedOutput(); out <- string(text) }()
	testkit.Retry(t, func() error {
		text, err := list[2].in("mosquitto_pub", "-h", "127.0.0.1", "-t", "crosses", "-q", "1", "-m", "over").CombinedOutput()
		if err != nil {
			return fmt.Errorf("mosquitto_pub: %w: %s", err, text)
		}
		select {
		case got := <-out:
			if got != "over\n" {
				return testkit.Final(fmt.Errorf("mosquitto_sub printed %q", got))
			}
			return nil
		case <-time.After(time.Second): // the subscription may come later
			return errors.New("the message has not arrived")
		}
	})
}

// connect gives a container its address, and ways to those before it.
func connect(t *testing.T, before []*container, c *container) {
	t.Helper()
	testkit.Run(t, c.in("ip", "link", "set", "lo", "up"))
	testkit.Run(t, c.in("ip", "addr", "add", c.address+"/32", "dev", "lo"))
	for i, o := range before {
		here, there := fmt.Sprint("to", i), fmt.Sprint("to", len(before))
		testkit.Run(t, c.in("ip", "link", "add", here, "type", "veth", "peer", "name", there, "netns", fmt.Sprint(o.Cmd.Process.Pid)))
		testkit.Run(t, c.in("ip", "link", "set", here, "up"))
		testkit.Run(t, o.in("ip", "link", "set", there, "up"))
		testkit.Run(t, c.in("ip", "route", "add", o.address, "dev", here, "src", c.address))
		testkit.Run(t, o.in("ip", "route", "add", c.address, "dev", there, "src", o.address))
	}
}

// stop shuts a node down gracefully by closing its standard input.
func stop(t *testing.T, c *container, in io.Closer) {
	in.Close()
	if code, err := c.Wait(); err != nil || code != 0 || t.Failed() {
		t.Errorf("%s: exit code %d, %v\n%s", c.name, code, err, &c.Output)
	}
}
