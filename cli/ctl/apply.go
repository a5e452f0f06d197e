package ctl

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/manifest"
	"github.com/lacewing-mqtt/lacewing/node"
)

// The exit codes of diff, which are those of diff(1).
const (
	exitDifferent = 1
	exitDiffError = 2
)

// codedError is an error with an exit code of its own.
type codedError struct {
	error
	code int
}

// Unwrap offers the code in the form that node.ExitCode looks for.
func (e codedError) Unwrap() []error { return []error{&node.StartError{Code: e.code}, e.error} }

func diffError(err error) error {
	if err == nil {
		return nil
	}
	return codedError{err, exitDiffError}
}

func (s *session) exportCommand() *cobra.Command {
	return leaf("export", "Print the cluster's runtime configuration as YAML, without secrets", func(cmd *cobra.Command, _ []string) error {
		if s.json {
			return errors.New("export prints only YAML; remove --json")
		}
		file, warnings, err := manifest.Export(cmd.Context(), s.Node)
		if err != nil {
			return err
		}
		noteWarnings(cmd, warnings)
		_, err = cmd.OutOrStdout().Write(file)
		return err
	})
}

func schemaCommand() *cobra.Command {
	c := leaf("schema", "Print the JSON Schema of the file that export, diff and apply use", func(cmd *cobra.Command, _ []string) error {
		schema, err := manifest.JSONSchema()
		if err != nil {
			return err
		}
		return printJSON(cmd.OutOrStdout(), schema)
	})
	c.Annotations = map[string]string{offline: "yes"}
	return c
}

func readManifest(cmd *cobra.Command, name string) (*manifest.File, error) {
	data, err := readInput(cmd, name, manifest.MaxSize)
	if err != nil {
		return nil, err
	}
	if name == "-" {
		name = "stdin"
	}
	return manifest.Parse(name, data)
}

func (s *session) diffCommand() *cobra.Command {
	o := manifest.Options{Preview: true}
	c := leaf("diff <file>", "Show what apply would change", func(cmd *cobra.Command, args []string) error {
		file, err := readManifest(cmd, args[0])
		if err != nil {
			return diffError(err)
		}
		plan, err := file.Plan(cmd.Context(), s.Node, o)
		if err != nil {
			return diffError(err)
		}
		noteWarnings(cmd, plan.Warnings())
		for _, change := range plan.Changes {
			if change.Action == manifest.Resend {
				note(cmd, "%s: secrets were not compared, because the node does not reveal them", change.Subject())
			}
		}
		differences := plan.Differences()
		if err := s.printDifferences(cmd, differences); err != nil || len(differences) == 0 {
			return diffError(err)
		}
		return codedError{fmt.Errorf("the cluster differs from %s", args[0]), exitDifferent}
	})
	c.Flags().BoolVar(&o.Prune, "prune", false, "also show what apply --prune would delete")
	// A script must not mistake a wrong command line or an unreachable node for a difference.
	checkArgs := c.Args
	c.Args = func(cmd *cobra.Command, args []string) error { return diffError(checkArgs(cmd, args)) }
	c.PersistentPreRunE = func(cmd *cobra.Command, args []string) error {
		return diffError(cmd.Parent().PersistentPreRunE(cmd, args))
	}
	return c
}

func (s *session) printDifferences(cmd *cobra.Command, changes []manifest.Change) error {
	if s.json {
		return json.NewEncoder(cmd.OutOrStdout()).Encode(changes)
	}
	var b strings.Builder
	for _, c := range changes {
		fmt.Fprintln(&b, c.Action, Visible(c.Subject()))
		for _, line := range c.Details {
			fmt.Fprintln(&b, " ", Visible(line))
		}
	}
	_, err := fmt.Fprint(cmd.OutOrStdout(), b.String())
	return err
}

// pastTense has the words that report each action.
var pastTense = map[manifest.Action]string{
	manifest.Create: "created", manifest.Update: "updated", manifest.Delete: "deleted", manifest.Load: "loaded", manifest.Unload: "unloaded",
	manifest.Resend: "sent secrets again:",
}

func (s *session) applyCommand() *cobra.Command {
	var o manifest.Options
	c := leaf("apply <file>", "Make the cluster's runtime configuration match a file", func(cmd *cobra.Command, args []string) error {
		file, err := readManifest(cmd, args[0])
		if err != nil {
			return fmt.Errorf("%w\nnothing was changed", err)
		}
		ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP) // so that the lock is released
		defer stop()
		applied := []manifest.Change{}
		var printErr error
		shown := 0 // of the warnings
		o.Planned = func(plan *manifest.Plan) {
			noteWarnings(cmd, plan.Warnings())
			shown = len(plan.Warnings())
		}
		plan, err := file.Apply(ctx, s.Node, o, func(c manifest.Change) {
			applied = append(applied, c)
			if !s.json {
				printErr = errors.Join(printErr, s.report(cmd, "%s %s", pastTense[c.Action], c.Subject()))
			}
		})
		if plan == nil {
			return err
		}
		noteWarnings(cmd, plan.Warnings()[shown:])
		switch {
		case s.json:
			printErr = json.NewEncoder(cmd.OutOrStdout()).Encode(applied)
		case err == nil && len(plan.Changes) == 0:
			printErr = s.report(cmd, "no changes")
		case err == nil && len(plan.Differences()) == 0:
			printErr = errors.Join(printErr, s.report(cmd, "no other changes"))
		}
		return errors.Join(err, printErr)
	})
	c.Flags().BoolVar(&o.Force, "force", false, forceUsage)
	c.Flags().BoolVar(&o.Prune, "prune", false, "delete what the sections of the file do not list")
	c.Flags().BoolVar(&o.KeepSecrets, "keep-secrets", false, "do not read or send the secrets that the cluster already has")
	return c
}
