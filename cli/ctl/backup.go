package ctl

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/backup"
	"github.com/lacewing-mqtt/lacewing/internal/bytesize"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

func (s *session) backupCommand() *cobra.Command {
	var full, partial bool
	var wait time.Duration
	c := leaf("backup <file>", "Back up the cluster's metadata, or with --full everything, to a file", func(cmd *cobra.Command, args []string) error {
		switch {
		case isStandardOutput(args[0]) && writesToTerminal(cmd):
			return errors.New("a backup cannot be written to a terminal; redirect standard output, and run docker exec or kubectl exec without -t")
		case wait < time.Second || wait > time.Hour:
			return errors.New("--wait must be between 1s and 1h")
		case full:
			return s.backUpEverything(cmd, args[0], &lacewing.CreateBackupParams{Partial: &partial, Wait: new(int(wait / time.Second))})
		case partial || cmd.Flags().Changed("wait"):
			return errors.New("--partial and --wait need --full")
		}
		request := func(ctx context.Context) (io.ReadCloser, error) { return apiclient.Stream(s.Control.Backup(ctx)) }
		name, err := saveBackup(cmd, args[0], request, func(r io.Reader) error {
			_, err := raftstore.VerifyBackup(r)
			return err
		})
		if err != nil {
			return err
		}
		return s.report(cmd, "backed up the metadata to %s; the file contains secrets", name)
	})
	c.Flags().BoolVar(&full, "full", false, "include sessions, queues, streams, and retained and delayed messages")
	c.Flags().BoolVar(&partial, "partial", false, "accept a full backup that lacks the data of nodes that are down or of damaged files")
	c.Flags().DurationVar(&wait, "wait", time.Minute, "how long to wait for an adoption or for the messages between nodes")
	return c
}

func (s *session) backUpEverything(cmd *cobra.Command, name string, params *lacewing.CreateBackupParams) error {
	request := func(ctx context.Context) (io.ReadCloser, error) {
		return apiclient.Stream(s.Lacewing.CreateBackup(ctx, params))
	}
	var sum backup.Summary
	name, err := saveBackup(cmd, name, request, func(r io.Reader) (err error) {
		sum, err = backup.Verify(r, io.Discard)
		return err
	})
	if err != nil {
		return err
	}
	return s.printSummary(cmd, sum.Describe(), "backed up the metadata, %s to %s; the file contains secrets", describeCounts(sum.Describe()), name)
}

func isStandardOutput(name string) bool { return name == "-" || name == "/dev/stdout" }

// writesToTerminal is stricter than session.terminal, which is also set for other devices, such as /dev/null.
func writesToTerminal(cmd *cobra.Command) (is bool) {
	if f, ok := cmd.OutOrStdout().(*os.File); ok {
		_, is = terminalOf(f)
	}
	return is
}

// saveBackup verifies a download while it saves it, so that an incomplete backup never replaces an earlier file. It returns
// the name to use in messages. If the backup goes to standard output, the command's later output goes to standard error.
// The request is made after the file has been opened, because the node counts each backup that it has sent as a success.
func saveBackup(cmd *cobra.Command, name string, request func(context.Context) (io.ReadCloser, error), verify func(io.Reader) error) (string, error) {
	ctx, cancel := context.WithCancel(cmd.Context())
	defer cancel()
	var refusal, failure, err error
	write := func(w io.Writer) error {
		var received byteCounter
		defer showDownload(cmd, &received)()
		var body io.ReadCloser
		if body, refusal = request(ctx); refusal != nil {
			return refusal
		}
		defer body.Close() // opened for reading only
		download := &downloadReader{body: body}
		out := bufio.NewWriter(io.MultiWriter(w, &received)) // it remembers a failed write, which would otherwise look like a failed download
		if failure = verify(io.TeeReader(download, out)); failure == nil {
			_, failure = io.Copy(out, download)
		}
		if err := out.Flush(); err != nil {
			failure = nil
			return err
		}
		if failure != nil {
			failure = cmp.Or(download.findCause(), failure)
		}
		return failure
	}
	result := name + " is unchanged"
	if isStandardOutput(name) || isStream(name) {
		result = "the output is incomplete"
	}
	if isStandardOutput(name) {
		name = "standard output"
		err = write(cmd.OutOrStdout())
		cmd.SetOut(cmd.ErrOrStderr())
	} else {
		err = writeOutput(name, 0o600, cancel, write)
	}
	switch {
	case refusal != nil:
		return "", refusal
	case failure != nil:
		return "", fmt.Errorf("the backup was interrupted, and %s: %w", result, failure)
	case err != nil:
		return "", fmt.Errorf("cannot write %s: %w", name, err)
	}
	return name, nil
}

// byteCounter is a writer that only counts.
type byteCounter struct{ atomic.Int64 }

func (c *byteCounter) Write(p []byte) (int, error) {
	c.Add(int64(len(p)))
	return len(p), nil
}

// showDownload shows the size of a backup so far, until end is called. It does so only on a terminal, because a scheduled
// backup should print nothing but its result.
func showDownload(cmd *cobra.Command, received *byteCounter) (end func()) {
	p := newProgress(cmd)
	ctx, cancel := context.WithCancel(cmd.Context())
	var showing sync.WaitGroup
	showing.Go(func() {
		defer p.end()
		for p.terminal && periodic.Sleep(ctx, pollInterval) {
			if n := received.Load(); n > 0 {
				p.show("received %s", bytesize.Format(n))
			} else {
				p.show("waiting for the nodes to prepare the backup")
			}
		}
	})
	return func() {
		cancel()
		showing.Wait()
	}
}

// downloadReader reads a response that the node may abort. It replaces the error of the broken connection with the node's cause.
type downloadReader struct {
	body  io.ReadCloser
	tail  []byte // the last bytes
	cause error
}

// maxAbortLine is the most bytes of the line with which a node ends a failed download.
const maxAbortLine = len(admin.AbortMarker) + utf8.UTFMax*admin.MaxAbortCause + 1

func (d *downloadReader) Read(p []byte) (int, error) {
	n, err := d.body.Read(p)
	d.tail = append(d.tail, p[max(n-maxAbortLine, 0):n]...)
	d.tail = slices.Delete(d.tail, 0, max(len(d.tail)-maxAbortLine, 0))
	if err == nil || err == io.EOF {
		return n, err
	}
	if _, cause, found := bytes.CutLast(d.tail, []byte(admin.AbortMarker)); found {
		d.cause = errors.New(Visible(clean(string(bytes.TrimSpace(cause)))))
		return n, d.cause
	}
	return n, fmt.Errorf("%w; the node's log may show the cause", err)
}

func (d *downloadReader) Close() error { return d.body.Close() }

// findCause returns the node's cause, or nil. It is for a reader that has met invalid data, which may be the start of that line.
func (d *downloadReader) findCause() error {
	_, _ = io.CopyN(io.Discard, d, int64(maxAbortLine)) // Read notes the cause
	return d.cause
}

const gzipMagic = "\x1f\x8b"

func (s *session) restoreCommand() *cobra.Command {
	var replace, metadataOnly, check, accept, resumeBridges bool
	c := leaf("restore [file]", "Restore a backup of the metadata or a full backup", func(cmd *cobra.Command, args []string) error {
		switch {
		case accept == (len(args) > 0):
			return errors.New("give either the file of a backup or --accept")
		case accept:
			return s.acceptRestore(cmd)
		}
		name, f, err := openBackup(cmd, args[0])
		if err != nil {
			return fmt.Errorf("cannot read the backup: %w", err)
		}
		defer f.Close() // opened for reading only
		magic := make([]byte, len(backup.Magic))
		n, err := io.ReadFull(f, magic)
		switch {
		case err == io.EOF && args[0] == "-":
			return errors.New("standard input is empty; redirect the backup to it, and run docker exec or kubectl exec with -i")
		case err == io.EOF:
			return fmt.Errorf("%s is empty; give a file that `lacewing ctl backup` has written", name)
		case err != nil && err != io.ErrUnexpectedEOF:
			return fmt.Errorf("cannot read the backup: %w", err)
		case strings.HasPrefix(string(magic[:n]), gzipMagic):
			return fmt.Errorf("%s is compressed with gzip; decompress it with gunzip first, or pipe the output of `gunzip -c` to `lacewing ctl restore -`", name)
		}
		file := io.MultiReader(strings.NewReader(string(magic[:n])), f)
		full := string(magic) == backup.Magic
		switch {
		case check && full:
			return s.checkBackup(cmd, name, file)
		case check:
			return s.checkMetadataBackup(cmd, name, file)
		}
		if err := s.promptForAdminPassword(cmd); err != nil {
			return err
		}
		s.where.Warn = func(text string) { note(cmd, "warning: %s", text) }
		if err := s.connect(); err != nil {
			return err
		}
		switch {
		case full && !metadataOnly:
			return s.restoreEverything(cmd, name, file, &nodeapi.RestoreFullParams{Replace: &replace, ResumeBridges: &resumeBridges})
		case full:
			if file, err = backup.ExtractMetadata(file); err != nil {
				return fmt.Errorf("cannot restore %s: %w", name, err)
			}
		case resumeBridges:
			return fmt.Errorf("%s is not a full backup, so --resume-bridges does not apply", name)
		case replace:
			return fmt.Errorf("%s is not a full backup, so --replace does not apply", name)
		}
		err = awaitRestore(cmd.Context(), func(ctx context.Context) error {
			if err := apiclient.Do(s.Control.RestoreWithBody(ctx, "application/octet-stream", file)); err != nil {
				return cmp.Or(s.notLeaderError(ctx), err)
			}
			return nil
		})
		if err != nil {
			return err
		}
		return s.report(cmd, "restored the metadata from %s", name)
	})
	c.Annotations = map[string]string{offline: "yes"} // --check needs no node
	c.Flags().BoolVar(&replace, "replace", false, "delete the cluster's sessions and messages before a full restore")
	c.Flags().BoolVar(&metadataOnly, "metadata-only", false, "restore only the metadata of a full backup")
	c.Flags().BoolVar(&check, "check", false, "only verify and describe a backup; needs no node")
	c.Flags().BoolVar(&accept, "accept", false, "accept clients again after an incomplete restore, with the data that was restored")
	c.Flags().BoolVar(&resumeBridges, "resume-bridges", false, "take over the bridges' remote sessions from a cluster that is gone")
	c.MarkFlagsMutuallyExclusive("resume-bridges", "metadata-only", "check", "accept")
	c.MarkFlagsMutuallyExclusive("replace", "metadata-only", "check", "accept")
	return c
}

var errRestoreInterrupted = errors.New("interrupted, but the restore may continue if the node has received the whole file; " +
	"the node's log shows the result, and `lacewing ctl alarms` shows whether the restore is incomplete")

// awaitRestore runs the request of a restore until it ends or a signal arrives. It does not wait for an interrupted
// request, which may be blocked in reading standard input.
func awaitRestore(ctx context.Context, request func(context.Context) error) error {
	ctx, stop := notifyInterrupt(ctx)
	defer stop()
	result := make(chan error, 1)
	go func() { result <- request(ctx) }()
	select {
	case err := <-result:
		if err == nil || ctx.Err() == nil {
			return err
		}
	case <-ctx.Done():
	}
	return errRestoreInterrupted
}

// openBackup opens a file, or standard input for "-". It also returns the name to use in messages.
func openBackup(cmd *cobra.Command, name string) (string, io.ReadCloser, error) {
	if name != "-" {
		if info, err := os.Stat(name); err == nil && info.IsDir() {
			return "", nil, fmt.Errorf("%s is a directory; give a file that `lacewing ctl backup` has written", name)
		}
		f, err := os.Open(name)
		return name, f, err
	}
	if _, interactive := terminalOf(cmd.InOrStdin()); interactive {
		return "", nil, errors.New("standard input is a terminal; redirect the backup to it, and run docker exec or kubectl exec without -t")
	}
	return "standard input", io.NopCloser(cmd.InOrStdin()), nil
}

func (s *session) acceptRestore(cmd *cobra.Command) error {
	if err := s.promptForAdminPassword(cmd); err != nil {
		return err
	}
	if err := s.connect(); err != nil {
		return err
	}
	if err := apiclient.Do(s.Control.AcceptRestore(cmd.Context())); err != nil {
		return err
	}
	return s.report(cmd, "accepted the incomplete restore; clients whose sessions are missing get empty ones")
}

func (s *session) checkMetadataBackup(cmd *cobra.Command, name string, file io.Reader) error {
	created, err := raftstore.VerifyBackup(file)
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return s.printSummary(cmd, backup.Summary{Created: created}.Describe(),
		"%s is intact: made at %s, with only the metadata", name, created.Format(time.RFC3339))
}

func (s *session) checkBackup(cmd *cobra.Command, name string, file io.Reader) error {
	var metadata strings.Builder
	sum, err := backup.Verify(file, &metadata)
	if err == nil {
		_, err = raftstore.VerifyBackup(strings.NewReader(metadata.String()))
	}
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return s.printSummary(cmd, sum.Describe(), "%s is intact: made at %s on %s, with the metadata, %s",
		name, sum.Created.Format(time.RFC3339), strings.Join(sum.Nodes, ", "), describeCounts(sum.Describe()))
}

func (s *session) restoreEverything(cmd *cobra.Command, name string, file io.Reader, params *nodeapi.RestoreFullParams) error {
	var v nodeapi.RestoredBackup
	err := awaitRestore(cmd.Context(), func(ctx context.Context) error {
		a, err := apiclient.Fetch[nodeapi.RestoredBackup](s.Control.RestoreFullWithBody(ctx, params, "application/octet-stream", file))
		v = a.Value
		return err
	})
	if err != nil {
		return err
	}
	omitted := ""
	if v.Expired+v.Dropped > 0 {
		omitted = fmt.Sprintf("; left out %d expired messages and %d without a receiver", v.Expired, v.Dropped)
	}
	return s.printSummary(cmd, v, "restored the metadata, %s from %s%s", describeCounts(v), name, omitted)
}

func describeCounts(n nodeapi.RestoredBackup) string {
	holders := count(n.Sessions, "session")
	if n.Streams > 0 {
		holders += fmt.Sprintf(", %s with %s", count(n.Streams, "stream"), count(n.Recorded, "message"))
	}
	return fmt.Sprintf("%s, and %d queued, %d retained, %d delayed and %d outbound messages",
		holders, n.Queued, n.Retained, n.Delayed, n.Outbound)
}

// printSummary reports a full backup or restore, and warns if the backup is partial.
func (s *session) printSummary(cmd *cobra.Command, sum nodeapi.RestoredBackup, format string, args ...any) error {
	for _, w := range sum.Warnings {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning: the backup is partial:", Visible(clean(w)))
	}
	for _, n := range sum.Notes {
		note(cmd, "warning: %s", clean(n))
	}
	if !s.json {
		err := s.report(cmd, format, args...)
		if err == nil && len(sum.IncludedFiles) > 0 {
			err = s.report(cmd, "files in the backup: %s", clean(strings.Join(sum.IncludedFiles, ", ")))
		}
		if err == nil && len(sum.OtherFiles) > 0 {
			err = s.report(cmd, "files that were in use but are not in the backup: %s", clean(strings.Join(sum.OtherFiles, ", ")))
		}
		return err
	}
	text, err := json.Marshal(sum)
	if err != nil {
		return err
	}
	return printJSON(cmd.OutOrStdout(), text)
}

// notLeaderError returns an error that names the leader if this node is a follower, and nil otherwise.
func (s *session) notLeaderError(ctx context.Context) error {
	a, err := apiclient.Fetch[nodeapi.ClusterStatus](s.Control.ClusterStatus(ctx))
	if st := a.Value; err == nil && st.Leader != nil && *st.Leader != st.Node {
		return fmt.Errorf("only the cluster's leader can restore a backup; run this command on %s", clean(*st.Leader))
	}
	return nil
}
