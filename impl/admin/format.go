package admin

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Undefined is the text that both APIs use for an absent value.
const Undefined = "undefined"

// OrUndefined returns s, or [Undefined] if s is empty.
func OrUndefined(s string) string {
	if s == "" {
		return Undefined
	}
	return s
}

// FormatTime formats t as both APIs do: in local time, zero-padded.
func FormatTime(t time.Time) string { return t.Local().Format("2006-01-02 15:04:05") }

// FormatUptime formats d with its largest unit first, and includes smaller units even when they are zero. Existing
// clients parse this text, so units are always plural and no space follows the comma after the days.
func FormatUptime(d time.Duration) string {
	s := int64(max(d, 0) / time.Second)
	text := strconv.FormatInt(s%60, 10) + " seconds"
	if s >= 60 {
		text = strconv.FormatInt(s/60%60, 10) + " minutes, " + text
	}
	if s >= 3600 {
		text = strconv.FormatInt(s/3600%24, 10) + " hours, " + text
	}
	if s >= 86400 {
		text = strconv.FormatInt(s/86400, 10) + " days," + text
	}
	return text
}

// FormatBytes formats n with two decimals and a binary unit (K, M or G). Existing exporters parse this text.
func FormatBytes(n int64) string {
	switch {
	case n > 1<<30:
		return fmt.Sprintf("%.2fG", float64(n)/(1<<30))
	case n > 1<<20:
		return fmt.Sprintf("%.2fM", float64(n)/(1<<20))
	}
	return fmt.Sprintf("%.2fK", float64(n)/(1<<10))
}

// FormatLoad formats a load average with two decimals.
func FormatLoad(l float64) string { return strconv.FormatFloat(l, 'f', 2, 64) }

// SplitTopics splits a comma-separated list of topics.
func SplitTopics(list string) []string { return strings.Split(list, ",") }
