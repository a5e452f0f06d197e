// Package topic validates and matches MQTT topic names and filters, and parses special prefixes such as $share/. It
// provides two indexes: [Trie] finds the filters that match a name, and [Names] finds the names that match a filter.
//
// Matching is bytewise, so it is case-sensitive and does no normalization [MQTT-4.7.3-4]. Package packet validates
// UTF-8. An empty level is an ordinary level.
package topic

import "strings"

// MaxLength is the protocol's maximum length of a name or filter in bytes [MQTT-4.7.3-3]. Callers with a lower limit
// check it themselves.
const MaxLength = 65_535

// text is a name or filter, either as bytes from a packet or as a string.
type text interface{ ~string | ~[]byte }

// ValidName reports whether s is a topic name: 1 to MaxLength bytes without wildcards and U+0000
// [MQTT-4.7.1-1] [MQTT-4.7.3-1] [MQTT-4.7.3-2].
func ValidName[S text](s S) bool {
	if len(s) == 0 || len(s) > MaxLength {
		return false
	}
	for i := 0; i < len(s); i++ {
		if c := s[i]; c == '+' || c == '#' || c == 0 {
			return false
		}
	}
	return true
}

// ValidFilter reports whether s is a topic filter: 1 to MaxLength bytes without U+0000, in which each wildcard fills
// a whole level and only the last level may be "#" [MQTT-4.7.1-1] [MQTT-4.7.1-2] [MQTT-4.7.1-3] [MQTT-4.7.3-1]
// [MQTT-4.7.3-2]. Pass shared subscriptions through ParseShare first.
func ValidFilter[S text](s S) bool {
	if len(s) == 0 || len(s) > MaxLength {
		return false
	}
	for i := 0; i < len(s); i++ {
		switch s[i] {
		case 0:
			return false
		case '#':
			if i != len(s)-1 || i > 0 && s[i-1] != '/' {
				return false
			}
		case '+':
			if i > 0 && s[i-1] != '/' || i < len(s)-1 && s[i+1] != '/' {
				return false
			}
		}
	}
	return true
}

// HasWildcard reports whether s, a valid filter, has a wildcard.
func HasWildcard[S text](s S) bool {
	for i := 0; i < len(s); i++ {
		if s[i] == '+' || s[i] == '#' {
			return true
		}
	}
	return false
}

// Levels returns the number of levels in s, which is the number of slashes plus one.
func Levels[S text](s S) int {
	n := 1
	for i := 0; i < len(s); i++ {
		if s[i] == '/' {
			n++
		}
	}
	return n
}

// Match reports whether the valid filter matches the valid name. A filter that begins with a wildcard does not match a
// name that begins with $ [MQTT-4.7.2-1]; see also [HiddenInTenant].
func Match[F, N text](filter F, name N) bool {
	if len(filter) > 0 && len(name) > 0 && name[0] == '$' && (filter[0] == '+' || filter[0] == '#' || HiddenInTenant(filter, name)) {
		return false
	}
	return MatchDollar(filter, name)
}

// Covers reports whether filter matches every name that other matches. Both must be valid filters. For example, a/#
// covers a/+, but a/+ does not cover a/#. A leading wildcard also covers names that begin with $.
func Covers[F, N text](filter F, other N) bool {
	if !MatchDollar(filter, other) {
		return false
	}
	if len(other) == 0 || other[len(other)-1] != '#' {
		return true
	}
	// other ends in #, so it matches names of any depth from its parent level on, and at least one level deep.
	return filter[len(filter)-1] == '#' && Levels(filter) <= max(Levels(other), 2)
}

// Overlap reports whether some name matches both valid filters. A leading wildcard also matches names that begin with $.
func Overlap(a, b string) bool {
	for {
		x, restA, moreA := strings.Cut(a, "/")
		y, restB, moreB := strings.Cut(b, "/")
		switch {
		case x == "#" || y == "#":
			return true
		case x != y && x != "+" && y != "+":
			return false
		case !moreA || !moreB:
			return moreA == moreB || restA == "#" || restB == "#"
		}
		a, b = restA, restB
	}
}

// Collide is like Overlap, but a leading wildcard does not match names that begin with $, as in [Match].
func Collide(a, b string) bool { return isDollar(a) == isDollar(b) && Overlap(a, b) }

// Includes is like Covers, but a leading wildcard does not match names that begin with $, as in [Match].
func Includes(filter, other string) bool {
	return isDollar(filter) == isDollar(other) && Covers(filter, other)
}

func isDollar(s string) bool { return strings.HasPrefix(s, "$") }

// MatchDollar is like Match, but a leading wildcard also matches names that begin with $. If name is itself a filter,
// its wildcards are treated as ordinary levels.
func MatchDollar[F, N text](filter F, name N) bool {
	i, j := 0, 0 // the start of the current level in filter and in name
	for {
		if i < len(filter) && filter[i] == '#' {
			return true
		}
		if i < len(filter) && filter[i] == '+' {
			i++
			for j < len(name) && name[j] != '/' {
				j++
			}
		} else {
			for i < len(filter) && filter[i] != '/' {
				if j == len(name) || name[j] != filter[i] {
					return false
				}
				i++
				j++
			}
			if j < len(name) && name[j] != '/' {
				return false
			}
		}
		if i == len(filter) {
			return j == len(name)
		}
		i++
		if j == len(name) { // # also matches its parent level
			return i == len(filter)-1 && filter[i] == '#'
		}
		j++
	}
}

// The prefixes that change the meaning of a filter or name.
const (
	SharePrefix = "$share/" // $share/group/filter: a shared subscription
	QueuePrefix = "$queue/" // $queue/filter: a shared subscription without a group name (EMQ)
	LocalPrefix = "$local/" // a message or subscription that stays on this node (EMQ)
	SysPrefix   = "$SYS/"   // the broker's own status topics

	ReplayPrefix = "$replay/" // $replay/start/filter: a subscription that reads a stream
)

// QueueGroup is the group that ParseShare gives for $queue filters. No $share group can have this name.
const QueueGroup = "$queue/"

// ParseShare splits a shared subscription into its group and filter. If s has no shared prefix, shared is false and
// filter is s. ok reports whether the filter and the group are valid. A group has at least one character and contains
// no slash or wildcard [MQTT-4.8.2-1] [MQTT-4.8.2-2].
func ParseShare(s string) (group, filter string, shared, ok bool) {
	switch {
	case strings.HasPrefix(s, SharePrefix):
		rest := s[len(SharePrefix):]
		i := strings.IndexByte(rest, '/')
		if i <= 0 || strings.ContainsAny(rest[:i], "+#\x00") {
			return "", "", true, false
		}
		group, filter, shared = rest[:i], rest[i+1:], true
	case strings.HasPrefix(s, QueuePrefix):
		group, filter, shared = QueueGroup, s[len(QueuePrefix):], true
	default:
		filter = s
	}
	return group, filter, shared, ValidFilter(filter)
}

// CutLocal removes the prefix $local/ from s and reports whether it was present.
func CutLocal[S text](s S) (rest S, local bool) {
	if len(s) >= len(LocalPrefix) && string(s[:len(LocalPrefix)]) == LocalPrefix {
		return s[len(LocalPrefix):], true
	}
	return s, false
}

// CutReplay splits a replay subscription into its start and its filter, which may both be invalid. ok is false if s does not
// have the prefix $replay/.
func CutReplay(s string) (start, filter string, ok bool) {
	rest, ok := strings.CutPrefix(s, ReplayPrefix)
	if !ok {
		return "", s, false
	}
	start, filter, _ = strings.Cut(rest, "/")
	return start, filter, true
}

// IsSys reports whether s begins with $SYS/ or is $SYS.
func IsSys[S text](s S) bool {
	return len(s) >= 4 && string(s[:4]) == "$SYS" && (len(s) == 4 || s[4] == '/')
}
