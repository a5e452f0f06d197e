package ctl

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin/streams"
	"github.com/lacewing-mqtt/lacewing/internal/bytesize"
)

func (s *session) streamsCommand() *cobra.Command {
	return group("streams", "Record topics, and read their past messages",
		leaf("list", "List streams with their sizes", s.listStreams),
		leaf("show <name>", "Show a stream", s.showStream),
		s.addStreamCommand(),
		s.setStreamCommand(),
		s.purgeStreamCommand(),
		s.deleteStreamCommand(),
		s.readStreamCommand(),
		s.exportStreamCommand(),
	)
}

func (s *session) listStreams(cmd *cobra.Command, _ []string) error {
	a, err := apiclient.Fetch[api.StreamList](s.Lacewing.ListStreams(cmd.Context(), nil))
	if err != nil {
		return err
	}
	p := s.table(cmd, "no streams", "NAME", "STATE", "SOURCE", "FILTERS", "MESSAGES", "SIZE", "OLDEST", "READERS", "NODE", "ON DISK")
	for _, st := range a.Value.Items {
		messages, size := fmt.Sprint(st.Messages), bytesize.Format(st.Bytes)
		if st.State == api.StreamUnavailable {
			messages, size = "-", "-"
		}
		if err := p.row(st, st.Name, st.State, st.Source, joinFilters(st), messages, size, localTime(st.Oldest), st.Readers, orDash(st.Node), sizeOrDash(st.DiskBytes)); err != nil {
			return err
		}
		if st.Problem != nil {
			printWarnings(cmd, []string{"stream " + st.Name + ": " + *st.Problem})
		}
	}
	return p.end()
}

func joinFilters(st api.Stream) string { return cmp.Or(strings.Join(st.Filters, ", "), "-") }

// localTime formats a time in the local zone, or returns a dash for nil.
func localTime(t *time.Time) string {
	if t == nil {
		return "-"
	}
	return t.Local().Format(time.DateTime)
}

func (s *session) showStream(cmd *cobra.Command, args []string) error {
	a, err := apiclient.Fetch[api.Stream](s.Lacewing.GetStream(cmd.Context(), args[0]))
	return s.show(cmd, a.Raw, err, func() error {
		st := a.Value
		printWarnings(cmd, orZero(st.Warnings))
		return s.printPairs(cmd, [][2]any{
			{"name", st.Name}, {"state", st.State}, {"problem", orDash(st.Problem)}, {"source", st.Source}, {"filters", joinFilters(st)},
			{"max age", limitText(st.MaxAge, st.MaxAgeSeconds)}, {"max size", limitText(st.MaxSize, st.MaxSizeBytes)}, {"replay", replayText(st)}, {"node", orDash(st.Node)},
			{"messages", st.Messages}, {"size", bytesize.Format(st.Bytes)}, {"first offset", st.FirstOffset}, {"last offset", st.LastOffset},
			{"oldest", localTime(st.Oldest)}, {"newest", localTime(st.Newest)}, {"readers", st.Readers}, {"gaps", st.Gaps},
			{"dropped", st.Dropped}, {"size on disk", sizeOrDash(st.DiskBytes)},
		})
	})
}

func replayText(st api.Stream) string {
	if st.Source == api.StreamUndefined || !orZero(st.Replay) {
		return "off"
	}
	return "on"
}

func limitText(text string, value int64) string {
	if value == 0 {
		return "no limit"
	}
	return text
}

// addSettingFlags adds the flags for a stream's limits and replay, and returns a function that copies those that were given.
func addSettingFlags(c *cobra.Command, maxAge, maxSize string) func(*api.StreamSpec) {
	c.Flags().StringVar(&maxAge, "max-age", maxAge, "remove messages that are older than `DURATION`; 0 means no limit")
	c.Flags().StringVar(&maxSize, "max-size", maxSize, "remove the oldest messages above `SIZE`; 0 means no limit")
	var replay *bool
	// A boolean flag would take the "off" of "--replay off" for an argument, and so for a filter.
	c.Flags().Func("replay", "let MQTT clients read the stream: `on|off` (a new stream has on)", func(text string) error {
		switch strings.ToLower(text) {
		case "on", "true":
			replay = new(true)
		case "off", "false":
			replay = new(false)
		default:
			return errors.New("the value must be on or off")
		}
		return nil
	})
	return func(spec *api.StreamSpec) {
		spec.Replay = replay
		if c.Flags().Changed("max-age") {
			spec.MaxAge = &maxAge
		}
		if c.Flags().Changed("max-size") {
			spec.MaxSize = &maxSize
		}
	}
}

func (s *session) addStreamCommand() *cobra.Command {
	var applySettings func(*api.StreamSpec)
	c := leaf("add <name> <filter>...", "Start recording the messages of topic filters", func(cmd *cobra.Command, args []string) error {
		spec := api.StreamSpec{Name: &args[0], Filters: args[1:]}
		applySettings(&spec)
		a, err := apiclient.Fetch[api.Stream](s.Lacewing.CreateStream(cmd.Context(), spec))
		if err != nil {
			return err
		}
		return s.reportStream(cmd, "created", a.Value)
	})
	checkFirstTwo := c.Args
	c.Args = func(cmd *cobra.Command, args []string) error { return checkFirstTwo(cmd, args[:min(len(args), 2)]) }
	applySettings = addSettingFlags(c, streams.DefaultMaxAge, streams.DefaultMaxSize)
	return c
}

func (s *session) reportStream(cmd *cobra.Command, verb string, st api.Stream) error {
	printWarnings(cmd, orZero(st.Warnings))
	note := ""
	if replayText(st) == "off" {
		note = "; clients cannot replay it"
	}
	return s.report(cmd, "%s stream %s, which records %s (max age: %s, max size: %s)%s", verb, st.Name, joinFilters(st),
		limitText(st.MaxAge, st.MaxAgeSeconds), limitText(st.MaxSize, st.MaxSizeBytes), note)
}

func (s *session) setStreamCommand() *cobra.Command {
	var spec api.StreamSpec
	var applySettings func(*api.StreamSpec)
	c := leaf("set <name>", "Change a stream's filters, limits or replay", func(cmd *cobra.Command, args []string) error {
		applySettings(&spec)
		if spec.Filters == nil && spec.MaxAge == nil && spec.MaxSize == nil && spec.Replay == nil {
			return errors.New("give at least one of --filter, --max-age, --max-size and --replay")
		}
		old, err := apiclient.Fetch[api.Stream](s.Lacewing.GetStream(cmd.Context(), args[0]))
		if err != nil {
			return err
		}
		if old.Value.Source == api.StreamUndefined {
			return fmt.Errorf("stream %s has no definition; to record again, run: lacewing ctl streams add %[1]s FILTER", args[0])
		}
		if spec.Filters == nil {
			spec.Filters = old.Value.Filters
		}
		a, err := apiclient.Fetch[api.Stream](s.Lacewing.PutStream(cmd.Context(), args[0], spec, apiclient.IfMatch(old.Value.Etag)))
		if err != nil {
			return err
		}
		return s.reportStream(cmd, "updated", a.Value)
	})
	c.Flags().StringArrayVar(&spec.Filters, "filter", nil, "record `FILTER` instead of the current filters (can be repeated)")
	applySettings = addSettingFlags(c, "", "")
	return withAliases(c, "update")
}

func (s *session) purgeStreamCommand() *cobra.Command {
	var before int64
	c := leaf("purge <name>", "Remove the messages of a stream", func(cmd *cobra.Command, args []string) error {
		var body api.StreamPurge
		if cmd.Flags().Changed("before") {
			body.Before = &before
		}
		a, err := apiclient.Fetch[api.StreamPurged](s.Lacewing.PurgeStream(cmd.Context(), args[0], body))
		return s.show(cmd, a.Raw, err, func() error {
			return s.report(cmd, "removed %s from stream %s", count(int(a.Value.Removed), "message"), args[0])
		})
	})
	c.Flags().Int64Var(&before, "before", 0, "remove only the messages before `OFFSET`")
	return c
}

func (s *session) deleteStreamCommand() *cobra.Command {
	var keep bool
	c := leaf("delete <name>", "Delete a stream and its messages", func(cmd *cobra.Command, args []string) error {
		if err := apiclient.Do(s.Lacewing.DeleteStream(cmd.Context(), args[0], &api.DeleteStreamParams{KeepMessages: &keep})); err != nil {
			return err
		}
		if keep {
			return s.report(cmd, "deleted the definition of stream %s; its messages remain", args[0])
		}
		return s.report(cmd, "deleted stream %s", args[0])
	})
	c.Flags().BoolVar(&keep, "keep-messages", false, "only stop recording")
	return c
}
