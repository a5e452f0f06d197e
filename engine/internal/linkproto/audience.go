package linkproto

import (
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

const audiencePrefix = Prefix + "audience/"

// AppendAudience appends the route request that says about how many subscribers a filter has, unless the filter is too long for that. A size
// of 0 withdraws an earlier request.
func AppendAudience(names []string, filter string, size int) []string {
	name := audiencePrefix + strconv.Itoa(size) + "/" + filter
	if len(name) > packet.MaxString {
		return names
	}
	return append(names, name)
}

// ParseAudience decodes a request from AppendAudience.
func ParseAudience(name string) (filter string, size int, ok bool) {
	rest, ok := strings.CutPrefix(name, audiencePrefix)
	if !ok {
		return "", 0, false
	}
	number, filter, ok := strings.Cut(rest, "/")
	n, err := strconv.ParseUint(number, 10, 28)
	return filter, int(n), ok && err == nil
}
