package ctl

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/userfile"
)

// withBulkCommands adds import, export and the superuser flag to the command users or clientid, and returns that command.
func (s *session) withBulkCommands(c *cobra.Command) *cobra.Command {
	kind, noun := lacewing.DeviceUsersByUsername, "user"
	if c.Name() == "clientid" {
		kind, noun = lacewing.DeviceUsersByClientID, "client ID"
	}
	c.AddCommand(s.usersImport(kind, noun), s.usersExport(kind, noun))
	c.AddCommand(s.superuserCommands(kind, noun)...)
	return c
}

const importAlgorithms = "plain, md5, sha1, sha224, sha256, sha384, sha512 or bcrypt"

func (s *session) usersImport(kind lacewing.DeviceUserKind, noun string) *cobra.Command {
	var existing, algorithm, saltPosition string
	var dryRun, disconnect, keep bool
	c := leaf("import <file>", "Add "+noun+"s from a CSV or JSON file", func(cmd *cobra.Command, args []string) error {
		mode := lacewing.ImportDeviceUsersParamsExisting(existing)
		if !mode.Valid() {
			return fmt.Errorf("--existing must be error, skip or replace, not %q", existing)
		}
		params := &lacewing.ImportDeviceUsersParams{
			Kind: &kind, Existing: &mode, DryRun: &dryRun,
			Algorithm:    optional[lacewing.ImportDeviceUsersParamsAlgorithm](strings.ReplaceAll(strings.ToLower(algorithm), "-", "")),
			SaltPosition: optional[lacewing.ImportDeviceUsersParamsSaltPosition](strings.ToLower(saltPosition)),
		}
		if keep || cmd.Flags().Changed("disconnect") {
			params.Disconnect = &disconnect
		}
		switch {
		case params.Algorithm != nil && !params.Algorithm.Valid():
			return fmt.Errorf("--algorithm must be %s, not %q", importAlgorithms, algorithm)
		case params.SaltPosition != nil && !params.SaltPosition.Valid():
			return fmt.Errorf("--salt-position must be prefix, suffix or disable, not %q", saltPosition)
		}
		file, err := readInput(cmd, args[0], userfile.MaxSize)
		if err != nil {
			return err
		}
		if len(file) == 0 {
			return fmt.Errorf("%s is empty", args[0])
		}
		resp, err := s.Lacewing.ImportDeviceUsersWithBody(cmd.Context(), params, "application/octet-stream", bytes.NewReader(file))
		if err == nil && resp.StatusCode == http.StatusUnprocessableEntity {
			return s.printFileErrors(cmd, args[0], resp)
		}
		a, err := apiclient.Fetch[lacewing.DeviceUserImport](resp, err)
		if err != nil {
			return err
		}
		noteWarnings(cmd, a.Value.Warnings)
		if !dryRun {
			if a, err = s.followImport(cmd, a); err != nil {
				return err
			}
		}
		v := a.Value
		notePending(cmd, v.PendingNodes)
		counts := fmt.Sprintf("%s: %d new, %d replaced, %d skipped", count(v.Total, noun), v.Total-v.Replacing, v.Replacing, v.Skipped)
		switch {
		case v.State == lacewing.UserImportCanceled:
			return errors.New("the import was canceled; nothing was imported")
		case v.State == lacewing.UserImportFailed:
			return fmt.Errorf("the import failed: %s; to complete it, run it again with --existing skip or --existing replace", v.Error)
		case s.json:
			return printJSON(cmd.OutOrStdout(), a.Raw)
		case dryRun:
			return s.report(cmd, "dry run: would import %s", counts)
		}
		return s.report(cmd, "imported %s", counts)
	})
	c.Flags().StringVar(&existing, "existing", "error", "`ACTION` for a "+noun+" that already exists: error, skip or replace")
	c.Flags().StringVar(&algorithm, "algorithm", "", "`NAME` of the file's hashes: "+importAlgorithms)
	c.Flags().StringVar(&saltPosition, "salt-position", "", "`POSITION` of the salt in the file's hashes: prefix, suffix or disable")
	c.Flags().BoolVar(&disconnect, "disconnect", false, "disconnect the clients of the "+noun+"s that are replaced")
	c.Flags().BoolVar(&keep, "keep-connections", false, "leave those clients connected")
	c.MarkFlagsMutuallyExclusive("disconnect", "keep-connections")
	c.Flags().BoolVar(&dryRun, "dry-run", false, "only check the file")
	return c
}

// printFileErrors lists the errors of a rejected file, and returns their summary as an error.
func (s *session) printFileErrors(cmd *cobra.Command, name string, resp *http.Response) error {
	defer resp.Body.Close() // opened for reading only
	var e lacewing.DeviceUserFileErrors
	if err := json.NewDecoder(resp.Body).Decode(&e); err != nil {
		return fmt.Errorf("invalid response from the node: %w", err)
	}
	if s.json {
		return errors.Join(json.NewEncoder(cmd.OutOrStdout()).Encode(e), errors.New(e.Message))
	}
	hint := ""
	for _, line := range e.Errors {
		note(cmd, "%s:%d: %s", name, line.Line, line.Message)
		switch {
		case strings.HasSuffix(line.Message, "existing users"):
			hint = " (see --existing)"
		case strings.Contains(line.Message, "algorithm") || strings.Contains(line.Message, "salt"):
			hint = " (see --algorithm and --salt-position)"
		}
	}
	if more := e.Total - len(e.Errors); more > 0 {
		note(cmd, "%s not shown", count(more, "error"))
	}
	return errors.New(e.Message + hint)
}

const (
	importPollInterval = 100 * time.Millisecond
	importPollFailures = 50 // consecutive failures after which the node counts as unreachable
)

// followImport shows the progress of an import until it ends. An interrupt cancels the import if that is still possible.
func (s *session) followImport(cmd *cobra.Command, a apiclient.Response[lacewing.DeviceUserImport]) (apiclient.Response[lacewing.DeviceUserImport], error) {
	interrupted, stop := signal.NotifyContext(cmd.Context(), os.Interrupt)
	defer stop()
	ctx, id := context.WithoutCancel(cmd.Context()), a.Value.Id
	bar := progressBar{out: cmd.ErrOrStderr(), terminal: isTerminal(cmd.ErrOrStderr()), last: time.Now()}
	defer bar.clear()
	for failures := 0; ; {
		switch v := a.Value; v.State {
		case lacewing.UserImportHashing:
			bar.show("hashing passwords", v.Hashed, v.Total)
		case lacewing.UserImportStoring:
			bar.show("storing", v.Stored, v.Total)
		default:
			return a, nil
		}
		time.Sleep(importPollInterval)
		poll := s.Lacewing.GetDeviceUserImport
		if interrupted.Err() != nil {
			stop() // a second interrupt ends the program
			poll = s.Lacewing.CancelDeviceUserImport
		}
		next, err := apiclient.Fetch[lacewing.DeviceUserImport](poll(ctx, id))
		failures++
		if err == nil {
			a, failures = next, 0
		} else if r := apiclient.Refused(err); failures == importPollFailures || r != nil && r.Status < http.StatusInternalServerError {
			return a, fmt.Errorf("the result of the import is unknown: %w; to complete it, run it again with --existing skip or --existing replace", err)
		}
	}
}

// progressBar redraws one line on a terminal. Elsewhere it prints a line every few seconds.
type progressBar struct {
	out      io.Writer
	terminal bool
	last     time.Time // of the last line
}

func (b *progressBar) show(what string, done, total int) {
	const width, lineInterval = 30, 5 * time.Second
	percent := 100 * done / max(total, 1)
	if filled := width * percent / 100; b.terminal {
		fmt.Fprintf(b.out, "\r\x1b[K[%s%s] %3d%%  %s: %d of %d", strings.Repeat("#", filled), strings.Repeat("-", width-filled), percent, what, done, total)
	} else if time.Since(b.last) >= lineInterval {
		b.last = time.Now()
		fmt.Fprintf(b.out, "%s: %d of %d (%d%%)\n", what, done, total, percent)
	}
}

func (b *progressBar) clear() {
	if b.terminal {
		fmt.Fprint(b.out, "\r\x1b[K")
	}
}

func (s *session) usersExport(kind lacewing.DeviceUserKind, noun string) *cobra.Command {
	var name string
	c := leaf("export [file]", "Write all "+noun+"s and their password hashes as CSV or JSON", func(cmd *cobra.Command, args []string) error {
		format := lacewing.DeviceUserFormatCSV
		if toStandardOutput(args) && s.json || !toStandardOutput(args) && strings.EqualFold(filepath.Ext(args[0]), ".json") {
			format = lacewing.DeviceUserFormatJSON
		}
		if format = cmp.Or(lacewing.ExportDeviceUsersParamsFormat(name), format); !format.Valid() {
			return fmt.Errorf("--format must be csv or json, not %q", name)
		}
		body, err := apiclient.Stream(s.Lacewing.ExportDeviceUsers(cmd.Context(), &lacewing.ExportDeviceUsersParams{Kind: &kind, Format: &format}))
		if err != nil {
			return err
		}
		defer body.Close() // opened for reading only
		if toStandardOutput(args) {
			_, err := io.Copy(cmd.OutOrStdout(), body)
			return err
		}
		if err := saveTo(args[0], body); err != nil {
			return err
		}
		return s.report(cmd, "exported the %ss to %s; the file contains password hashes", noun, args[0])
	})
	c.Flags().StringVar(&name, "format", "", "`FORMAT` of the file: csv or json; the default is json for a name that ends in .json")
	return c
}
