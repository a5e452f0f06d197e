//go:build integration

package packaging

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// binary returns the static binary, as a release has it.
func binary(t *testing.T) string {
	t.Helper()
	return testkit.Build(t, testkit.Target{Name: "lacewing-static", Package: ".", Static: true})
}

func run(t *testing.T, name string, args ...string) string {
	t.Helper()
	return testkit.Run(t, exec.Command(name, args...))
}

func TestUnitVerifies(t *testing.T) {
	testkit.Program(t, "systemd-analyze")
	unit, err := os.ReadFile("lacewing.service")
	if err != nil {
		t.Fatal(err)
	}
	installed := bytes.ReplaceAll(unit, []byte("/usr/bin/lacewing"), []byte(binary(t)))
	path := filepath.Join(t.TempDir(), "lacewing.service")
	if err := os.WriteFile(path, installed, 0o644); err != nil {
		t.Fatal(err)
	}
	if out := run(t, "systemd-analyze", "verify", "--man=no", path); strings.Contains(out, "lacewing") {
		t.Errorf("systemd-analyze verify complains:\n%s", out)
	}
}

// TestEmptyRoot runs the binary as the container image does: nothing else in the root directory, no
// privileges.
func TestEmptyRoot(t *testing.T) {
	testkit.SkipInMergeCheck(t)
	if os.Getuid() != 0 {
		testkit.Unavailable(t, "chroot needs root")
	}
	root := t.TempDir()
	for dir := root; dir != "/" && dir != os.TempDir(); dir = filepath.Dir(dir) {
		if err := os.Chmod(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	content, err := os.ReadFile(binary(t))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(root, "lacewing"), content, 0o755); err != nil {
		t.Fatal(err)
	}
	const uid = 65532
	data := filepath.Join(root, "data")
	if err := os.Mkdir(data, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Chown(data, uid, uid); err != nil {
		t.Fatal(err)
	}
	flags := testkit.SetFlags(testkit.NodeSettings(map[string]string{"listener.ssl.external": "127.0.0.1:0"}))
	command := func(args ...string) *exec.Cmd {
		cmd := exec.Command("/lacewing", append(args, flags...)...)
		cmd.Dir, cmd.Env = "/", []string{"LACEWING_NODE__DATA_DIR=/data"}
		cmd.SysProcAttr = &syscall.SysProcAttr{Chroot: root, Credential: &syscall.Credential{Uid: uid, Gid: uid}}
		return cmd
	}
	if out, err := command("config", "check").CombinedOutput(); err != nil {
		t.Errorf("config check with a read-only root: %v\n%s", err, out)
	}
	if left, _ := os.ReadDir(data); len(left) > 0 {
		t.Errorf("config check has left %v in the data directory", left)
	}
	p := testkit.Start(t, command("start"))
	resp, err := http.Get(awaitAPI(t, p) + "/status")
	if err != nil {
		t.Fatalf("status: %v\n%s", err, &p.Output)
	}
	body, _ := io.ReadAll(resp.Body)
	resp.Body.Close()
	if !strings.Contains(string(body), "running") {
		t.Errorf("status: got %q, want the word running", body)
	}
	testkit.Must(t, p.Stop())
}

// awaitAPI waits until the node logs where its API listens, and returns the URL.
func awaitAPI(t *testing.T, p *testkit.Process) string {
	t.Helper()
	address, err := p.Address("http management")
	testkit.Must(t, err)
	return "http://" + address
}

// install copies a program with its libraries into a root directory.
func install(t *testing.T, root, program string) {
	t.Helper()
	path := testkit.Program(t, program)
	run(t, "cp", "-L", path, filepath.Join(root, "bin", program))
	for _, lib := range regexp.MustCompile(`/\S+`).FindAllString(run(t, "ldd", path), -1) {
		if err := os.MkdirAll(filepath.Join(root, filepath.Dir(lib)), 0o755); err != nil {
			t.Fatal(err)
		}
		run(t, "cp", "-L", lib, filepath.Join(root, lib))
	}
}

func TestPackages(t *testing.T) {
	testkit.SkipInMergeCheck(t)
	testkit.Program(t, "rpm")
	testkit.Program(t, "dpkg")
	testkit.Program(t, "busybox")
	if os.Getuid() != 0 {
		testkit.Unavailable(t, "dpkg --root needs root")
	}
	dist := t.TempDir()
	cmd := exec.Command("../tools/dist.sh")
	cmd.Env = append(os.Environ(), "OUT="+dist, "TARGETS=linux/amd64")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("dist.sh: %v\n%s", err, out)
	}
	one := func(pattern string) string {
		t.Helper()
		matches, _ := filepath.Glob(filepath.Join(dist, pattern))
		if len(matches) != 1 {
			t.Fatalf("%s: got %v, want one file", pattern, matches)
		}
		return matches[0]
	}
	for _, pattern := range []string{"*_openapi_v3.yaml", "*.tgz", "*_grafana.tar.gz"} {
		if name := filepath.Base(one(pattern)); !bytes.Contains(read(t, one("SHA256SUMS")), []byte(name)) {
			t.Errorf("%s has no checksum", name)
		}
	}
	want := []string{
		"/usr/bin/lacewing", "/etc/lacewing/lacewing.conf", "/usr/lib/systemd/system/lacewing.service",
		"/usr/share/doc/lacewing/LICENSE", "/usr/share/doc/lacewing/NOTICE", "/usr/share/doc/lacewing/THIRD-PARTY-LICENCES",
		"/usr/share/doc/lacewing/copyright", "/usr/share/doc/lacewing/changelog.gz", "/usr/share/doc/lacewing/README.md",
		"/usr/share/man/man1/lacewing.1.gz", "/usr/share/bash-completion/completions/lacewing", "/usr/share/fish/vendor_completions.d/lacewing.fish",
	}
	readme, err := os.ReadFile("../README.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, link := range regexp.MustCompile(`\]\(([^):#]+)(#[^)]*)?\)`).FindAllSubmatch(readme, -1) {
		want = append(want, "/usr/share/doc/lacewing/"+string(link[1]))
	}
	for _, pattern := range []string{"../docs/*.md", "../docs/*/*.md"} {
		pages, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, page := range pages {
			want = append(want, "/usr/share/doc/lacewing/"+strings.TrimPrefix(page, "../"))
		}
	}
	listed := strings.Fields(run(t, "rpm", "-qpl", one("*.rpm")))
	for _, path := range want {
		if !slices.Contains(listed, path) {
			t.Errorf("rpm -qpl: %s is missing", path)
		}
	}

	if list := run(t, "rpm", "-qplv", one("*.rpm")); !regexp.MustCompile(`-rw-r-----\s+\d+\s+root\s+lacewing\s.* /etc/lacewing/lacewing.conf`).MatchString(list) {
		t.Errorf("the configuration holds secrets, and others than the node may read it:\n%s", list)
	}

	// dpkg runs the maintainer scripts inside the root, so it needs a shell there, and what they call.
	root := t.TempDir()
	for _, dir := range []string{"bin", "dev", "etc", "var/lib/dpkg/info", "var/lib/dpkg/updates", "var/lib/dpkg/triggers", "var/log", "tmp"} {
		if err := os.MkdirAll(filepath.Join(root, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for file, text := range map[string]string{
		"var/lib/dpkg/status": "", "var/lib/dpkg/available": "", "dev/null": "", "etc/passwd": "root:x:0:0::/:/bin/sh\n", "etc/group": "root:x:0:\n", "etc/login.defs": "",
	} {
		if err := os.WriteFile(filepath.Join(root, file), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	busybox := testkit.Program(t, "busybox")
	run(t, "cp", "-L", busybox, filepath.Join(root, "bin/sh"))
	for _, program := range []string{"useradd", "groupadd", "getent", "stat", "chgrp", "chmod", "install", "ln", "rm", "readlink"} {
		install(t, root, program)
	}
	// The command of EMQ's package stays what it is.
	theirs := filepath.Join(root, "usr/bin/emqttd_ctl")
	if err := errors.Join(os.MkdirAll(filepath.Dir(theirs), 0o755), os.WriteFile(theirs, []byte("#!/bin/sh\n"), 0o755)); err != nil {
		t.Fatal(err)
	}
	run(t, "dpkg", "--root="+root, "-i", one("*.deb"))
	if to, err := os.Readlink(filepath.Join(root, "usr/bin/emqx_ctl")); err != nil || to != "lacewing" {
		t.Errorf("emqx_ctl is a link to %q (%v), want lacewing", to, err)
	}
	if _, err := os.Readlink(theirs); err == nil {
		t.Error("the emqttd_ctl of another package was replaced")
	}
	conf := filepath.Join(root, "etc/lacewing/lacewing.conf")
	nodesAlone := func(when string) {
		t.Helper()
		groups, err := os.ReadFile(filepath.Join(root, "etc/group"))
		group := regexp.MustCompile(`(?m)^lacewing:[^:]*:(\d+):`).FindSubmatch(groups)
		if err != nil || group == nil {
			t.Fatalf("%s: there is no group for the node: %v\n%s", when, err, groups)
		}
		if got, want := run(t, "stat", "-c", "%a %u %g", conf), "640 0 "+string(group[1])+"\n"; got != want {
			t.Errorf("%s: the configuration has mode, owner and group %s, want %s", when, got, want)
		}
	}
	nodesAlone("new")
	// An upgrade from a release that had everybody read it.
	if err := errors.Join(os.WriteFile(conf, []byte("node.cookie = kept\n"), 0o644), os.Chmod(conf, 0o644), os.Chown(conf, 0, 0)); err != nil {
		t.Fatal(err)
	}
	run(t, "dpkg", "--root="+root, "-i", one("*.deb"))
	nodesAlone("after an upgrade")
	if text, err := os.ReadFile(conf); err != nil || string(text) != "node.cookie = kept\n" {
		t.Errorf("the configuration after an upgrade: %q, %v", text, err)
	}
	for _, path := range want {
		if _, err := os.Stat(filepath.Join(root, path)); err != nil {
			t.Errorf("after dpkg -i: %v", err)
		}
	}
	version := exec.Command("/usr/bin/lacewing", "version")
	version.SysProcAttr = &syscall.SysProcAttr{Chroot: root}
	version.Dir = "/"
	number, err := os.ReadFile("../VERSION")
	if err != nil {
		t.Fatal(err)
	}
	if out, err := version.CombinedOutput(); err != nil || !strings.Contains(string(out), strings.TrimSpace(string(number))) {
		t.Errorf("lacewing version in the root: %v, got %q, want it to name %s", err, out, number)
	}
	run(t, "dpkg", "--root="+root, "-r", "lacewing")
	if _, err := os.Lstat(filepath.Join(root, "usr/bin/emqx_ctl")); err == nil {
		t.Error("emqx_ctl is left when the package is gone")
	}
	if _, err := os.Lstat(theirs); err != nil {
		t.Errorf("the emqttd_ctl of another package: %v", err)
	}

	sums, err := os.ReadFile(filepath.Join(dist, "SHA256SUMS"))
	if err != nil {
		t.Fatal(err)
	}
	released, err := os.ReadDir(dist)
	if got := strings.Count(string(sums), "\n"); err != nil || got != len(released)-2 { // without itself and the mark of dist.sh
		t.Errorf("SHA256SUMS: got %d lines, want one for each other file of %v, %v", got, released, err)
	}
}

func TestDistKeepsOtherFiles(t *testing.T) {
	file := filepath.Join(t.TempDir(), "thesis.txt")
	testkit.Must(t, os.WriteFile(file, nil, 0o600))
	cmd := exec.Command("../tools/dist.sh")
	cmd.Env = append(os.Environ(), "OUT="+filepath.Dir(file))
	out, err := cmd.CombinedOutput()
	if _, missing := os.Stat(file); err == nil || missing != nil || !strings.Contains(string(out), "has not created") {
		t.Errorf("got %v and %v after: %s", err, missing, out)
	}
}
