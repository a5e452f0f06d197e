//go:build integration

package packaging

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// imageEngine runs the image through testdata/docker.sh.
type imageEngine struct {
	env []string
	tag string
}

func (e imageEngine) command(args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join("testdata", "docker.sh"), args...)
	cmd.Env = e.env
	return cmd
}

// target builds another stage of the Dockerfile.
func (e imageEngine) target(t *testing.T, stage string) imageEngine {
	e.tag += "-" + stage
	testkit.Run(t, e.command("build", "--target", stage, "-t", e.tag, ".."))
	return e
}

func buildImage(t *testing.T) imageEngine {
	if err := exec.Command("unshare", "--net", "--pid", "--mount", "--fork", "true").Run(); err != nil {
		testkit.Unavailable(t, "building and running the image needs root and namespaces: "+err.Error())
	}
	for _, name := range []string{"buildah", "busybox", "curl", "ip", "jq", "mosquitto_passwd", "mosquitto_pub", "mosquitto_sub"} {
		testkit.Program(t, name)
	}
	e := imageEngine{append(os.Environ(), "IMAGE_STATE="+t.TempDir(), "IMAGE_BINARY="+testkit.Lacewing(t), "IMAGE_HEALTH="+buildHealth(t)), readImage(t).tag}
	mustMatch(t, testkit.Run(t, e.command("build", "-t", e.tag, "..")), `compiling with CGO_ENABLED=0 GOARCH=\w+`)
	return e
}

func mustMatch(t *testing.T, text, expr string) {
	t.Helper()
	if !regexp.MustCompile(expr).MatchString(text) {
		t.Errorf("got no match for %s in:\n%s", expr, text)
	}
}

// imageRun is a running container.
type imageRun struct {
	*testkit.Process
	imageEngine
	t    *testing.T
	name string
}

// launch starts a container. In args, IMAGE stands for the image.
func (e imageEngine) launch(t *testing.T, name, args string) imageRun {
	words := strings.Fields("run --name " + name + " " + strings.Replace(args, "IMAGE", e.tag, 1))
	c := imageRun{testkit.Start(t, e.command(words...)), e, t, name}
	t.Cleanup(func() {
		if !c.Exited() { // signals to the script do not reach the node
			_ = e.command("kill", name).Run() // the node may exit meanwhile
		}
	})
	return c
}

// start is launch, and waits until the container is healthy.
func (e imageEngine) start(t *testing.T, name, args string) imageRun {
	t.Helper()
	c := e.launch(t, name, args)
	c.awaitLog("Lacewing started")
	testkit.Must(t, c.Await(c.checkHealth))
	return c
}

func (c imageRun) awaitLog(expr string) {
	c.t.Helper()
	_, err := c.Match(&c.Output, "("+expr+")")
	testkit.Must(c.t, err)
}

func (c imageRun) checkHealth() error { return c.command("health", c.name).Run() }

// exec runs a command in the container, and returns its output and whether it has succeeded.
func (c imageRun) exec(line string) (string, bool) {
	out, err := c.command(append([]string{"exec", c.name}, strings.Fields(line)...)...).CombinedOutput()
	return string(out), err == nil
}

func (c imageRun) mustExec(line string) {
	c.t.Helper()
	if out, ok := c.exec(line); !ok {
		c.t.Fatalf("%s: %s", line, out)
	}
}

// wantLogin makes the console's login request from an address that is not loopback, and matches the response.
func (c imageRun) wantLogin(password, expr string) {
	c.t.Helper()
	mustMatch(c.t, testkit.Run(c.t, c.command("outside", c.name, "curl", "--silent", "--noproxy", "*", "--header", "Content-Type: application/json",
		"--data", `{"username": "admin", "password": "`+password+`"}`, "http://172.17.0.2:18083/api/lacewing/v1/login")), expr)
}

// carryMessage publishes a message and receives it, from an address that is not loopback.
func (c imageRun) carryMessage() {
	c.t.Helper()
	testkit.Run(c.t, c.command("outside", c.name, "mosquitto_pub", "-h", "172.17.0.2", "-t", "hello", "-m", "world", "-q", "1", "-r"))
	mustMatch(c.t, testkit.Run(c.t, c.command("outside", c.name, "mosquitto_sub", "-h", "172.17.0.2", "-t", "hello", "-C", "1", "-W", "60")), "world")
}

func (c imageRun) stop() {
	c.t.Helper()
	testkit.Run(c.t, c.command("stop", c.name))
	c.wantExit(0, "")
}

func (c imageRun) wantExit(want int, expr string) {
	c.t.Helper()
	if code, err := c.Wait(); code != want {
		c.t.Errorf("got the exit code %d (%v), want %d", code, err, want)
	}
	mustMatch(c.t, c.Output.String(), expr)
}

const (
	loggedIn      = `"token"`
	wrongPassword = `"code":"unauthorized"`
	passwordVar   = "LACEWING_DASHBOARD__DEFAULT_USER__PASSWORD"
)

// TestImage builds the Dockerfile, and takes the first steps of a new user.
func TestImage(t *testing.T) {
	t.Parallel()
	e := buildImage(t)
	t.Run("command of the manual", func(t *testing.T) {
		page, err := os.ReadFile("../docs/getting-started/install.md")
		testkit.Must(t, err)
		line := regexp.MustCompile(`docker run --name lacewing ((?:.*\\\n)*.*)`).FindSubmatch(page)
		if line == nil {
			t.Fatal("the installation page has no docker run command")
		}
		c := e.start(t, "lacewing", strings.ReplaceAll(string(line[1]), "\\\n", ""))
		c.wantLogin("a-password", loggedIn)
		c.wantLogin("public", wrongPassword)
		c.mustExec("/opt/emqx/bin/emqx ctl status")
		if c.command("outside", c.name, "mosquitto_pub", "-h", "172.17.0.2", "-t", "hello", "-n").Run() == nil {
			t.Error("a new container admits a client without a login")
		}
		c.mustExec("lacewing ctl config set mqtt.allow_anonymous true")
		c.carryMessage()
		c.stop()
	})
	t.Run("configuration of EMQX 5", func(t *testing.T) {
		main := testkit.WriteFile(t, filepath.Join(t.TempDir(), "emqx.conf"), []byte(`node {name = "emqx@elsewhere.invalid", cookie = hush, data_dir = data}`))
		testkit.Must(t, os.Chmod(main, 0o644))
		c := e.start(t, "emqx", "-v "+main+":/opt/emqx/etc/emqx.conf -v emqx:/data -e EMQX_NODE_NAME=emqx@node1.invalid -e EMQX_DASHBOARD__DEFAULT_PASSWORD=a-password "+
			"-e EMQX_AUTHENTICATION__1__MECHANISM=password_based -e EMQX_AUTHENTICATION__1__BACKEND=built_in_database IMAGE /opt/emqx/bin/emqx foreground")
		c.wantLogin("a-password", loggedIn)
		c.awaitLog("using the configuration of EMQX 5")
		for _, command := range []string{"emqx ping", "./bin/emqx ctl status", "emqx check_config"} {
			c.mustExec(command)
		}
	})
	t.Run("replacement of EMQX", func(t *testing.T) {
		for stage, want := range map[string]string{"emqx5": `(?s)5\.8\.9 is started.*"no_match":"allow"`, "emqx6": `(?s)6\.2\.2 is started.*"no_match":"deny"`} {
			checkReplacement(t, e.target(t, stage), stage, want)
		}
	})
	t.Run("default password", func(t *testing.T) {
		c := e.start(t, "first", "-v first:/data IMAGE")
		c.awaitLog("default password.*" + passwordVar + ".*docker exec CONTAINER lacewing ctl admins passwd admin")
		c.wantLogin("public", `"code":"default_password".*lacewing ctl admins passwd admin`)
		c.awaitLog(`default password rejected.* peer=172\.17\.0\.2`)
		c.stop()

		c = e.start(t, "first", "-v first:/data -e "+passwordVar+"=configured IMAGE")
		c.awaitLog("configured credential changed.*kind=admin_user")
		c.wantLogin("configured", loggedIn)
		c.mustExec("lacewing ctl admins passwd admin chosen")
		c.stop()

		c = e.start(t, "first", "-v first:/data -e "+passwordVar+"=configured IMAGE")
		c.awaitLog("configured credential is ignored.*kind=admin_user")
		c.wantLogin("chosen", loggedIn)
		c.wantLogin("configured", wrongPassword)
	})
	t.Run("secret, user, name and data directory", func(t *testing.T) {
		secret := testkit.WriteFile(t, filepath.Join(t.TempDir(), "password"), []byte("from-a-file\n"))
		c := e.start(t, "other", "--user 1000680000:0 --hostname node1.invalid -e EMQX_NODE_NAME=emqx@172.17.0.2 -v "+secret+":/run/secrets/password -e "+
			passwordVar+"_FILE=/run/secrets/password IMAGE start --data-dir /data/node1")
		c.wantLogin("from-a-file", loggedIn)
		c.awaitLog("cluster port listens only on loopback")
		if out, ok := c.exec("lacewing ctl cluster join emqx@172.17.0.2:1"); ok || !strings.Contains(out, "set node.cookie") {
			t.Errorf("the join does not say what to set: %s", out)
		}
	})
	t.Run("path as a secret", func(t *testing.T) {
		const stored, app = "file:///run/secrets/old", " -e LACEWING_MANAGEMENT__BOOTSTRAP_APP__"
		secret := testkit.WriteFile(t, filepath.Join(t.TempDir(), "secret"), []byte(stored))
		c := e.start(t, "path", "-v "+secret+":/run/secrets/secret -e "+passwordVar+"_FILE=/run/secrets/secret"+app+"ID=app"+app+"SECRET_FILE=/run/secrets/secret IMAGE")
		c.wantLogin(stored, `"code":"default_password"`)
		for host, want := range map[string]string{"127.0.0.1": "200$", "172.17.0.2": "only accepted from localhost(?s:.*)401$"} {
			mustMatch(t, testkit.Run(t, c.command("outside", c.name, "curl", "--silent", "--noproxy", "*", "--write-out", "%{http_code}",
				"--user", "app:"+stored, "http://"+host+":8080/api/lacewing/v1/nodes")), want)
		}
	})
	t.Run("missing secret", func(t *testing.T) {
		e.launch(t, "missing", "-e "+passwordVar+"=file:///run/secrets/password IMAGE").wantExit(3, "/run/secrets/password: no such file")
	})
	t.Run("node without its cluster", func(t *testing.T) {
		const member = "-e LACEWING_NODE__NAME=n1@127.0.0.1 -e LACEWING_CLUSTER__DISCOVERY=static -e LACEWING_CLUSTER__STATIC__SEEDS=n1@127.0.0.1,n2@127.0.0.2,n3@127.0.0.3"
		c := e.launch(t, "alone", member+" -e LACEWING_CLUSTER__START_WAIT=1s IMAGE")
		c.awaitLog("Lacewing started")
		c.mustExec("lacewing ctl status")
		c.mustExec("lacewing ctl health --live")
		if c.checkHealth() == nil {
			t.Error("the container is healthy although it rejects clients")
		}

		c = e.launch(t, "swarm", member+" -e LACEWING_CLUSTER__START_WAIT=10m -e LACEWING_HEALTH_CHECK=live IMAGE")
		testkit.Must(t, c.Await(c.checkHealth))
	})
	t.Run("directory of another user", func(t *testing.T) {
		dir := t.TempDir()
		testkit.Must(t, os.Chown(dir, 1000, 1000))
		testkit.Must(t, os.Chmod(dir, 0o755))
		e.launch(t, "foreign", "-v "+dir+":/data IMAGE").wantExit(5, `/data belongs to 1000:1000 and has the mode 0755.*chown -R 65532:1000 .*--user 1000:1000`)
		e.start(t, "foreign", "--user 1000:1000 -v "+dir+":/data IMAGE").stop()
	})
}

// checkReplacement runs an image for EMQX without any input, and then with an entry script. want matches its status and its settings.
func checkReplacement(t *testing.T, e imageEngine, name, want string) {
	volume := t.TempDir()
	testkit.Must(t, os.Chown(volume, 1000, 1000))
	testkit.Must(t, os.Chmod(volume, 0o755))
	shell := func(c imageRun, script string) string {
		t.Helper()
		return testkit.Run(t, c.command("exec", c.name, "bash", "-euc", script))
	}
	const settings = `curl -sf --unix-socket /opt/emqx/data/ctl.sock http://node/api/v5/authorization/settings`
	c := e.launch(t, name, "-v "+volume+":/opt/emqx/data IMAGE")
	c.awaitLog("using the configuration of EMQX 5")
	c.awaitLog("Lacewing started")
	mustMatch(t, shell(c, `[ "$(id -u):$PWD" = 1000:/opt/emqx ]; curl -sf http://localhost:18083/status; emqx ping; ./bin/emqx_ctl status; `+settings), want)
	testkit.Must(t, c.Await(func() error { return c.command("exec", c.name, "lacewing", "ctl", "health").Run() }))
	c.carryMessage()
	c.stop()

	script := testkit.WriteFile(t, filepath.Join(t.TempDir(), "entry.sh"), []byte(`#!/bin/bash -e
		echo 'authorization.deny_action = disconnect' >>/opt/emqx/etc/emqx.conf
		echo '{deny, all}.' >/opt/emqx/etc/acl.conf
		cd /tmp
		exec /usr/bin/docker-entrypoint.sh emqx foreground`))
	testkit.Must(t, os.Chmod(script, 0o755))
	c = e.launch(t, name, "-v "+volume+":/opt/emqx/data -v "+script+":/entry.sh --entrypoint /entry.sh -e EMQX_DASHBOARD__DEFAULT_PASSWORD=k#9Vt2 IMAGE")
	c.awaitLog("Lacewing started.*data_dir=/opt/emqx/data")
	c.wantLogin("k#9Vt2", loggedIn)
	mustMatch(t, shell(c, "emqx ctl status | grep -q 'is started'; lacewing ctl acl export; "+settings), `(?s)\{deny, all\}.*"deny_action":"disconnect"`)
	c.stop()
}

// TestMosquittoImage runs the target mosquitto in the ways in which deployments run mosquitto's own image.
func TestMosquittoImage(t *testing.T) {
	t.Parallel()
	e := buildImage(t).target(t, "mosquitto")
	run := func(args string) imageRun {
		c := e.launch(t, "mosquitto", args)
		c.awaitLog("Lacewing started.*data_dir=/mosquitto/data/lacewing")
		return c
	}
	shell := func(c imageRun, script string) string {
		t.Helper()
		return testkit.Run(t, c.command("exec", c.name, "sh", "-euc", script))
	}
	const ids = "grep -E '^(Uid|Gid|Groups)' /proc/1/status; lacewing ctl status; "

	c := run("IMAGE")
	mustMatch(t, shell(c, ids+"mosquitto_sub -h 127.0.0.1 -t '$SYS/#' -C 1 -W 60"), `Uid:(\s1883){4}\nGid:(\s1883){4}\nGroups:\s1883\s*\n`)
	mustMatch(t, shell(c, "lacewing config check"), "/mosquitto/config/mosquitto.conf is valid")
	if c.command("outside", c.name, "mosquitto_pub", "-h", "172.17.0.2", "-t", "t", "-n").Run() == nil {
		t.Error("a remote client can connect without a configuration")
	}
	c.stop()

	c = run("-e PGID=99 IMAGE")
	mustMatch(t, shell(c, ids), `Uid:(\s1883){4}\nGid:(\s99){4}\n`)
	c.stop()

	c = run("--user 1000:1000 IMAGE mosquitto -v -c /mosquitto-no-auth.conf")
	c.carryMessage()
	c.stop()

	script := testkit.WriteFile(t, filepath.Join(t.TempDir(), "entry.sh"), []byte(`#!/bin/sh -e
		cd /mosquitto/config
		printf 'listener 1883\npassword_file /mosquitto/config/passwd\npersistence true\npersistence_location /var/lib/none\n' >mosquitto.conf
		printf 'acl_file /mosquitto/config/acl\nlog_dest stdout\nlog_dest file /mosquitto/log/log\n' >>mosquitto.conf
		echo 'pattern #' >acl && touch ../log/log && chmod 600 acl && chown 1000:1000 acl ../log ../log/log
		mosquitto_passwd -b -c passwd first secret
		chown root mosquitto.conf && chmod 600 passwd mosquitto.conf
		exec /docker-entrypoint.sh mosquitto -c /mosquitto/config/mosquitto.conf`))
	testkit.Must(t, os.Chmod(script, 0o755))
	c = run("-v " + t.TempDir() + ":/mosquitto/data -v " + script + ":/entry.sh --entrypoint /entry.sh -e PUID=1234 -e PGID=99 -e " + passwordVar + "=k9Vt2 IMAGE")
	c.wantLogin("k9Vt2", loggedIn)
	mustMatch(t, shell(c, ids+"mosquitto_passwd -b /mosquitto/config/passwd second secret; kill -HUP $(pidof mosquitto)"), `Uid:(\s1234){4}\nGid:(\s99){4}\nGroups:\s99\s*\n`)
	c.awaitLog("msg=reloaded")
	c.mustExec("mosquitto_pub -h 127.0.0.1 -u second -P secret -t t -n")
	c.mustExec("grep -q started /mosquitto/log/log")
	c.stop()

	// The node finds the paths that belong to root: a relative one behind a link, and a data directory outside the volume.
	script = testkit.WriteFile(t, filepath.Join(t.TempDir(), "entry.sh"), []byte(`#!/bin/sh -e
		cd /mosquitto
		mkdir -m 700 archive live && mkdir db && mosquitto_passwd -b -c archive/passwd first secret
		chmod 600 archive/passwd && ln -s ../archive/passwd live/passwd
		sed -i 's|#password_file|password_file mosquitto/live/passwd|; s|#listener|listener 1883|; s|#persistence_location|persistence_location /mosquitto/db/|' config/mosquitto.conf
		cd /
		/docker-entrypoint.sh mosquitto -c /mosquitto/config/mosquitto.conf --test-config
		test ! -e /mosquitto/db/lacewing
		exec /docker-entrypoint.sh mosquitto -c /mosquitto/config/mosquitto.conf`))
	testkit.Must(t, os.Chmod(script, 0o755))
	c = e.launch(t, "mosquitto", "-v "+script+":/entry.sh --entrypoint /entry.sh IMAGE")
	c.awaitLog("Lacewing started.*data_dir=/mosquitto/db/lacewing")
	c.mustExec("mosquitto_pub -h 127.0.0.1 -u first -P secret -t t -n")
	c.stop()

	// The translation of a single mounted file lands on the data volume. The next container has the default file in its place.
	const translate, own = "lacewing config translate /mosquitto/config/mosquitto.conf", "/mosquitto/data/lacewing-config"
	file := testkit.WriteFile(t, filepath.Join(t.TempDir(), "mosquitto.conf"), []byte("listener 1883\nallow_anonymous true\n"))
	testkit.Must(t, os.Chmod(file, 0o644))
	c = run("-v moved:/mosquitto/data -v " + file + ":/mosquitto/config/mosquitto.conf IMAGE")
	if out, ok := c.exec(translate); ok || !strings.Contains(out, translate+" --output "+own) {
		t.Errorf("got %s, want a refusal with the command for the data volume", out)
	}
	c.mustExec(translate + " --output " + own)
	c.stop()
	c = run("-v moved:/mosquitto/data IMAGE lacewing start -c " + own + "/lacewing.conf")
	c.carryMessage()
	c.mustExec("lacewing ctl status")
	c.stop()

	data := t.TempDir() // it belongs to root, and no script changes that
	testkit.Must(t, os.Chmod(data, 0o755))
	c = run("-v " + data + ":/mosquitto/data --entrypoint /usr/sbin/mosquitto IMAGE -c /mosquitto-no-auth.conf")
	c.carryMessage()
	c.stop()
}
