package streams

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// The default limits of a stream.
const (
	DefaultMaxAge  = "7d"
	DefaultMaxSize = "1GB"
)

// Keys are the configuration keys that define streams.
var Keys = []config.Key{
	{Name: "stream.$name.filters", Type: config.List, Hot: true,
		Doc: "Topic filters whose messages the stream records. They cannot start with $, except for $tenant/, and must not overlap the filters of another stream."},
	{Name: "stream.$name.max_age", Type: config.Duration, Default: DefaultMaxAge, Hot: true,
		Doc: "Age at which messages are removed from the stream. 0 means no limit."},
	{Name: "stream.$name.max_size", Type: config.Bytesize, Default: DefaultMaxSize, Hot: true,
		Doc: "Size of the topics, payloads and properties above which the oldest messages are removed from the stream. 0 means no limit."},
	{Name: "stream.$name.replay", Type: config.Flag, Default: "on", Hot: true,
		Doc: "Whether MQTT clients may read the stream through $replay/ subscriptions. The API, the console and rules can read it in either case."},
}

// Definition describes a stream. Its limits are in the syntax of the configuration file.
type Definition = raftstore.Stream

var looksLikeMonths = regexp.MustCompile(`^\s*[\d.]+\s*M($|[^sS])`)

// CheckPeriod refuses a duration such as 6M. Units ignore case, so it would mean minutes to someone who expects months.
func CheckPeriod(text string) error {
	if looksLikeMonths.MatchString(text) {
		return fmt.Errorf("%q is ambiguous; write minutes as in 6m, and months in days, as in 180d", text)
	}
	return nil
}

// minPlainSize is the smallest size limit that needs no unit. A forgotten unit would remove nearly all messages.
const minPlainSize = 1 << 20

// parse converts a definition for the engine.
func parse(d Definition) (out engine.StreamDefinition, err error) {
	out.Name, out.Filters, out.NoReplay = d.Name, d.Filters, d.NoReplay
	if err := CheckPeriod(d.MaxAge); err != nil {
		return out, fmt.Errorf("stream %s: max_age %w", d.Name, err)
	}
	if out.MaxAge, err = config.ParseDuration(d.MaxAge); err != nil {
		return out, fmt.Errorf("stream %s: max_age %w", d.Name, err)
	}
	if out.MaxAge > 0 && out.MaxAge < time.Second {
		return out, fmt.Errorf("stream %s: max_age must be at least 1s, or 0 for no limit", d.Name)
	}
	if n, err := strconv.Atoi(d.MaxSize); err == nil && n > 0 && n < minPlainSize {
		return out, fmt.Errorf("stream %s: max_size %q has no unit; write a size such as %dB, %[3]dMB or %[3]dGB", d.Name, d.MaxSize, n)
	}
	if out.MaxBytes, err = config.ParseBytes(d.MaxSize); err != nil {
		return out, fmt.Errorf("stream %s: max_size %w", d.Name, err)
	}
	return out, nil
}

func parseAll(defs []Definition) ([]engine.StreamDefinition, error) {
	out := make([]engine.StreamDefinition, len(defs))
	for i, d := range defs {
		var err error
		if out[i], err = parse(d); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// Check returns an error if a definition is invalid, or if the streams cannot exist together.
func Check(defs ...Definition) error {
	parsed, err := parseAll(defs)
	if err != nil {
		return err
	}
	return engine.CheckStreams(parsed)
}

// readFile returns the definitions in a configuration, sorted by name.
func readFile(cfg *config.Config) (defs []Definition) {
	for _, name := range cfg.Instances("stream.$name.filters") {
		p := "stream." + name + "."
		defs = append(defs, Definition{
			Name: name, Filters: cfg.List(p + "filters"), MaxAge: cfg.Raw(p + "max_age"), MaxSize: cfg.Raw(p + "max_size"), NoReplay: !cfg.Bool(p + "replay"),
		})
	}
	return defs
}

// CheckConfig returns an error if the streams of a configuration are invalid.
func CheckConfig(cfg *config.Config) error {
	defs := readFile(cfg)
	for _, d := range defs {
		if len(d.Filters) == 0 {
			return fmt.Errorf("stream.%s.filters is not set", d.Name)
		}
	}
	return Check(defs...)
}

// CheckReload returns an error if a node must not switch from the configuration old to next, because the streams of next
// are invalid, or because they have changed and conflict with stored ones.
func CheckReload(old, next *config.Config, view raftstore.View) error {
	file := readFile(next)
	if slices.EqualFunc(readFile(old), file, isSame) {
		return nil
	}
	if err := CheckConfig(next); err != nil {
		return err
	}
	return errors.Join(merge(file, view.Streams()).conflicts...)
}

func isSame(a, b Definition) bool {
	x, _ := parse(a) // an invalid limit counts as none
	y, _ := parse(b)
	return x.Name == y.Name && slices.Equal(x.Filters, y.Filters) && x.MaxAge == y.MaxAge && x.MaxBytes == y.MaxBytes && x.NoReplay == y.NoReplay
}

// catalog holds the definitions that apply on a node. It is immutable.
type catalog struct {
	file      []Definition
	stored    []Definition     // all stored definitions
	active    []Definition     // those of the file, and the stored ones that do not conflict with them
	ignored   map[string]error // why a stored definition is not active
	conflicts []error          // the values of ignored, in the order of the names
}

// merge combines the definitions of a file, which must be valid, with the stored ones. The file takes precedence.
func merge(file, stored []Definition) *catalog {
	c := &catalog{file: file, stored: stored, active: slices.Clone(file), ignored: map[string]error{}}
	for _, d := range stored {
		var err error
		if _, taken := find(file, d.Name); taken {
			err = fmt.Errorf("stream %s is defined in the configuration file and was also created through the API: delete one of the definitions", d.Name)
		} else if len(c.active) == engine.MaxStreams {
			err = fmt.Errorf("stream %s exceeds the limit of %d streams", d.Name, engine.MaxStreams)
		} else {
			err = checkBeside(d, file) // the stored definitions were checked against each other
		}
		if err != nil {
			c.ignored[d.Name], c.conflicts = err, append(c.conflicts, err)
		} else {
			c.active = append(c.active, d)
		}
	}
	return c
}

// checkBeside checks a definition, and that it overlaps none of the others. It skips another definition of the same name.
func checkBeside(d Definition, others []Definition) error {
	err := Check(d)
	for i := 0; i < len(others) && err == nil; i++ {
		if others[i].Name != d.Name {
			err = Check(others[i], d)
		}
	}
	return err
}

func find(defs []Definition, name string) (Definition, bool) {
	if i := slices.IndexFunc(defs, func(d Definition) bool { return d.Name == name }); i >= 0 {
		return defs[i], true
	}
	return Definition{}, false
}

// covering returns the stream that records all messages of the filters, or "".
func (c *catalog) covering(filters ...string) string {
	for _, d := range c.active {
		isMissing := func(inner string) bool {
			return !slices.ContainsFunc(d.Filters, func(outer string) bool { return topic.Includes(outer, inner) })
		}
		if !slices.ContainsFunc(filters, isMissing) {
			return d.Name
		}
	}
	return ""
}
