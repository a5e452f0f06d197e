package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/cli/ctl/legacy"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/healthcheck"
	"github.com/lacewing-mqtt/lacewing/node"
)

// emqxArguments reports whether a command line is one of EMQX's start script, and returns the arguments of that script. The image links
// its name to this program. The command of a Compose file follows the image's entry point, so the name may be the first argument.
func emqxArguments(args []string) (rest []string, ok bool) {
	for i, arg := range args[:min(2, len(args))] {
		if filepath.Base(arg) == "emqx" && !strings.HasPrefix(arg, "-") { // not --data-dir=/var/lib/emqx
			return args[i+1:], true
		}
	}
	return nil, false
}

// findEMQXFile returns the path of the emqx.conf that EMQX's start script would read in the place of program, or "" if there is none.
func findEMQXFile(program string) string {
	if dir := os.Getenv("EMQX_ETC_DIR"); dir != "" {
		return filepath.Join(dir, "emqx.conf")
	}
	dirs := []string{"etc", "/etc/emqx"}
	if link, err := exec.LookPath(program); err == nil {
		dirs = slices.Insert(dirs, 0, filepath.Join(filepath.Dir(link), "..", "etc"))
	}
	for _, dir := range dirs {
		path := filepath.Join(dir, "emqx.conf")
		if _, err := os.Stat(path); !config.IsAbsent(path, err) {
			return path
		}
	}
	return ""
}

// runEMQX runs the commands of EMQX's start script that containers use, and returns the exit code.
func runEMQX(version string, args []string, stdout, stderr io.Writer) int {
	switch command := append(args, "")[0]; command {
	case "foreground", "console":
		return runLacewing(version, append([]string{"start"}, args[1:]...), stdout, stderr)
	case "check_config":
		return runLacewing(version, []string{"config", "check"}, stdout, stderr)
	case "ctl":
		return legacy.Run(append([]string{legacy.EMQX5}, args[1:]...), stdout, stderr)
	case "ping":
		// Nodes that wait for each other's health check could never form a cluster if this waited for readiness.
		if err := (apiclient.Target{}).CheckHealth(context.Background(), healthcheck.Live); err != nil {
			fmt.Fprintln(stderr, "Node is not responding to pings:", err)
			return 1
		}
		fmt.Fprintln(stdout, "pong")
		return node.ExitOK
	}
	fmt.Fprintln(stderr, "Usage: emqx foreground | ping | check_config | ctl COMMAND\nThis is Lacewing; see lacewing --help.")
	return node.ExitUsage
}
