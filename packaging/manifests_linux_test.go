package packaging

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testprogram"
)

// container is a node as a container runs it: with nothing else in its root directory, no privileges, and a network of its own.
type container struct {
	*exec.Cmd
	root, name, address string
	mu                  sync.Mutex
	log                 bytes.Buffer // guarded by mu
}

func (c *container) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.log.Write(p)
}

func (c *container) text() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.log.String()
}

// in is a command in the network of a container.
func (c *container) in(name string, args ...string) *exec.Cmd {
	return exec.Command("nsenter", append([]string{"-t", fmt.Sprint(c.Process.Pid), "-n", name}, args...)...)
}

// TestManifestsRun starts the nodes of both with their variables, on hosts that find each other by the names which Kubernetes and Docker give
// them: they form a cluster, and a message crosses it.
func TestManifestsRun(t *testing.T) {
	for _, program := range []string{"ip", "nsenter", "mosquitto_sub", "mosquitto_pub"} {
		testprogram.Find(t, program)
	}
	if os.Getuid() != 0 {
		t.Skip("networks of their own need root")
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
		if err := os.Link(bin, filepath.Join(c.root, "lacewing")); err != nil {
			t.Fatal(err)
		}
		c.Cmd = exec.Command("/lacewing", "start", "--stop-on-eof")
		c.Dir = "/"
		c.Env = []string{"LACEWING_NODE__DATA_DIR=/data"}
		for name, value := range nodes[name] {
			c.Env = append(c.Env, name+"="+value)
		}
		c.SysProcAttr = &syscall.SysProcAttr{
			Chroot: c.root, Credential: &syscall.Credential{Uid: uint32(user), Gid: uint32(user)}, Cloneflags: syscall.CLONE_NEWNET,
		}
		c.Stdout, c.Stderr = c, c
		in, err := c.StdinPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := c.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { stop(t, c, in) })
		connect(t, list, c)
		list = append(list, c)
	}
	poll(t, list, "members that are up", func() (string, bool) {
		for _, c := range list {
			out, err := exec.Command(bin, "ctl", "--data-dir", filepath.Join(c.root, "data"), "cluster", "status").CombinedOutput()
			if err != nil || strings.Count(string(out), " up") != len(list)-1 {
				return c.name + ": " + string(out), false
			}
		}
		return "", true
	})
	sub := list[0].in("mosquitto_sub", "-h", "127.0.0.1", "-t", "crosses", "-C", "1", "-W", "60")
	out := make(chan string, 1)
	go func() { text, _ := sub.CombinedOutput(); out <- string(text) }()
	poll(t, list, "message", func() (string, bool) {
		text, err := list[2].in("mosquitto_pub", "-h", "127.0.0.1", "-t", "crosses", "-q", "1", "-m", "over").CombinedOutput()
		if err != nil {
			return string(text), false
		}
		select {
		case got := <-out:
			return got, got == "over\n"
		case <-time.After(time.Second): // the subscription may come later
			return "", false
		}
	})
}

// connect gives a container its address, and ways to those before it.
func connect(t *testing.T, before []*container, c *container) {
	t.Helper()
	run := func(cmd *exec.Cmd) {
		t.Helper()
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", cmd.Args, err, out)
		}
	}
	run(c.in("ip", "link", "set", "lo", "up"))
	run(c.in("ip", "addr", "add", c.address+"/32", "dev", "lo"))
	for i, o := range before {
		here, there := fmt.Sprint("to", i), fmt.Sprint("to", len(before))
		run(c.in("ip", "link", "add", here, "type", "veth", "peer", "name", there, "netns", fmt.Sprint(o.Process.Pid)))
		run(c.in("ip", "link", "set", here, "up"))
		run(o.in("ip", "link", "set", there, "up"))
		run(c.in("ip", "route", "add", o.address, "dev", here, "src", c.address))
		run(o.in("ip", "route", "add", c.address, "dev", there, "src", o.address))
	}
}

// stop ends a node, in order.
func stop(t *testing.T, c *container, in io.Closer) {
	in.Close()
	done := make(chan error, 1)
	go func() { done <- c.Wait() }()
	select {
	case err := <-done:
		if err != nil {
			t.Errorf("%s: %v\n%s", c.name, err, c.text())
		}
	case <-time.After(time.Minute):
		c.Process.Kill()
		t.Errorf("%s does not end\n%s", c.name, c.text())
	}
}

// poll waits until something is there.
func poll(t *testing.T, list []*container, what string, ready func() (string, bool)) {
	t.Helper()
	end := time.Now().Add(time.Minute)
	for {
		last, ok := ready()
		if ok {
			return
		}
		if time.Now().After(end) {
			for _, c := range list {
				t.Logf("%s:\n%s", c.name, c.text())
			}
			t.Fatalf("no %s within a minute: %s", what, last)
		}
		time.Sleep(200 * time.Millisecond)
	}
}
