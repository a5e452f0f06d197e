//go:build integration

package systemd

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// slowTimeout limits a boot or a command. Software emulation on a busy host is very slow.
const slowTimeout = 10 * time.Minute

// machine is a virtual machine without a network. Its root shell answers each command with the output and a line "@@ STATUS".
type machine struct {
	t            *testing.T
	kernel, disk string
	console      string // file that gets the kernel's and systemd's messages

	qemu    *exec.Cmd
	input   *os.File
	output  *os.File
	scanner *bufio.Scanner
}

// newMachine boots a copy of the system that machine.sh has created in dir. The files are copied to /root, by their new names.
func newMachine(t *testing.T, dir string, files map[string]string) *machine {
	work := t.TempDir()
	m := &machine{t: t, kernel: filepath.Join(dir, "vmlinuz"), disk: filepath.Join(work, "disk"), console: filepath.Join(work, "console")}
	testkit.Run(t, exec.Command(testkit.Program(t, "mke2fs"), "-q", "-t", "ext4", "-d", filepath.Join(dir, "root"), m.disk, "3G"))
	for name, source := range files {
		testkit.Run(t, exec.Command(testkit.Program(t, "debugfs"), "-w", "-R", "write "+source+" /root/"+name, m.disk))
	}
	t.Cleanup(m.cutPower)
	m.boot()
	return m
}

func (m *machine) boot() {
	m.t.Helper()
	m.qemu = exec.Command(testkit.Program(m.t, "qemu-system-x86_64"), "-nodefaults", "-display", "none", "-m", "1024", "-smp", "1",
		"-kernel", m.kernel, "-append", "root=/dev/nvme0n1 rw console=ttyS0 quiet mitigations=off",
		"-drive", "if=none,id=disk,format=raw,file="+m.disk, "-device", "nvme,serial=1,drive=disk",
		"-serial", "file:"+m.console, "-serial", "stdio")
	stdin, input, err := os.Pipe()
	testkit.Must(m.t, err)
	defer stdin.Close()
	output, stdout, err := os.Pipe()
	testkit.Must(m.t, err)
	defer stdout.Close()
	m.qemu.Stdin, m.qemu.Stdout, m.qemu.Stderr = stdin, stdout, os.Stderr
	m.input, m.output, m.scanner = input, output, bufio.NewScanner(output)
	testkit.Must(m.t, m.qemu.Start())
	m.read()
}

// cutPower stops the machine at once, so it loses whatever it has not written to its disk.
func (m *machine) cutPower() {
	if m.qemu != nil && m.qemu.Process != nil {
		m.qemu.Process.Kill()
		m.qemu.Wait()
		m.input.Close()
		m.output.Close()
	}
}

func (m *machine) reboot() {
	m.t.Helper()
	fmt.Fprintln(m.input, "systemctl reboot")
	m.read()
}

// read returns the shell's next answer. The shell also sends one when it starts.
func (m *machine) read() (output string, succeeded bool) {
	m.t.Helper()
	testkit.Must(m.t, m.output.SetReadDeadline(time.Now().Add(slowTimeout)))
	for m.scanner.Scan() {
		if status, last := strings.CutPrefix(m.scanner.Text(), "@@ "); last {
			return strings.TrimSpace(output), status == "0"
		}
		output += m.scanner.Text() + "\n"
	}
	console, _ := os.ReadFile(m.console)
	m.t.Fatalf("the machine does not answer: %v\n%s\n%s", m.scanner.Err(), output, console)
	return "", false
}

// try runs shell commands without a terminal, until the first one fails.
func (m *machine) try(script string) (output string, succeeded bool) {
	m.t.Helper()
	fmt.Fprintf(m.input, "(set -e; cd /root\n%s\n) </dev/null 2>&1 | cat; printf '\\n@@ %%d\\n' ${PIPESTATUS[0]}\n", script)
	output, succeeded = m.read()
	m.t.Logf("# %s\n%s", script, output)
	return output, succeeded
}

// run reports an error unless the script succeeds and prints all of the texts.
func (m *machine) run(script string, texts ...string) { m.t.Helper(); m.expect(true, script, texts) }

// fail reports an error unless the script fails and prints all of the texts.
func (m *machine) fail(script string, texts ...string) { m.t.Helper(); m.expect(false, script, texts) }

func (m *machine) expect(success bool, script string, texts []string) {
	m.t.Helper()
	output, succeeded := m.try(script)
	if succeeded != success {
		m.t.Errorf("%s: succeeded is %t, want %t", script, succeeded, success)
		m.try("journalctl -u lacewing -n 15")
	}
	for _, text := range texts {
		if !strings.Contains(output, text) {
			m.t.Errorf("%s: the output lacks %q", script, text)
		}
	}
}
