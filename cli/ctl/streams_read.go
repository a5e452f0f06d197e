package ctl

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin/streams"
	"github.com/lacewing-mqtt/lacewing/internal/bytesize"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

const (
	maxStreamPage = 1000 // messages
	maxStreamWait = 5    // seconds
	maxLast       = 1_000_000

	// pollInterval is the time between two requests for a state, and before the retry of a request.
	pollInterval = 500 * time.Millisecond
)

// period holds the flags --since and --until.
type period struct{ since, until string }

func (p *period) addFlags(c *cobra.Command) {
	c.Flags().StringVar(&p.since, "since", "", "start at `TIME`: a date, a period before now such as 15m, or now")
	c.Flags().StringVar(&p.until, "until", "", "end before `TIME`")
}

func (p *period) parse() (since, until *time.Time, err error) {
	if since, err = parseStreamTime(p.since); err != nil {
		return nil, nil, fmt.Errorf("--since: %w", err)
	}
	if until, err = parseStreamTime(p.until); err != nil {
		return nil, nil, fmt.Errorf("--until: %w", err)
	}
	return since, until, nil
}

// minUnixMillis is in the year 1973 as Unix milliseconds, and in 5138 as seconds.
const minUnixMillis = 100_000_000_000

// parseStreamTime is like [parsePast], and also accepts the Unix milliseconds that replayed messages and rules have.
func parseStreamTime(text string) (*time.Time, error) {
	if err := streams.CheckPeriod(text); err != nil {
		return nil, err
	}
	switch n, err := strconv.ParseInt(text, 10, 64); {
	case err != nil || n < minUnixMillis:
		return parsePast(text)
	case n < 1000*minUnixMillis:
		return new(time.UnixMilli(n).UTC()), nil
	}
	return nil, fmt.Errorf("%s is too large for Unix seconds or milliseconds", text)
}

// streamSelection holds the flags that choose messages.
type streamSelection struct {
	period
	stream string
	offset int64
}

func (f *streamSelection) addFlags(c *cobra.Command) {
	f.period.addFlags(c)
	c.Flags().Int64Var(&f.offset, "offset", 0, "start at `OFFSET`")
	c.Flags().StringVar(&f.stream, "stream", "", "read the stream `NAME` (default: the one that records the filter)")
}

// findStream returns the name of the stream to read.
func (s *session) findStream(ctx context.Context, f *streamSelection, filter string) (string, error) {
	if f.stream != "" {
		return f.stream, nil
	}
	a, err := apiclient.Fetch[api.StreamList](s.Lacewing.ListStreams(ctx, &api.ListStreamsParams{Covering: &filter}))
	if err != nil {
		return "", err
	}
	if len(a.Value.Items) == 0 {
		return "", fmt.Errorf("no stream records all of %s; %s", filter, s.suggestStream(ctx, filter))
	}
	return a.Value.Items[0].Name, nil
}

// suggestStream says what to do about a filter that no stream covers.
func (s *session) suggestStream(ctx context.Context, filter string) string {
	a, _ := apiclient.Fetch[api.StreamList](s.Lacewing.ListStreams(ctx, nil)) // without the list, the advice is general
	for _, st := range a.Value.Items {
		if st.Name == filter {
			return "for the whole stream of that name, use '#' --stream " + st.Name
		}
		if slices.ContainsFunc(st.Filters, func(f string) bool { return topic.Overlap(f, filter) }) {
			return fmt.Sprintf("for the part that is within %s, add --stream %s", clean(joinFilters(st)), st.Name)
		}
	}
	return "see lacewing ctl streams list"
}

func (s *session) readStreamCommand() *cobra.Command {
	var flags streamSelection
	var last int
	var follow bool
	c := leaf("read <filter>", "Print recorded messages", func(cmd *cobra.Command, args []string) (err error) {
		if last < 0 || last > maxLast {
			return fmt.Errorf("--last must be between 0 and %d", maxLast)
		}
		r := streamReader{session: s, cmd: cmd, follow: follow, left: -1}
		r.params = api.ListStreamMessagesParams{Filter: &args[0], Offset: &flags.offset, Limit: new(maxStreamPage), MaxPayload: new(0)}
		if r.params.Since, r.params.Until, err = flags.parse(); err != nil {
			return err
		}
		if r.name, err = s.findStream(cmd.Context(), &flags, args[0]); err != nil {
			return err
		}
		if cmd.Flags().Changed("last") {
			err = r.seekLast(last)
		}
		if err == nil {
			err = r.print()
		}
		if follow && cmd.Context().Err() != nil {
			return nil
		}
		return err
	})
	flags.addFlags(c)
	c.Flags().IntVar(&last, "last", 0, "start at the `N`th newest message")
	c.Flags().BoolVarP(&follow, "follow", "f", false, "continue with new messages")
	c.MarkFlagsMutuallyExclusive("follow", "until")
	return c
}

// streamReader prints the messages of a stream.
type streamReader struct {
	*session
	cmd    *cobra.Command
	name   string
	params api.ListStreamMessagesParams
	follow bool
	left   int // how many more messages to print, or a negative number for all
}

func (r *streamReader) page(p api.ListStreamMessagesParams) (api.StreamMessages, error) {
	return fetchWithRetry[api.StreamMessages](r.cmd, r.follow, func() (*http.Response, error) {
		return r.Lacewing.ListStreamMessages(r.cmd.Context(), r.name, &p)
	})
}

// fetchWithRetry makes a request. If retry is set, it repeats the request while the node or what it needs is unavailable
// or busy, and says so once.
func fetchWithRetry[T any](cmd *cobra.Command, retry bool, request func() (*http.Response, error)) (T, error) {
	for told := false; ; told = true {
		a, err := apiclient.Fetch[T](request())
		refusal := apiclient.Refused(err)
		if err == nil || !retry || cmd.Context().Err() != nil || refusal != nil && refusal.Status != http.StatusConflict && refusal.Status < http.StatusBadGateway {
			return a.Value, err
		}
		if !told {
			fmt.Fprintln(cmd.ErrOrStderr(), "waiting:", clean(err.Error()))
		}
		periodic.Sleep(cmd.Context(), pollInterval)
	}
}

// seekLast moves the start to the nth newest message, or past the newest if n is 0.
func (r *streamReader) seekLast(n int) error {
	p, found := r.params, 0
	p.Order, p.MaxPayload = new(api.StreamNewestFirst), new(1)
	for wanted := max(n, 1); found < wanted; {
		p.Limit = new(min(wanted-found, maxStreamPage))
		page, err := r.page(p)
		if err != nil {
			return err
		}
		for _, m := range page.Items {
			r.params.Offset, found = new(m.Offset), found+1
		}
		if p.Cursor = page.Next; p.Cursor == nil {
			break
		}
	}
	if found > n {
		*r.params.Offset++
	}
	if !r.follow {
		r.left = min(found, n)
	}
	return nil
}

func (r *streamReader) print() error {
	out, notes := bufio.NewWriter(r.cmd.OutOrStdout()), r.cmd.ErrOrStderr()
	var previous api.StreamMessages
	printed := false
	for r.left != 0 {
		page, err := r.page(r.params)
		if err != nil {
			return err
		}
		switch isFirst := previous.StreamId == ""; {
		case isFirst && orZero(r.params.Offset) == 0:
		case !isFirst && page.StreamId != previous.StreamId, r.follow && page.ResumeOffset != nil:
			at := orZero(page.ResumeOffset)
			fmt.Fprintf(notes, "warning: the stream was restored or created again; continuing at offset %d\n", at)
			previous, r.params.Offset, r.params.Position = api.StreamMessages{}, &at, nil
			continue
		case page.RemovedOffset > previous.RemovedOffset && page.RemovedOffset >= orZero(r.params.Offset):
			warnOfGap(r.cmd, page.RemovedOffset)
		}
		gaps := page.Gaps
		reportGaps := func(upTo int64) {
			for ; len(gaps) > 0 && gaps[0] <= upTo; gaps = gaps[1:] {
				_ = out.Flush() // so that the warning appears at its place; the next Flush repeats an error
				fmt.Fprintf(notes, "warning: messages may be missing: the stream has a gap at offset %d\n", gaps[0])
			}
		}
		for i := 0; i < len(page.Items) && r.left != 0; i++ {
			reportGaps(page.Items[i].Offset)
			r.printMessage(out, page.Items[i])
			r.left, printed = r.left-1, true
		}
		if r.left != 0 {
			reportGaps(math.MaxInt64)
		}
		if err := out.Flush(); err != nil {
			return err
		}
		if page.Next == nil && !r.follow {
			break
		}
		previous, r.params.Offset, r.params.Wait = page, page.NextOffset, nil
		r.params.Position = new(fmt.Sprint(page.StreamId, ":", orZero(page.NextOffset)))
		if page.Next == nil {
			r.params.Wait = new(maxStreamWait)
		}
	}
	if !printed {
		fmt.Fprintln(notes, "no messages")
	}
	return nil
}

func warnOfGap(cmd *cobra.Command, removed int64) {
	fmt.Fprintf(cmd.ErrOrStderr(), "warning: the stream has removed messages up to offset %d before they were read\n", removed)
}

// printMessage writes one line. The caller's Flush reports errors.
func (r *streamReader) printMessage(out *bufio.Writer, m api.StreamMessage) {
	if r.json {
		_ = json.NewEncoder(out).Encode(m)
		return
	}
	name, payload := clean(m.Topic), string(m.Payload)
	if !utf8.Valid(m.Payload) || clean(payload) != payload {
		payload = fmt.Sprintf("%q", m.Payload)
	}
	if r.terminal {
		name, payload = Visible(name), Visible(payload)
	}
	fmt.Fprintln(out, m.Offset, m.At.Local().Format("2006-01-02T15:04:05.000Z07:00"), name, payload)
}

func (s *session) exportStreamCommand() *cobra.Command {
	var flags streamSelection
	var format string
	c := leaf("export <filter> <file>", "Save recorded messages as JSON Lines or CSV", func(cmd *cobra.Command, args []string) (err error) {
		p := api.ExportStreamParams{Filter: &args[0], Offset: &flags.offset, Format: optional[api.ExportStreamParamsFormat](strings.ToLower(format))}
		if format == "" && strings.EqualFold(filepath.Ext(args[1]), ".csv") {
			p.Format = new(api.StreamFormatCSV)
		}
		if p.Format != nil && !p.Format.Valid() {
			return errors.New("--format must be jsonl or csv")
		}
		if p.Since, p.Until, err = flags.parse(); err != nil {
			return err
		}
		name, err := s.findStream(cmd.Context(), &flags, args[0])
		if err != nil {
			return err
		}
		oldest, err := apiclient.Fetch[api.StreamMessages](s.Lacewing.ListStreamMessages(cmd.Context(), name, &api.ListStreamMessagesParams{Limit: new(1)}))
		if err != nil {
			return err
		}
		response, err := s.Lacewing.ExportStream(cmd.Context(), name, &p)
		body, err := apiclient.Stream(response, err)
		if err != nil {
			return err
		}
		defer body.Close() // opened for reading only
		switch lost, removed := response.Header.Get(streams.LostHeader), oldest.Value.RemovedOffset; {
		case lost != "":
			fmt.Fprintf(cmd.ErrOrStderr(), "warning: the export may be incomplete: the stream has lost messages to a damaged page, the last at offset %s\n", clean(lost))
		case removed > 0 && removed >= flags.offset && flags.offset > 0:
			warnOfGap(cmd, removed)
		case removed > 0 && flags.offset == 0 && (p.Since == nil || len(oldest.Value.Items) == 0 || p.Since.Before(oldest.Value.Items[0].At)):
			fmt.Fprintf(cmd.ErrOrStderr(), "note: the stream no longer has its messages up to offset %d\n", removed)
		}
		if gaps := response.Header.Get(streams.GapsHeader); gaps != "" {
			fmt.Fprintln(cmd.ErrOrStderr(), "warning: the export may be incomplete: the stream has", describeGaps(clean(gaps)))
		}
		download := &exportProgress{body: &downloadReader{body: body}, csv: orZero(p.Format) == api.StreamFormatCSV, progress: newProgress(cmd)}
		return s.saveExport(cmd, args[1], download)
	})
	flags.addFlags(c)
	c.Flags().StringVar(&format, "format", "", "`FORMAT` of the file: jsonl or csv")
	return c
}

// describeGaps describes the value of [streams.GapsHeader].
func describeGaps(offsets string) string {
	switch strings.Count(offsets, ",") + 1 {
	case 1:
		return "a gap at offset " + offsets
	case streams.MaxListedGaps:
		return "many gaps, the first at the offsets " + offsets
	}
	return "gaps at the offsets " + offsets
}

func (s *session) saveExport(cmd *cobra.Command, file string, download *exportProgress) (err error) {
	result := file + " is unchanged"
	switch {
	case file != "-":
		err = saveTo(file, download)
	case s.terminal:
		result, err = "the output is incomplete", copyVisible(cmd.OutOrStdout(), download)
	default:
		result = "the output is incomplete"
		_, err = io.Copy(cmd.OutOrStdout(), download)
	}
	download.progress.end()
	switch {
	case download.err != nil:
		return fmt.Errorf("the export was interrupted, and %s: %w", result, download.err)
	case err != nil || file == "-":
		return err
	}
	return s.report(cmd, "exported %s to %s", download, file)
}

// exportProgress counts the messages of a download while it is read.
type exportProgress struct {
	body     io.ReadCloser
	csv      bool
	progress *progress

	err          error // why the download has failed
	bytes, lines int
	quoted       bool // inside a CSV cell, where a line break does not end the record
}

func (x *exportProgress) Read(p []byte) (int, error) {
	n, err := x.body.Read(p)
	if err != io.EOF {
		x.err = err
	}
	for _, c := range p[:n] {
		if c == '"' && x.csv {
			x.quoted = !x.quoted
		} else if c == '\n' && !x.quoted {
			x.lines++
		}
	}
	x.bytes += n
	x.progress.show("received %s", x)
	return n, err
}

func (x *exportProgress) Close() error { return x.body.Close() }

func (x *exportProgress) String() string {
	messages := x.lines
	if x.csv {
		messages = max(messages-1, 0)
	}
	return fmt.Sprintf("%s (%s)", count(messages, "message"), bytesize.Format(int64(x.bytes)))
}

// progress reports on a long operation on standard error. On a terminal, it overwrites one line.
type progress struct {
	out      io.Writer
	terminal bool
	last     time.Time
	shown    bool
}

func newProgress(cmd *cobra.Command) *progress {
	return &progress{out: cmd.ErrOrStderr(), terminal: isTerminal(cmd.ErrOrStderr()), last: time.Now()}
}

// show prints the state, unless it has done so recently.
func (p *progress) show(format string, args ...any) {
	every, line := 2*time.Second, "%s\n"
	if p.terminal {
		every, line = pollInterval, "\r%s\x1b[K"
	}
	if time.Since(p.last) >= every {
		fmt.Fprintf(p.out, line, clean(fmt.Sprintf(format, args...)))
		p.last, p.shown = time.Now(), true
	}
}

// end removes the line from a terminal.
func (p *progress) end() {
	if p.terminal && p.shown {
		fmt.Fprint(p.out, "\r\x1b[K")
	}
}
