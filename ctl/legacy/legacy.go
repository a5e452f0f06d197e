// Package legacy is the command under the names emqx_ctl, emqttd_ctl and emq_ctl: it takes
// the words of those commands and prints their lines, which the scripts of a fleet cut. The
// first speaks as release 3.0 did, the others as 2.3. The node is found as lacewing ctl
// finds it, without an option.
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

	"github.com/lacewing-mqtt/lacewing/ctl"
	"github.com/lacewing-mqtt/lacewing/ctl/ask"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
)

// release is one of the two ways to speak.
type release int

const (
	old release = 2 // 2.3.11
	new release = 3 // 3.0.1
)

var names = map[string]release{"emqx_ctl": new, "emqttd_ctl": old, "emq_ctl": old}

// Is says whether a program that was called by this path is one of the old commands.
func Is(path string) bool { return names[filepath.Base(path)] != 0 }

// call is one run of the command.
type call struct {
	context.Context
	*ask.Node
	release release
	words   []string // as typed, without the name of the command
	self    string   // name of the node
	out     bytes.Buffer
}

// command is one usage line and what it does. Its words are taken as they stand, <x> is an argument, [<x>] one that may be left out.
type command struct {
	use, what string
	only      release // 0: both
	run       func(c *call, args []string) error
}

// errUsage has the usage lines of the command printed.
var errUsage = errors.New("usage")

// plugins are the first words that exist while a plugin runs.
var plugins = map[string]string{
	"users": "auth_username", "clientid": "auth_clientid", "admins": "dashboard", "retainer": "retainer", "recon": "recon", "reload": "reloader",
	"luahook": "lua_hook",
}

// Run runs the command; args begin with the path that it was called by. It returns the exit code.
func Run(args []string, stdout, stderr io.Writer) int {
	name, args := filepath.Base(args[0]), args[1:]
	c := &call{Context: context.Background(), release: names[name], words: args}
	n, err := ask.Where{}.Connect()
	if err == nil {
		c.Node = n
		c.self, err = n.Name(c)
	}
	if err != nil {
		self := "emqx@127.0.0.1"
		if cfg, err := (ask.Where{}).Config(); err == nil {
			self = cfg.String("node.name")
		}
		fmt.Fprintf(stderr, "Node %s not responding to pings.\n%s: %v\n", quoted(self), name, err)
		return 1
	}
	code := c.do(name, args)
	if _, err := stdout.Write(c.out.Bytes()); err != nil {
		return 1
	}
	return code
}

func (c *call) do(name string, args []string) (exit int) {
	loaded, err := ask.Fetch[nodeapi.PluginList](c.Control.ListPlugins(c))
	if err != nil {
		return c.broken(err)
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
	var mine []command
	for _, one := range known {
		if first, _, _ := strings.Cut(one.use, " "); len(args) > 0 && first == args[0] {
			mine = append(mine, one)
		}
	}
	if len(mine) == 0 {
		c.printf("Usage: %s\n", name)
		last := ""
		for _, one := range known {
			if first, _, _ := strings.Cut(one.use, " "); first != last {
				c.printf("%s\n", strings.Repeat("-", 80))
				last = first
			}
			c.usage(one)
		}
		if c.release == old && (len(args) == 0 || len(args) == 1 && args[0] == "help") {
			return 0
		}
		return 1
	}
	err = errUsage
	for _, one := range mine {
		if given, ok := one.match(args); ok {
			err = one.run(c, given)
			break
		}
	}
	switch {
	case errors.Is(err, errUsage):
		c.out.Reset()
		for _, one := range mine {
			c.usage(one)
		}
	case err != nil:
		return c.broken(err)
	}
	return 0
}

func (c *call) usage(one command) { c.printf("%-48.48s# %s\n", one.use, one.what) }

// broken is a command that could not be carried out to its end.
func (c *call) broken(err error) int {
	c.printf("RPC to %s error: %s\n", c.self, bare(err.Error()))
	return 1
}

// match takes the arguments out of the words of a call.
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

// say returns a command that prints a line: what this broker does not have.
func say(line string) func(*call, []string) error {
	return func(c *call, _ []string) error {
		c.printf("%s\n", line)
		return nil
	}
}

// ctl runs a command of lacewing ctl and returns its complaint.
func (c *call) ctl(args ...string) error {
	cmd := ctl.Command()
	cmd.SetArgs(args)
	cmd.SetOut(io.Discard)
	cmd.SetErr(io.Discard)
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	return cmd.ExecuteContext(c)
}

// refusal returns the words of a node that has refused a call; an error is of another kind.
func refusal(err error) (words string, other error) {
	if r := ask.Refused(err); r != nil {
		return r.Message, nil
	}
	return "", err
}

// bare is text of others on a line of its own: as it is, but for what would begin another line or write to the terminal.
func bare(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return unicode.ReplacementChar
		}
		return r
	}, s)
}
