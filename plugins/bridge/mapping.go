package bridge

import (
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// mapping replaces the prefix of the topics that match a filter.
type mapping struct{ filter, strip, mount string }

// mappings rename the topics of one direction. The first match applies, and the last element applies to all other topics.
type mappings []mapping

func parseMapping(text string) (mapping, error) {
	parts := strings.Split(text, ",")
	if len(parts) != 3 {
		return mapping{}, errors.New("must have the form FILTER,OLD_PREFIX,NEW_PREFIX, in which a prefix may be empty")
	}
	m := mapping{plainFilter(strings.TrimSpace(parts[0])), strings.TrimSpace(parts[1]), strings.TrimSpace(parts[2])}
	return m, errors.Join(checkFilter(m.filter), checkTopic(m.strip), checkTopic(m.mount))
}

func checkMapping(text string) error {
	if text == "" {
		return nil
	}
	_, err := parseMapping(text)
	return err
}

// readMappings returns the mappings whose keys are prefix and a number, in that order, followed by rest.
func readMappings(cfg *config.Config, prefix string, rest mapping) (all mappings) {
	byNumber := map[int]mapping{}
	for _, v := range cfg.Values() {
		if suffix, ours := strings.CutPrefix(v.Key, prefix); ours && v.Text != "" {
			n, _ := strconv.Atoi(suffix)                     // the table allows only numbers
			byNumber[n], _ = parseMapping(cfg.String(v.Key)) // checkMapping has accepted it
		}
	}
	for _, n := range slices.Sorted(maps.Keys(byNumber)) {
		all = append(all, byNumber[n])
	}
	return append(all, rest)
}

// find returns the mapping for a topic.
func (all mappings) find(name []byte) mapping {
	last := len(all) - 1
	for _, m := range all[:last] {
		if topic.Match(m.filter, string(name)) {
			return m
		}
	}
	return all[last]
}

// rename returns the topic that replaces name.
func (all mappings) rename(name []byte) string {
	m := all.find(name)
	return m.mount + strings.TrimPrefix(string(name), m.strip)
}

// reverse returns the only forwarded topic that is renamed to remote. found is false if there is none or several, or if remote itself is one.
func (all mappings) reverse(remote string, forwards []string) (local string, found bool) {
	var sources []string
	for _, m := range all {
		rest, ok := strings.CutPrefix(remote, m.mount)
		for _, name := range []string{m.strip + rest, rest} { // a topic need not have the prefix that is stripped
			if ok && topic.ValidName(name) && len(name) <= packet.MaxString && isForwarded(forwards, name) &&
				all.rename([]byte(name)) == remote && !slices.Contains(sources, name) {
				sources = append(sources, name)
			}
		}
	}
	if len(sources) != 1 || sources[0] == remote {
		return "", false
	}
	return sources[0], true
}

func isForwarded(forwards []string, name string) bool {
	return slices.ContainsFunc(forwards, func(f string) bool { return topic.Match(plainFilter(f), name) })
}

// qosLimit is the highest QoS of the outgoing messages that match a filter.
type qosLimit struct {
	filter string
	qos    packet.QoS
}

type qosLimits []qosLimit

func parseQoSLimit(text string) (qosLimit, error) {
	filter, number, _ := strings.CutLast(text, ",")
	qos := slices.Index([]string{"0", "1", "2"}, strings.TrimSpace(number))
	if qos < 0 {
		return qosLimit{}, errors.New("must have the form FILTER,QOS, with a QoS of 0, 1 or 2")
	}
	l := qosLimit{plainFilter(strings.TrimSpace(filter)), packet.QoS(qos)}
	return l, checkFilter(l.filter)
}

func checkQoSLimit(text string) error {
	if text == "" {
		return nil
	}
	_, err := parseQoSLimit(text)
	return err
}

// readQoSLimits returns the limits whose keys begin with prefix.
func readQoSLimits(cfg *config.Config, prefix string) (all qosLimits) {
	for _, v := range cfg.Values() {
		if strings.HasPrefix(v.Key, prefix) && v.Text != "" {
			l, _ := parseQoSLimit(cfg.String(v.Key)) // checkQoSLimit has accepted it
			all = append(all, l)
		}
	}
	return all
}

// of returns the highest QoS for a local topic.
func (all qosLimits) of(name string) packet.QoS {
	var qos packet.QoS
	found := false
	for _, l := range all {
		if topic.Match(l.filter, name) {
			qos, found = max(qos, l.qos), true
		}
	}
	if !found {
		return 2
	}
	return qos
}
