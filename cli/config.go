package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/migrate"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/mosquitto"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/node"
)

func configCommand(stdout io.Writer, d *mosquitto.Deployment) *cobra.Command {
	c := &cobra.Command{
		Use: "config", Short: "Check or translate a configuration, or print the reference or an example file", SuggestionsMinimumDistance: 2,
		Args: noArgs, RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() }, // a misspelled check must not succeed
	}
	reference := &cobra.Command{
		Use: "reference", Short: "Print the reference of all configuration keys", Args: noArgs,
		RunE: func(*cobra.Command, []string) error { return node.Table().Reference(stdout) },
	}
	var short bool
	example := &cobra.Command{
		Use: "example", Short: "Print an example configuration file", Args: noArgs,
		RunE: func(*cobra.Command, []string) error {
			if short {
				return node.Table().ShortExample(stdout)
			}
			return node.Table().Example(stdout)
		},
	}
	example.Flags().BoolVar(&short, "short", false, "print only the most common keys")
	c.AddCommand(checkCommand(stdout, d), translateCommand(stdout), reference, example)
	return c
}

func checkCommand(stdout io.Writer, d *mosquitto.Deployment) *cobra.Command {
	s := configFlags{deployment: d}
	c := &cobra.Command{
		Use: "check [file]", Short: "Check a configuration, its access rules and its certificates",
		Long: `Check a configuration, its access rules and its certificates, and report all errors.

The check reads the same file, environment variables, flags and stored settings as a start, so run
it as the node's user. It opens no port and changes nothing, and asks a running node through its
control socket. It does not know whether another program uses a port. For a mosquitto.conf, it
prints the translation.

Exit codes: 0 valid; 2 invalid command line; 3 invalid configuration, ACL file or certificate;
4 two listeners have the same address; 5 the data directory cannot be used or read.`,
		Example: "  lacewing config check /etc/lacewing/lacewing.conf",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := s.takeFile(cmd, args); err != nil {
				return err
			}
			if s.file == "" && s.deployment == nil && mosquitto.IsInImage() { // the image's command has the node's flags
				s.file = mosquitto.ImageFile
			}
			if err := s.detectMosquitto(true); err != nil {
				return err
			}
			cfg, err := node.Check(cmd.Context(), s.prepare(node.Table()), cmd.ErrOrStderr())
			if err != nil {
				return err
			}
			if s.deployment != nil {
				printTranslation(stdout, cfg)
			}
			subject := "the configuration in " + cfg.File()
			if cfg.File() == "" {
				subject = "no configuration file was given; the configuration from the environment and the flags"
			}
			_, err = fmt.Fprintln(stdout, subject, "is valid")
			return err
		},
	}
	s.flags(c)
	return c
}

// printTranslation prints the keys and the access rules that a mosquitto.conf has become. Secrets are masked.
func printTranslation(w io.Writer, cfg *config.Config) {
	for _, v := range cfg.TranslatedValues() {
		if cfg.IsTranslatedFile(v.Key) {
			v.Text = "(generated)"
		} else {
			v.Text = cfg.Raw(v.Key)
		}
		fmt.Fprintf(w, "%s = %s  # %s\n", v.Key, v.Text, v.Source)
	}
	fmt.Fprintln(w, "# To get files that a node can run, use lacewing config translate.")
	for _, s := range cfg.Translation().Settings {
		if s.Key == config.ACLFileKey && cfg.IsTranslatedFile(s.Key) {
			fmt.Fprintf(w, "\n%s\n", s.Content)
		}
	}
}

func translateCommand(stdout io.Writer) *cobra.Command {
	var s configFlags
	var dir string
	c := &cobra.Command{
		Use: "translate [file]", Short: "Write the configuration of mosquitto or EMQX 5 as Lacewing's own files",
		Long: `Write the configuration of mosquitto or EMQX 5 as Lacewing's own files.

The command reads the same files and environment variables as a start, so run it in the node's
working directory and with its variables. It fails for the same settings, and replaces no file.

For a mosquitto.conf, it writes lacewing.conf and acl.conf, and puts the password hashes and secrets
into the subdirectory private. A start with the new lacewing.conf imports the users once. Without
--output, the files go into the directory ` + migrate.DefaultOutput + ` beside mosquitto.conf. In a
container, the directory must be on a volume.

For EMQX 5, the output contains the passwords and the cookie. Without --output, it is printed.`,
		Example: "  lacewing config translate /etc/mosquitto/mosquitto.conf --output /etc/lacewing\n" +
			"  lacewing config translate /etc/emqx/emqx.conf --output /etc/lacewing",
		RunE: func(cmd *cobra.Command, args []string) error {
			err := s.takeFile(cmd, args)
			if err != nil {
				return err
			}
			if mosquitto.IsConf(s.file) {
				err = migrate.TranslateMosquitto(s.options(), dir, giveToNode, stdout, cmd.ErrOrStderr())
			} else {
				err = migrate.WriteTranslation(s.options(), dir, stdout, cmd.ErrOrStderr())
			}
			if err != nil {
				return &node.StartError{What: "cannot translate the configuration", Err: err, Code: node.ExitConfig}
			}
			return nil
		},
	}
	s.flags(c)
	c.Flags().StringVarP(&dir, "output", "o", "", "write the files into `DIR`")
	return c
}

// takeFile accepts the configuration file as an argument.
func (s *configFlags) takeFile(cmd *cobra.Command, args []string) error {
	if len(args) > 1 || len(args) == 1 && s.file != "" {
		return usageError{errors.New("give only one configuration file")}
	} else if len(args) == 1 {
		s.file = args[0]
	}
	if s.file == "" && (len(args) == 1 || cmd.Flags().Changed("config")) {
		return usageError{errors.New("the name of the configuration file is empty")}
	}
	return nil
}

// emqFilesVariable lists paths of EMQ main configuration files that are loaded if they exist and --config is not given.
// The container image sets it, so that files mounted for an EMQ image keep working.
const emqFilesVariable = "LACEWING_EMQ_FILES"

// configFlags holds the flags that select a configuration.
type configFlags struct {
	file    string
	dataDir string
	set     []string

	deployment *mosquitto.Deployment // nil unless the node runs a mosquitto.conf
}

// detectMosquitto decides whether the node runs a mosquitto.conf, and then changes from root to the user that the configuration names. A
// reload does not decide again, so a damaged file cannot bring other defaults.
func (s *configFlags) detectMosquitto(isCheck bool) error {
	user := ""
	switch {
	case s.deployment != nil:
		s.file, user = s.deployment.File, cmp.Or(s.deployment.User(), mosquitto.DefaultUser)
	case mosquitto.IsConf(s.file):
		s.deployment = &mosquitto.Deployment{File: s.file}
		user = s.deployment.User()
	}
	if os.Geteuid() != 0 {
		return nil
	}
	own := s.peekOwnConfig()
	if user = cmp.Or(own.String(config.UserKey), user); user == "" {
		return nil
	}
	if err := dropPrivileges(user, func(o owner) { s.preparePaths(o, own, isCheck) }); err != nil {
		return &node.StartError{What: "cannot drop the privileges of root", Err: err, Code: node.ExitConfig}
	}
	return nil
}

// peekOwnConfig returns the valid values in Lacewing's own syntax. It leaves a pipe to the load, which also reports the errors.
func (s *configFlags) peekOwnConfig() *config.Config {
	o := config.LoadOptions{Environ: os.Environ(), Set: s.options().Set}
	if info, err := os.Stat(s.file); err == nil && info.Mode().IsRegular() && s.deployment == nil {
		o.File = s.file
	}
	own, _ := config.LoadValid(node.Table(), o)
	return own
}

// prepare returns the options with the translation of another broker's files, if there are any.
func (s *configFlags) prepare(table *config.Table) config.LoadOptions {
	if s.deployment != nil {
		return migrate.PrepareMosquitto(table, s.options(), s.deployment)
	}
	return migrate.Prepare(table, s.options())
}

func (s *configFlags) flags(c *cobra.Command) {
	c.Flags().StringVarP(&s.file, "config", "c", "", "load the configuration from `FILE`")
	c.Flags().StringVarP(&s.dataDir, "data-dir", "d", "", "store data in `DIR` (same as --set node.data_dir=DIR)")
	c.Flags().StringArrayVarP(&s.set, "set", "s", nil, "set `key=value`, overriding the file and the environment")
}

func (s *configFlags) options() config.LoadOptions {
	set := s.set
	if s.dataDir != "" {
		set = append(set[:len(set):len(set)], "node.data_dir="+s.dataDir)
	}
	return config.LoadOptions{File: s.file, Brought: filepath.SplitList(os.Getenv(emqFilesVariable)), Environ: os.Environ(), Set: set}
}
