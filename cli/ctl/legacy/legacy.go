// Package legacy emulates EMQ's command-line tools when the program is run as emqx_ctl, emqttd_ctl or emq_ctl. It
// accepts their commands and reproduces their output exactly, because existing scripts parse it. emqx_ctl behaves like
// EMQ X 3.0, and the other two like EMQ 2.3. The node is located as "lacewing ctl" locates it without flags.
package legacy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"unicode"

	"github.com/lacewing-mqtt/lacewing/cli/ctl"
	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
)

// release is the EMQ release whose tool is emulated.
type release int

const (
	emq2 release = 2 // 2.3.11
	emq3 release = 3 // 3.0.1
)

var names = map[string]release{"emqx_ctl": emq3, "emqttd_ctl": emq2, "emq_ctl": emq2, EMQX5: emq3}

// EMQX5 is the name of the tool in EMQX 5. It has the commands of EMQ X 3 here, but prints the status as EMQX 5 does.
const EMQX5 = "emqx ctl"

// Is reports whether path, the name by which the program was run, is one of EMQ's tools.
func Is(path string) bool { return names[filepath.Base(path)] != 0 }

// call holds the state of one run.
type call struct {
	context.Context
	*apiclient.Node
	release release
	name    string   // by which the program was run
	words   []string // the arguments, without the program name
	self    string   // name of the node
	out     bytes.Buffer
}

// command is one line of the usage text and its implementation. In use, <x> is a required argument, [<x>] is an
// optional argument, and other words are literal.
type command struct {
	use, what string
	only      release // 0 means both releases
	run       func(c *call, args []string) error
}

// errUsage makes the command print its usage lines.
var errUsage = errors.New("usage")

// plugins maps each command that exists only while a plugin is loaded to that plugin.
var plugins = map[string]string{
	"users": "auth_username", "clientid": "auth_clientid", "admins": "dashboard", "retainer": "retainer", "recon": "recon", "reload": "reloader",
	"luahook": "lua_hook",
}

// Run runs a command and returns its exit code. args[0] is the name by which the program was run.
func Run(args []string, stdout, stderr io.Writer) int {
	name, args := filepath.Base(args[0]), args[1:]
	if lacked, advice := findReplacement(args); name == EMQX5 && lacked != "" {
		fmt.Fprintf(stderr, "Lacewing does not have the command %q; %s\n", name+" "+lacked, advice)
		return 1
	}
	c := &call{Context: context.Background(), release: names[name], name: name, words: args}
	n, err := apiclient.Target{}.Connect()
	if err == nil {
		c.Node = n
		c.self, err = n.Name(c)
	}
	if err != nil {
		self := "emqx@127.0.0.1"
		if cfg, err := (apiclient.Target{}).Config(); err == nil {
			self = cfg.String("node.name")
		}
		fmt.Fprintf(stderr, "Node %s not responding to pings.\n%s: %v\n", atom(self), name, err)
		return 1
	}
	for i, arg := range args {
		n.CheckText(fmt.Sprintf("argument %d", i+1), arg)
	}
	code := c.dispatch(args)
	if _, err := stdout.Write(c.out.Bytes()); err != nil {
		return 1
	}
	return code
}

func (c *call) dispatch(args []string) (exit int) {
	loaded, err := apiclient.Fetch[nodeapi.PluginList](c.Control.ListPlugins(c))
	if err != nil {
		return c.printRPCError(err)
	}
	active := map[string]bool{}
	for _, p := range loaded.Value {
		active[strings.TrimPrefix(p.Name, "emqx_")] = p.Active
	}
	var known []command
	for _, one := range commands() {
		first, _, _ := strings.Cut(one.use, " ")
		if plugin := plugins[first]; (one.only == 0 || one.only == c.release) && (plugin == "" || active[plugin]) {
			known = append(known, one)
		}
	}
	var candidates []command
	for _, one := range known {
		if first, _, _ := strings.Cut(one.use, " "); len(args) > 0 && first == args[0] {
			candidates = append(candidates, one)
		}
	}
	if len(candidates) == 0 {
		c.printf("Usage: %s\n", c.name)
		last := ""
		for _, one := range known {
			if first, _, _ := strings.Cut(one.use, " "); first != last {
				c.printf("%s\n", strings.Repeat("-", 80))
				last = first
			}
			c.usage(one)
		}
		if c.release == emq2 && (len(args) == 0 || len(args) == 1 && args[0] == "help") {
			return 0
		}
		return 1
	}
	err = errUsage
	for _, one := range candidates {
		if given, ok := one.match(args); ok {
			err = one.run(c, given)
			break
		}
	}
	switch {
	case errors.Is(err, errUsage):
		c.out.Reset()
		for _, one := range candidates {
			c.usage(one)
		}
	case err != nil:
		return c.printRPCError(err)
	}
	return 0
}

func (c *call) usage(one command) { c.printf("%-48.48s# %s\n", one.use, one.what) }

// printRPCError reports a failed command as EMQ reports a failed remote call, and returns the exit code.
func (c *call) printRPCError(err error) int {
	c.printf("RPC to %s error: %s\n", c.self, sanitize(err.Error()))
	return 1
}

// match reports whether words invoke this command, and returns the arguments among them.
func (one command) match(words []string) (args []string, ok bool) {
	parts := strings.Fields(one.use)
	for i, part := range parts {
		optional := strings.HasPrefix(part, "[")
		switch {
		case i >= len(words):
			return args, optional
		case strings.HasPrefix(part, "<") || optional:
			args = append(args, words[i])
		case part != words[i]:
			return nil, false
		}
	}
	return args, len(words) <= len(parts)
}

func (c *call) printf(format string, args ...any) { fmt.Fprintf(&c.out, format, args...) }

// printOnly returns a command that just prints a line. It is used for features that Lacewing does not have.
func printOnly(line string) func(*call, []string) error {
	return func(c *call, _ []string) error {
		c.printf("%s\n", line)
		return nil
	}
}

// ctl runs a "lacewing ctl" command and discards its output.
func (c *call) ctl(args ...string) error {
	cmd := ctl.Command()
	cmd.SetArgs(args)
	cmd.SetOut(io.Discard)
	cmd.SetErr(io.Discard)
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	return cmd.ExecuteContext(c)
}

// refusalMessage returns the node's message if err is a refusal. Any other error is returned as other.
func refusalMessage(err error) (words string, other error) {
	if r := apiclient.Refused(err); r != nil {
		return r.Message, nil
	}
	return "", err
}

// sanitize replaces control characters, so that untrusted text cannot start a new line or control the terminal.
func sanitize(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return unicode.ReplacementChar
		}
		return r
	}, s)
}
