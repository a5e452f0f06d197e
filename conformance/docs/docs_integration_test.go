//go:build integration && linux

package docs

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/servertest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestQuickStart(t *testing.T) {
	followPage(t, "docs/getting-started/quick-start.md", "curl", "mosquitto_pub", "mosquitto_sub")
}

// TestSecurityGuide follows the security guide from its first command to its last, and then runs the contract tests against that node.
func TestSecurityGuide(t *testing.T) {
	contract := testkit.Build(t, testkit.Target{Name: "contract", Package: "./tools/contract"})
	steps, dir := parseSteps(t, readText(t, "docs/getting-started/security-guide.md")), t.TempDir()
	steps = append(steps, step{command: "lacewing ctl users superuser backend on && lacewing ctl export >before.yaml\n"})
	for _, version := range []string{"v2", "v3", "v4", "v5"} {
		steps = append(steps, step{command: contract + " --version " + version + " --base http://127.0.0.1:8080 --dashboard http://127.0.0.1:18083" +
			" --password $(cat admin.password) --mqtt mqtts://localhost:8883 --cacert ca.pem --mqtt-user backend --mqtt-password $(cat backend.password)\n"})
	}
	steps = append(steps, step{command: "lacewing ctl export 2>/dev/null | diff before.yaml -\n", shown: true})
	runSteps(t, steps, dir, []string{"PATH=" + linkPrograms(t, "openssl", "curl", "mosquitto_pub", "mosquitto_sub") + ":/usr/bin:/bin", "HOME=" + dir})
}

func TestGroupsGuide(t *testing.T) {
	followPage(t, "docs/guides/groups.md", "curl", "jq", "mosquitto_pub", "mosquitto_sub")
}

// sitesChecks has the steps for what the guide "Many sites" states without showing it. A client plays the site plant-3.
const sitesChecks = "```console\n" + `$ psql $DATABASE_URL -Atc "SELECT at < '$outage', received > '$outage' FROM readings WHERE temp = 22.5"
t|t
$ certify plant-3 2>/dev/null; $new -subj /CN=plant-3 -keyout other.key -out other.pem 2>/dev/null
$ hub="mosquitto_pub -p 8884 --cafile ca.pem -V 5 -q 1"; site="$hub --cert plant-3/site.pem --key plant-3/site.key"
$ $hub -u plant-3 -t up/a -n 2>/dev/null || echo refused
refused
$ $hub --cert other.pem --key other.key -t up/a -n 2>/dev/null || echo refused
refused
$ $site -t down/pump1 -n
Warning: Publish 1 failed: Not authorized.
$ taken=$(psql $DATABASE_URL -Atc 'SELECT id FROM readings WHERE temp = 21.5')
$ $site -u plant-1 -t up/a/temp -m '{"temp": 1}' -D publish user-property lw-from 1000,$taken,a,claimed --repeat 2
$ mosquitto_pub -p 1901 $pump1 -q 1 -t up/a/temp -m '{"temp": 2}' -D publish user-property lw-from 1000,$taken,a,forged
$ psql $DATABASE_URL -Atc "SELECT site, device, temp, at < '2000-01-01' FROM readings ORDER BY temp"
plant-3|claimed|1|t
plant-1|pump1|2|f
plant-2|pump1|18.5|f
plant-1|pump1|21.5|f
plant-1|pump1|22.5|f
$ ss -Htno state established dport = :8884 | grep -vc keepalive    # TCP's probes would add to the bytes of an idle site
1
$ lacewing ctl sinks dead-letters list db
no dead letters
$ lacewing ctl sites list
NAME ...
plant-1 ... online ...
` + "```"

func TestSitesGuide(t *testing.T) {
	// The steps have their own network, so they reach the database through its socket file.
	db, sockets := servertest.PostgreSQL(t), ""
	testkit.Must(t, db.DB.QueryRow("SHOW unix_socket_directories").Scan(&sockets))
	_, port, err := net.SplitHostPort(db.Addr)
	testkit.Must(t, err)

	var steps []step
	for _, s := range parseSteps(t, readText(t, "docs/guides/sites.md")+sitesChecks) {
		switch {
		case strings.HasPrefix(s.command, "lacewing ctl config set listener.ssl.sites off"): // the first command's handshake must have ended
			steps = append(steps, step{command: "lacewing ctl sites list --json | jq '.. | .commands? // empty'\n", shown: true, output: "0\n", polled: true})
		case strings.HasPrefix(s.command, "lacewing ctl config set listener.ssl.sites 8884"):
			steps = append(steps, step{command: "outage=$(psql $DATABASE_URL -Atc 'SELECT now()')\n"})
		}
		s.polled = strings.HasPrefix(s.command, "psql $DATABASE_URL -Atc") || strings.HasPrefix(s.command, "lacewing ctl sites list")
		steps = append(steps, s)
	}
	dir, bin := t.TempDir(), linkPrograms(t, "openssl", "curl", "jq", "psql", "ss", "mosquitto_pub", "mosquitto_sub")
	runSteps(t, steps, dir, []string{"PATH=" + bin + ":/usr/bin:/bin", "HOME=" + dir, "DATABASE_URL=postgres://root@/mqtt?host=" + sockets + "&port=" + port})
}

// TestSampleAuthService runs the manual's authentication service beside a node with the default listeners.
// It fails if the two want the same port.
func TestSampleAuthService(t *testing.T) {
	followPage(t, "docs/guides/auth-http.md", "node", "ss", "mosquitto_pub")
}

// TestReadme runs the README's commands, first against one node and then against the cluster that make cluster starts.
func TestReadme(t *testing.T) {
	single, cluster, _ := strings.Cut(readText(t, "README.md"), "\n## A cluster\n")
	if !strings.Contains(readText(t, "Makefile"), "\ncluster:\n\tgo run . ctl dev cluster ") {
		t.Fatal("make cluster does not run ctl dev cluster")
	}
	// The modules are downloaded here, because the commands have no network.
	if out, err := exec.Command("go", "list", "-deps", "./tools/contract").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	dir := t.TempDir()
	env := append(os.Environ(), "no_proxy=127.0.0.1", "TMPDIR="+dir, "SOURCE="+testkit.Root(),
		"PATH="+linkPrograms(t, "curl", "jq", "mosquitto_pub", "mosquitto_sub")+":"+os.Getenv("PATH"))

	steps := []step{{command: "lacewing >lacewing.log 2>&1 &\n"}, {command: `cd "$SOURCE"` + "\n"}}
	steps = append(steps, parseSteps(t, single, "yaml", "go")...)
	for _, link := range regexp.MustCompile(`<(http://127\.0\.0\.1:.*?)>`).FindAllStringSubmatch(single, -1) {
		steps = append(steps, step{command: "curl -fsS -o /dev/null " + link[1] + "\n"})
	}
	runSteps(t, steps, dir, env)

	steps = []step{{command: "lacewing ctl dev cluster >lacewing.log 2>&1 &\n"}}
	runSteps(t, append(steps, parseSteps(t, cluster)...), t.TempDir(), env)
}

// TestTestingGuide runs the guide's scripts, which include the contract tests on three nodes. Those on one node must leave no setting behind.
func TestTestingGuide(t *testing.T) {
	const file = "docs/guides/testing.md"
	contract := testkit.Build(t, testkit.Target{Name: "contract", Package: "./tools/contract"})
	flags := regexp.MustCompile(`(?m)^ +contract( .*\n)`).FindStringSubmatch(readText(t, file))
	if flags == nil {
		t.Fatal("the guide does not run the contract tests")
	}
	const export = `lacewing ctl --url "$API_URL" --user "$API_AUTH" export 2>/dev/null`
	single, cluster, _ := strings.Cut(readText(t, file), "\n## Contract tests on a cluster\n")
	steps, dir := parseSteps(t, single, "go", "yaml"), t.TempDir()
	steps = append(steps, step{command: export + " >before.yaml\n"}, step{command: contract + " --change-access" + flags[1]}, step{command: export + " | diff before.yaml -\n", shown: true})
	env := []string{"PATH=" + linkPrograms(t, "curl", "jq", "diff", "cat", "tail") + ":" + filepath.Dir(contract), "TMPDIR=" + dir}
	runSteps(t, steps, dir, env)

	// These commands get a shell of their own, because the first node logs to the output. tools/sdk runs the CI job.
	runSteps(t, parseSteps(t, cluster, "yaml", "bash"), dir, env)
}

// step is a shell command from a page of the manual.
type step struct {
	command string
	shown   bool   // the page shows the output; otherwise the command only has to succeed
	output  string // "..." matches any text within a line
	polled  bool   // the command reads what an earlier step causes in the background, so it is repeated until it has that output
}

// pattern returns a regular expression for the step's output, which Go and bash both understand.
func (s step) pattern() string {
	return "^" + strings.ReplaceAll(regexp.QuoteMeta(s.output), `\.\.\.`, "[^\n]*") + "$"
}

// awaitOutput returns a command that waits until the step has its output.
func (s step) awaitOutput() string {
	return fmt.Sprintf("want='%s'; SECONDS=0\nuntil got=$(exec 2>&1; %secho .); [[ ${got%%.} =~ $want ]] || ((SECONDS > %.0f)); do sleep 0.05; done\n",
		strings.ReplaceAll(s.pattern(), "'", `'\''`), s.command, testkit.Timeout.Seconds())
}

// blockFiles names the file to which the reader adds a code block of each language.
var blockFiles = map[string]string{"ini": "lacewing.conf", "erlang": "acl.conf", "js": "service.js"}

// parseSteps returns the steps of a page's fenced code blocks. An sh block has commands. A console block has commands
// that begin with "$ " and continue with "> ", each followed by its output. Blocks in the ignored languages are left out.
func parseSteps(t *testing.T, text string, ignored ...string) (steps []step) {
	for _, block := range fencedBlock.FindAllStringSubmatch(text, -1) {
		switch language, code := block[1], block[2]; language {
		case "sh":
			for line := range strings.Lines(strings.ReplaceAll(code, "\\\n", "")) {
				steps = append(steps, step{command: line})
			}
		case "console":
			for line := range strings.Lines(code) {
				if command, ok := strings.CutPrefix(line, "$ "); ok {
					steps = append(steps, step{command: command, shown: true})
				} else if more, ok := strings.CutPrefix(line, "> "); ok {
					steps[len(steps)-1].command += more
				} else {
					steps[len(steps)-1].output += line
				}
			}
		default:
			if slices.Contains(ignored, language) {
				continue
			}
			if blockFiles[language] == "" {
				t.Fatalf("cannot run a code block in %s", language)
			}
			steps = append(steps, step{command: fmt.Sprintf("cat >> %s <<'END'\n%sEND\n", blockFiles[language], code)})
		}
	}
	if len(steps) == 0 {
		t.Fatal("the page has no fenced code blocks")
	}
	return steps
}

// awaitServer returns a command that waits for the server that a step has started in the background, as a reader would.
func awaitServer(command string) string {
	ready := "lacewing ctl status"
	switch {
	case strings.HasPrefix(command, "lacewing ctl dev cluster"):
		ready = "grep 'Press Ctrl-C' lacewing.log"
	case !strings.HasPrefix(command, "lacewing "):
		ready = "ss -Hltn | grep ." // the page starts this server first, so any listening port is its port
	}
	return "until " + ready + "; do kill -0 $! || exit; sleep 0.05; done >/dev/null 2>&1\n"
}

// followPage runs the steps of a page in one shell, in an empty directory, and compares the results with the page.
func followPage(t *testing.T, file string, programs ...string) {
	dir := t.TempDir()
	runSteps(t, parseSteps(t, readText(t, file)), dir, []string{"PATH=" + linkPrograms(t, programs...) + ":/usr/bin:/bin", "HOME=" + dir})
}

// linkPrograms returns a directory with the broker and the given programs.
func linkPrograms(t *testing.T, programs ...string) string {
	bin := t.TempDir()
	testkit.Must(t, os.Symlink(testkit.Lacewing(t), filepath.Join(bin, "lacewing")))
	for _, name := range append(programs, "ip") {
		testkit.Must(t, os.Symlink(testkit.Program(t, name), filepath.Join(bin, name)))
	}
	return bin
}

// runSteps runs steps in one shell, and compares their results.
func runSteps(t *testing.T, steps []step, dir string, env []string) {
	script := "exec 2>&1; ip link set lo up || exit\n"
	for _, s := range steps {
		if s.polled {
			script += s.awaitOutput()
		}
		script += s.command
		if strings.HasSuffix(s.command, "&\n") {
			script += awaitServer(s.command)
		}
		script += `printf '\0%d\0' $?` + "\n"
	}
	shell := exec.Command(testkit.Program(t, "bash"), "-c", script)
	shell.Dir, shell.Env = dir, env
	results := strings.Split(runIsolated(t, shell), "\x00")

	for _, s := range steps {
		if len(results) < 3 {
			t.Errorf("$ %sdid not finish:\n%s", s.command, results[0])
			break
		}
		output, status := results[0], results[1]
		results = results[2:]
		want := regexp.MustCompile(s.pattern())
		if s.shown && !want.MatchString(output) || s.output == "" && status != "0" {
			t.Errorf("$ %sgot exit code %s and:\n%swant:\n%s", s.command, status, output, s.output)
		}
	}
	if t.Failed() {
		log, err := os.ReadFile(filepath.Join(dir, "lacewing.log"))
		t.Logf("lacewing.log (%v):\n%s", err, log)
	}
}

// runIsolated runs a command and returns its output. Its own network namespace makes every port available, and its own
// PID namespace ends its background processes when it exits.
func runIsolated(t *testing.T, cmd *exec.Cmd) string {
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWPID}
	if os.Getuid() != 0 {
		cmd.SysProcAttr.Cloneflags |= syscall.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}
	}
	p, err := testkit.Launch(cmd)
	if err != nil {
		testkit.Unavailable(t, "cannot create namespaces: "+err.Error())
	}
	select {
	case <-p.Done():
	case <-time.After(3 * testkit.Timeout): // some steps compile programs
	}
	if _, err := p.Wait(); err != nil {
		t.Error(err)
	}
	return p.Stdout.String()
}
