package ctl

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// execute runs a command with the given standard input.
func execute(t *testing.T, input string, args ...string) (stdout, stderr string, err error) {
	var out, notes bytes.Buffer
	c := Command()
	c.SetArgs(args)
	c.SetIn(strings.NewReader(input))
	c.SetOut(&out)
	c.SetErr(&notes)
	c.SilenceErrors, c.SilenceUsage = true, true
	err = c.ExecuteContext(t.Context())
	return out.String(), notes.String(), err
}

func TestEveryCommandHasHelp(t *testing.T) {
	root := Command()
	var check func(c *cobra.Command)
	check = func(c *cobra.Command) {
		if c.Short == "" || len(c.Short) > 80 {
			t.Errorf("%s: the help must fit on one line: %q", c.CommandPath(), c.Short)
		}
		if c.Example == "" && c.Annotations[helpOnly] == "" && !c.Hidden {
			t.Errorf("%s has no example in help.txt", c.CommandPath())
		}
		for line := range strings.Lines(c.Example) {
			line, _, _ = strings.Cut(line, " < ")
			found, rest, err := Command().Find(strings.Fields(line)[2:])
			if err == nil {
				err = found.ParseFlags(rest)
			}
			if err == nil {
				err = found.ValidateArgs(found.Flags().Args())
			}
			if err != nil || found.CommandPath() != c.CommandPath() {
				t.Errorf("%s: the example %q runs %s: %v", c.CommandPath(), line, found.CommandPath(), err)
			}
		}
		for _, sub := range c.Commands() {
			check(sub)
		}
	}
	check(root)
}

func TestEarlierSpellingsStillWork(t *testing.T) {
	root := Command()
	for earlier, current := range map[string]string{
		"configs set": "config set", "troubles": "alerts", "mgmt insert": "apikeys add", "mgmt lookup": "apikeys show",
		"admins del": "admins delete", "users del": "users delete", "clientid del": "clientid delete",
		"banned del": "banned delete", "subscriptions del": "subscriptions delete", "sessions drop": "sessions delete",
		"acl clean": "acl delete-cached", "bridges purge": "bridges delete-queued", "webhook purge": "webhook delete-queued",
		"bridges del-forward": "bridges delete-forward", "bridges del-subscription": "bridges delete-subscription",
	} {
		if c, _, err := root.Find(strings.Fields(earlier)); err != nil || c.CommandPath() != "ctl "+current {
			t.Errorf("%s: got %s, %v; want %s", earlier, c.CommandPath(), err, current)
		}
	}
}

func TestInputAndEmptyLists(t *testing.T) {
	n := start(t, "plugins.loaded=management,dashboard,retainer,auth_username")
	do := func(input string, args ...string) (string, string, error) {
		return execute(t, input, append([]string{"--data-dir", dataDir(n)}, args...)...)
	}

	const latin1 = "gr\xfc\xdfe"
	for _, c := range []struct {
		input string
		args  []string
		want  string
	}{
		{"", []string{"users", "add", "ann", latin1}, "argument 2 is not valid UTF-8"},
		{latin1 + "\n", []string{"users", "add", "ann"}, "not valid UTF-8"},
		{"", []string{"users", "add", "ann"}, "is empty"},
		{"", []string{"publish", "a", latin1, "--retain"}, "argument 2 is not valid UTF-8"},
		{"", []string{"apikeys", "add", "k", "--secret", latin1}, "--secret is not valid UTF-8"},
		{"", []string{"banned", "add", "username", latin1}, "not valid UTF-8"},
		{"", []string{"retainer", "delete"}, "usage"},
	} {
		if _, _, err := do(c.input, c.args...); err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), latin1) {
			t.Errorf("%q: got %v, want %q", c.args, err, c.want)
		}
	}

	// These lists are empty only if the refused commands above changed nothing.
	for list, note := range map[string]string{
		"users list": "no users", "apikeys list": "no API keys", "banned list": "no bans", "sessions list": "no sessions",
		"clients list": "no clients are connected", "top": "no clients to show", "subscriptions list": "no subscriptions",
	} {
		if out, notes, err := do("", strings.Fields(list)...); err != nil || out != "" || !strings.HasPrefix(notes, note) {
			t.Errorf("%s: got %q, %q, %v; want only the note %q", list, out, notes, err, note)
		}
		if out, notes, err := do("", append(strings.Fields(list), "--json")...); err != nil || out != "[]\n" || notes != "" {
			t.Errorf("%s --json: got %q, %q, %v", list, out, notes, err)
		}
	}

	// A file name is not sent as JSON, so it may contain any bytes.
	_, _, err := do("", "backup", filepath.Join(t.TempDir(), latin1))
	testkit.Must(t, err)

	_, _, err = do("two words\r\nignored\n", "users", "add", "ann")
	testkit.Must(t, err)
	if out, _, err := do("two words", "auth", "test", "--user", "ann", "--client", "c"); err != nil || !strings.Contains(out, "is accepted") {
		t.Errorf("login with the password from standard input: %v\n%s", err, out)
	}
}

func TestDurations(t *testing.T) {
	const day = 24 * time.Hour
	for text, want := range map[string]time.Duration{"7d": 7 * day, "2w": 14 * day, "1d12h": 36 * time.Hour, "90m": 90 * time.Minute, "500us": 500 * time.Microsecond} {
		if got, err := parseDuration(text); err != nil || got != want {
			t.Errorf("%s: got %v, %v; want %v", text, got, err, want)
		}
	}
	for text, want := range map[string]secondsValue{"600": 600, "10m": 600, "1d": 86400, "1500ms": 0, "soon": 0} {
		var got secondsValue
		if err := got.Set(text); got != want || (err != nil) != (want == 0) {
			t.Errorf("--seconds %s: got %d, %v; want %d", text, got, err, want)
		}
	}
}

func TestRestoreAtFollowerNamesTheLeader(t *testing.T) {
	follower := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			io.WriteString(w, `{"node": "n2@10.0.0.2", "leader": "n1@10.0.0.1"}`)
			return
		}
		http.Error(w, `{"message": "not the leader"}`, http.StatusConflict)
	}))
	defer follower.Close()
	backup := testkit.WriteFile(t, filepath.Join(t.TempDir(), "backup"), []byte("backup"))
	_, _, err := execute(t, "", "--url", follower.URL, "--user", "admin:public", "restore", backup)
	if err == nil || !strings.HasSuffix(err.Error(), "run this command on n1@10.0.0.1") {
		t.Errorf("got %v", err)
	}
}

func TestCommandWaitsForStartingNode(t *testing.T) {
	bodies := make(chan string, 10)
	starting := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		bodies <- string(body)
		if len(bodies) < 3 {
			http.Error(w, `{"message": "the node is starting"}`, http.StatusServiceUnavailable)
		}
	}))
	defer starting.Close()
	_, _, err := execute(t, "", "--url", starting.URL, "--user", "admin:public", "publish", "a", "hello")
	testkit.Must(t, err)
	got := slices.Compact([]string{<-bodies, <-bodies, <-bodies})
	if len(got) != 1 || !strings.Contains(got[0], "hello") {
		t.Errorf("the attempts sent %q, want the same body each time", got)
	}
}

// A flag with the name of a global one would hide it, and the command could then not reach every node.
func TestNoFlagHidesAGlobalFlag(t *testing.T) {
	root := Command()
	for rest := slices.Clone(root.Commands()); len(rest) > 0; rest = append(rest[1:], rest[0].Commands()...) {
		c := rest[0]
		root.PersistentFlags().VisitAll(func(global *pflag.Flag) {
			replaced := global.Name == "user" && c.Flag("admin") != nil
			if c.Flag(global.Name) != global && !replaced {
				t.Errorf("%s hides --%s", c.CommandPath(), global.Name)
			}
		})
	}
}
