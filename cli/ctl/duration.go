package ctl

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/lacewing-mqtt/lacewing/config"
)

// parseDuration accepts the units of the configuration file, such as 7d, in addition to Go's duration syntax.
func parseDuration(text string) (time.Duration, error) {
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	if strings.Contains(strings.ReplaceAll(text, "MS", ""), "M") { // the configuration file would take it for minutes
		return 0, fmt.Errorf("%q is ambiguous; write minutes as in 6m, and months as in 180d", text)
	}
	return config.ParseDuration(text)
}

// DurationVar defines a duration flag that also accepts the units of the configuration file, such as 7d. The flag's
// default is the current value of d.
func DurationVar(flags *pflag.FlagSet, d *time.Duration, name, usage string) {
	flags.Var((*durationValue)(d), name, usage)
}

type durationValue time.Duration

func (v *durationValue) Type() string   { return "duration" }
func (v *durationValue) String() string { return time.Duration(*v).String() }

func (v *durationValue) Set(text string) error {
	d, err := parseDuration(text)
	if err == nil {
		*v = durationValue(d)
	}
	return err
}

// secondsValue is a flag that takes a number of seconds or a duration with a unit.
type secondsValue int

func (v *secondsValue) Type() string   { return "duration" }
func (v *secondsValue) String() string { return strconv.Itoa(int(*v)) }

func (v *secondsValue) Set(text string) error {
	if n, err := strconv.ParseInt(text, 0, 0); err == nil {
		*v = secondsValue(n)
		return nil
	}
	d, err := parseDuration(text)
	if err != nil {
		return err
	}
	if d%time.Second != 0 {
		return errors.New("must be a whole number of seconds")
	}
	*v = secondsValue(d / time.Second)
	return nil
}

// parseExpiry converts a Unix time, a local date with an optional time, or a duration from now to a Unix time.
// The API can express the result in UTC.
func parseExpiry(text string) (int64, error) {
	const firstSecond, lastSecond = -62167219200, 253402300799
	at, err := parseUnixTime(text)
	if at < firstSecond || at > lastSecond {
		return 0, fmt.Errorf("%q is not within the years 0 to 9999; give a Unix time in seconds, not in milliseconds", text)
	}
	return at, err
}

func parseUnixTime(text string) (int64, error) {
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return n, nil
	}
	if d, err := parseDuration(text); err == nil {
		return time.Now().Add(d).Unix(), nil
	}
	for _, layout := range []string{time.RFC3339, time.DateTime, "2006-01-02 15:04", time.DateOnly} {
		if t, err := time.ParseInLocation(layout, text, time.Local); err == nil {
			return t.Unix(), nil
		}
	}
	return 0, fmt.Errorf("%q is not a valid time; use a duration such as 7d, a date such as 2027-01-31, or Unix seconds", text)
}

// formatDuration writes d with the largest unit that divides it, in the syntax of the configuration file.
func formatDuration(d time.Duration) string {
	if d == 0 {
		return "0s"
	}
	for _, unit := range []struct {
		name string
		size time.Duration
	}{{"d", 24 * time.Hour}, {"h", time.Hour}, {"m", time.Minute}, {"s", time.Second}} {
		if d%unit.size == 0 {
			return fmt.Sprintf("%d%s", d/unit.size, unit.name)
		}
	}
	return fmt.Sprintf("%dms", d.Milliseconds())
}
