//go:build integration

package systemd

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

var (
	machineDir = flag.String("machine", "", "directory that machine.sh has created")
	current    = flag.String("package", "", "the deb package to test")
	previous   = flag.String("previous", "", "an earlier deb package to upgrade from (optional)")
)

const (
	conf = "/etc/lacewing/lacewing.conf"
	edit = "echo 'zone.external.max_mqueue_len = 4321' >>" + conf
	// warnings prints the warnings and errors of the current or latest run of the service.
	warnings = "journalctl --sync; journalctl -o cat -p warning _SYSTEMD_INVOCATION_ID=$(systemctl show -P InvocationID lacewing)"
)

func TestService(t *testing.T) {
	if *machineDir == "" {
		t.Skip("run it with: make soak-systemd")
	}
	files := map[string]string{filepath.Base(*current): *current, "later.deb": laterPackage(t)}
	if *previous != "" {
		files["previous.deb"] = *previous
	}
	m := newMachine(t, *machineDir, files)
	if *previous != "" {
		m.run("dpkg -i previous.deb; systemctl enable --now lacewing")
		m.upgrade(filepath.Base(*current))
		m.upgrade("later.deb")
		m.run("dpkg -P lacewing; rm -r /var/lib/lacewing; test ! -e /etc/lacewing")
	}
	m.run(installCommands(t))
	m.run("stat -c '%a %U %G' "+conf, "640 root lacewing")
	m.reload()
	m.checkConfig()
	m.upgrade("later.deb")
	m.keepsMessages("reboot", m.reboot)
	m.keepsMessages("power", func() { m.cutPower(); m.boot() })
	m.keepsMessages("watchdog", func() {
		m.run(`kill -STOP $(systemctl show -P MainPID lacewing)
for i in $(seq 100); do [ $(systemctl show -P NRestarts lacewing) = 0 ] || break; sleep 3; done
systemctl start lacewing; journalctl -b -u lacewing --grep Watchdog`, "Watchdog timeout")
	})
	m.keepsMessages("move", m.moveData)
	m.repair("/srv/mqtt")
}

// installCommands returns the commands of the installation page.
func installCommands(t *testing.T) string {
	page, err := os.ReadFile(filepath.Join(testkit.Root(), "docs/getting-started/install.md"))
	testkit.Must(t, err)
	block := regexp.MustCompile(`(?m)^    dpkg -i .*\n(    .*\n)*`).Find(page)
	if block == nil {
		t.Fatal("the installation page has no dpkg command")
	}
	return string(block)
}

// laterPackage returns a copy of the package with a higher version and a changed configuration file.
func laterPackage(t *testing.T) string {
	script := exec.Command("sh", "-ec", `dpkg-deb -R "$0" files
sed -i 's/^Version: .*/&+later/' files/DEBIAN/control
find files -name lacewing.conf -exec sed -i '1i ## A new comment.' {} +
dpkg-deb -Znone -b files later.deb`, *current)
	script.Dir = t.TempDir()
	testkit.Run(t, script)
	return filepath.Join(script.Dir, "later.deb")
}

// keepsMessages checks that the acknowledged messages of an offline session survive an event.
func (m *machine) keepsMessages(name string, event func()) {
	m.t.Helper()
	subscribe := fmt.Sprintf("mosquitto_sub -c -i %[1]s -q 1 -t %[1]s", name)
	m.run("sync; " + subscribe + " -E; for i in 1 2 3 4 5; do mosquitto_pub -q 1 -t " + name + " -m message$i; done")
	event()
	m.run(subscribe+" -C 5 -W 120", "message1\nmessage2\nmessage3\nmessage4\nmessage5")
}

// upgrade edits the configuration file, and installs a package without a terminal.
func (m *machine) upgrade(deb string) {
	m.keepsMessages("upgrade", func() {
		m.run(edit + "; cp " + conf + " edited; dpkg -i " + deb + "; cmp edited " + conf)
		m.run("systemctl reload lacewing") // of the process that still runs the old binary
		m.run("systemctl restart lacewing; lacewing ctl config list | grep max_mqueue_len", "4321")
	})
}

func (m *machine) reload() {
	m.run("test ! -e /bin/kill; systemctl reload lacewing")
	m.fail("echo '{allow, all}.' >/etc/lacewing/acl.conf; chmod 600 /etc/lacewing/acl.conf; systemctl reload lacewing")
	m.run(warnings, "acl.conf", "permission denied")
	m.run("lacewing ctl alerts || true", "A reload failed")
	m.fail("lacewing config check "+conf, "user lacewing cannot read /etc/lacewing/acl.conf")
	m.run("chmod 644 /etc/lacewing/acl.conf; systemctl reload lacewing; lacewing config check " + conf)
	m.fail("lacewing ctl alerts | grep reload")
	m.fail(warnings + " | grep level=INFO")
}

func (m *machine) checkConfig() {
	m.run("cp " + conf + " saved; cat /var/lib/lacewing/certs/*.pem >/home/server.pem")
	m.run("printf 'listener.ssl.external.%s = /home/server.pem\\n' certfile keyfile >>" + conf)
	m.fail("lacewing config check "+conf, "ProtectHome")
	m.run("systemctl reload lacewing; "+warnings, "the configuration file has changed")
	m.fail("systemctl restart lacewing")
	m.run("journalctl --sync; journalctl -u lacewing -p err", "ProtectHome")
	m.run("cat saved >" + conf + "; systemctl start lacewing")
}

func (m *machine) moveData() {
	const dropIn = "/etc/systemd/system/lacewing.service.d/override.conf"
	m.run("echo 'node.data_dir = /srv/mqtt' >>"+conf+"; systemctl restart lacewing; "+warnings, "node.data_dir has no effect")
	m.run("systemctl stop lacewing; cp -a /var/lib/lacewing /srv/mqtt; rm -r /var/lib/lacewing; mkdir -p " + filepath.Dir(dropIn))
	m.fail("printf '[Service]\\nEnvironment=DATA_DIR=/srv/mqtt\\n' >" + dropIn + "; systemctl daemon-reload; systemctl start lacewing")
	m.run("journalctl --sync; journalctl -u lacewing -p err", "ReadWritePaths")
	m.run("echo ReadWritePaths=/srv/mqtt >>" + dropIn + "; systemctl daemon-reload; systemctl start lacewing; systemctl reload lacewing")
}

// repair damages the store, and repairs it as root.
func (m *machine) repair(dir string) {
	m.run("systemctl stop lacewing; cd " + dir + "; rm store.lock; printf XXXXXXXX | dd bs=1 seek=200 conv=notrunc of=store/$(ls store | head -n 1)")
	m.run("lacewing ctl store repair --data-dir "+dir, "repaired")
	m.run("test -z \"$(find " + dir + " ! -user lacewing)\"; systemctl start lacewing")
}
