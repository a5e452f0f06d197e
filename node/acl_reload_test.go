package node_test

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

const twoRules = "{allow, all, pubsub, [\"dev/#\"]}.\n{deny, all}.\n"

func wantLines(t *testing.T, log *lines, want ...string) {
	t.Helper()
	for _, line := range want {
		testkit.Retry(t, func() error {
			if !strings.Contains(log.String(), line) {
				return fmt.Errorf("no line with %q in:\n%s", line, log)
			}
			return nil
		})
	}
}

func TestACLReloadNeverOpensEverything(t *testing.T) {
	t.Chdir(t.TempDir())
	file, err := filepath.Abs("etc/acl.conf")
	testkit.Must(t, err)
	n := start(t, nil)
	rejected := func(want string) {
		t.Helper()
		for _, path := range []string{"/api/node/reload?what=acl", "/api/node/reload"} {
			if body := fmt.Sprint(expect(t, n, 409, "POST", path, nil)); !strings.Contains(body, want) || !strings.Contains(body, file) {
				t.Errorf("%s: got %s, want %q and the path", path, body, want)
			}
		}
	}
	if body := fmt.Sprint(expect(t, n, 409, "POST", "/api/node/reload?what=acl", nil)); !strings.Contains(body, "there is no ACL file") || !strings.Contains(body, file) {
		t.Errorf("without a file: got %s, want the cause and the path", body)
	}
	if got, want := fmt.Sprint(expect(t, n, 200, "POST", "/api/node/reload", nil)), "map[reloaded:[certificates]]"; got != want {
		t.Errorf("a general reload without a file: got %s, want %s", got, want)
	}

	testkit.Must(t, os.Mkdir("etc", 0o700))
	writeFile(t, file, twoRules)
	if got, want := fmt.Sprint(expect(t, n, 200, "POST", "/api/node/reload?what=acl", nil)), "map[acl:map[file:"+file+" rules:2] reloaded:[acl]]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	for i, text := range []string{"", "\ufeff\r\n", "%% {deny, all}.\n", "removed"} {
		writeFile(t, file, text)
		if text == "removed" {
			testkit.Must(t, os.Remove(file))
			rejected("no longer exists")
		} else {
			rejected("contains no rules")
		}
		if connect(t, n, fmt.Sprint("client", i)).Subscribe("secret", 0) == nil {
			t.Errorf("after a reload of %q the deny rule does not apply", text)
		}
	}
}

// superviseLogged runs a node as the command does, and returns its log and the channel that SIGHUP writes to.
func superviseLogged(t *testing.T, configFile string) (*lines, chan<- struct{}) {
	t.Helper()
	set := testkit.Pairs(testkit.NodeSettings(map[string]string{"node.data_dir": t.TempDir()}))
	cfg, err := config.Load(node.Table(), config.LoadOptions{File: configFile, Set: set})
	testkit.Must(t, err)
	log, hangup, done := &lines{}, make(chan struct{}), make(chan error)
	n, err := node.Start(t.Context(), node.Options{Config: cfg, Logger: slog.New(slog.NewTextHandler(log, nil))})
	testkit.Must(t, err)
	go func() { done <- n.Supervise(t.Context(), hangup) }()
	t.Cleanup(func() { testkit.Must(t, <-done) })
	wantLines(t, log, "default password")
	return log, hangup
}

func TestStartLogNamesTheFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	dir, err := os.Getwd()
	testkit.Must(t, err)
	t.Run("none", func(t *testing.T) {
		log, hangup := superviseLogged(t, "")
		wantLines(t, log, "no configuration file", "no ACL file")
		if strings.Contains(log.String(), "level=WARN") || strings.Contains(log.String(), "level=ERROR") {
			t.Errorf("a default start warns:\n%s", log)
		}
		hangup <- struct{}{}
		wantLines(t, log, "msg=reloaded what=certificates")
	})
	writeFile(t, "lacewing.conf", "")
	writeFile(t, "acl.conf", twoRules)
	t.Run("unused", func(t *testing.T) {
		log, _ := superviseLogged(t, "")
		wantLines(t, log, `pass it with --config" file=`+filepath.Join(dir, "lacewing.conf"), `name it in mqtt.acl_file" file=`+filepath.Join(dir, "acl.conf"))
	})
	t.Run("used", func(t *testing.T) {
		log, hangup := superviseLogged(t, "lacewing.conf")
		wantLines(t, log, `loaded" file=`+filepath.Join(dir, "lacewing.conf"), filepath.Join(dir, "acl.conf")+" rules=2")
		if strings.Contains(log.String(), "not in use") {
			t.Errorf("a file in use is reported as unused:\n%s", log)
		}
		writeFile(t, "acl.conf", "{deny, all}.")
		hangup <- struct{}{}
		wantLines(t, log, filepath.Join(dir, "acl.conf")+" rules=1")
	})
	writeFile(t, "acl.conf", "% to do\n")
	t.Run("empty", func(t *testing.T) {
		log, _ := superviseLogged(t, "lacewing.conf")
		wantLines(t, log, `level=WARN msg="ACL file contains no rules`)
	})
}
