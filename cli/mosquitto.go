package cli

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/spf13/pflag"

	"github.com/lacewing-mqtt/lacewing/cli/migrate"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/mosquitto"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/node"
)

// isMosquitto reports whether the program was invoked through a link with mosquitto's name, as in the image.
func isMosquitto(program string) bool { return filepath.Base(program) == "mosquitto" }

// runMosquitto runs a command line of mosquitto, and returns the exit code.
func runMosquitto(version string, args []string, stdout, stderr io.Writer) int {
	d := &mosquitto.Deployment{}
	f := pflag.NewFlagSet("mosquitto", pflag.ContinueOnError)
	f.StringVarP(&d.File, "config-file", "c", "", "run the configuration in `FILE`")
	f.StringVarP(&d.Port, "port", "p", "", "accept local clients on `PORT` if the configuration has no listener")
	isDaemon := f.BoolP("daemon", "d", false, "run in the background")
	isVerbose := f.BoolP("verbose", "v", false, "log at the level info")
	isQuiet := f.BoolP("quiet", "q", false, "log only the start and the shutdown")
	isTest := f.Bool("test-config", false, "check the configuration and exit")
	wantsVersion := f.Bool("version", false, "print the version")
	f.Usage = func() {}
	err := f.Parse(args[1:])
	if err == nil && f.NArg() > 0 {
		err = fmt.Errorf("unknown argument %q", f.Arg(0))
	}
	usage := "Usage: mosquitto [OPTIONS]\nThis is Lacewing; see lacewing --help.\n\n" + f.FlagUsages()
	command := []string{"start"}
	switch {
	case errors.Is(err, pflag.ErrHelp):
		fmt.Fprint(stdout, usage)
		return node.ExitOK
	case err != nil:
		fmt.Fprintf(stderr, "mosquitto: %v\n%s", err, usage)
		return node.ExitUsage
	case *wantsVersion:
		command = []string{"version"}
	case *isTest:
		command = []string{"config", "check"}
	case *isDaemon:
		if err := startDaemon(args[0], f, stderr); err != nil {
			fmt.Fprintln(stderr, "mosquitto: cannot run in the background:", err)
			return 1
		}
		return node.ExitOK
	case *isQuiet:
		d.LogLevel = "none"
	case *isVerbose:
		d.LogLevel = "info"
	}
	if filepath.Base(d.File) == migrate.OwnFile && !*wantsVersion { // the result of config translate
		return runLacewing(version, append(command, "--config", d.File), stdout, stderr)
	}
	return execute(rootCommand(version, stdout, d), command, stdout, stderr)
}

// startDaemon runs the command line again without its flag daemon, and does not wait for it.
func startDaemon(program string, f *pflag.FlagSet, stderr io.Writer) error {
	var args []string
	f.Visit(func(given *pflag.Flag) { args = append(args, "--"+given.Name+"="+given.Value.String()) })
	args = slices.DeleteFunc(args, func(arg string) bool { return arg == "--daemon=true" })
	check := exec.Command(program, append(args, "--test-config")...)
	if out, err := check.CombinedOutput(); err != nil { // nobody would see the error later
		_, _ = stderr.Write(out)
		return err
	}
	cmd := exec.Command(program, args...)
	cmd.SysProcAttr = newSession()
	return cmd.Start()
}

// writePIDFile writes the file that pid_file names, and returns the function that removes it.
func writePIDFile(path string) (remove func(), err error) {
	if err := os.WriteFile(path, fmt.Appendf(nil, "%d", os.Getpid()), 0o644); err != nil {
		return nil, &node.StartError{What: "cannot write the pid_file", Err: err, Code: node.ExitConfig}
	}
	return func() { _ = os.Remove(path) }, nil // the next start replaces it
}

// takeOverVariable names a directory below which a node that starts as root may change the owner of the files that it needs. The entry
// script of the image sets it.
const takeOverVariable = "LACEWING_CHOWN_BELOW"

// owner has the IDs with which a node runs.
type owner struct{ uid, gid int }

// preparePaths does as root what o may be unable to do. After an error, the node says which path it cannot use.
func (s *configFlags) preparePaths(o owner, own *config.Config, isCheck bool) {
	dir := own.String("node.data_dir")
	if s.deployment != nil && !own.IsSet("node.data_dir") {
		dir = cmp.Or(s.deployment.DataDir(), dir)
	}
	dir, _ = filepath.Abs(dir)
	switch _, err := os.Lstat(dir); {
	case !errors.Is(err, fs.ErrNotExist):
	case isCheck && s.deployment == nil:
	case isCheck: // a start would create it, so the check assumes a new one that o can create
		s.dataDir = filepath.Join(os.TempDir(), "lacewing-"+rand.Text())
	case os.MkdirAll(filepath.Dir(dir), 0o755) == nil && os.Mkdir(dir, 0o700) == nil:
		_ = os.Lchown(dir, o.uid, o.gid)
	}
	if tree := os.Getenv(takeOverVariable); tree != "" {
		o.takeOver(tree, append(s.listNeeds(own), mosquitto.Need{Path: dir, Access: mosquitto.MayRead | mosquitto.MayWrite | mosquitto.MaySearch}))
	}
}

// listNeeds returns the paths that the configuration names, apart from the data directory.
func (s *configFlags) listNeeds(own *config.Config) []mosquitto.Need {
	if s.deployment != nil {
		return s.deployment.Needs()
	}
	var needs []mosquitto.Need
	for _, path := range append(slices.Collect(maps.Values(own.InputFiles())), s.file) {
		if path, err := filepath.Abs(path); err == nil {
			needs = append(needs, mosquitto.Need{Path: path, Access: mosquitto.MayRead})
		}
	}
	return needs
}
