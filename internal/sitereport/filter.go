package sitereport

import (
	"errors"
	"slices"
	"strings"
)

// maxName limits the name of a site, in bytes.
const maxName = 256

// Filter is the topic filter on which reports arrive. The levels that its wildcards match, joined by slashes, name the site.
type Filter string

// CheckFilter returns an error unless text is a valid Filter or is empty.
func CheckFilter(text string) error {
	levels := strings.Split(text, "/")
	isInvalid := func(level string) bool { return level != "+" && strings.ContainsAny(level, "+#\x00") }
	if text != "" && (!slices.Contains(levels, "+") || slices.ContainsFunc(levels, isInvalid)) {
		return errors.New("must be a topic filter with + in place of the site's name and without #, such as site/+/report")
	}
	return nil
}

// Name returns the site of a topic that matches f. It returns false if a part of the name is empty, or if the name is too long.
func (f Filter) Name(topic string) (name string, ok bool) {
	for level := range strings.SplitSeq(string(f), "/") {
		var part string
		part, topic, _ = strings.Cut(topic, "/")
		switch {
		case level != "+":
		case part == "":
			return "", false
		case name == "":
			name = part
		default:
			name += "/" + part
		}
	}
	return name, name != "" && len(name) <= maxName
}

// Topic returns the topic of a site's report, or false if no site can have that name.
func (f Filter) Topic(name string) (topic string, ok bool) {
	topic = string(f)
	if strings.ContainsAny(name, "+#") || strings.Count(name, "/")+1 != strings.Count(topic, "+") {
		return "", false
	}
	for part := range strings.SplitSeq(name, "/") {
		topic = strings.Replace(topic, "+", part, 1)
	}
	_, ok = f.Name(topic)
	return topic, ok
}
