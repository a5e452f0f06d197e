package linkproto

import (
	"strconv"
	"strings"
)

const usagePrefix = Prefix + "usage/"

// Usage returns the route request that reports what a tenant uses on the sending node. The empty tenant stands for the node itself.
// A request without values withdraws the report.
func Usage(tenant string, values []int64) string {
	name := []byte(usagePrefix + tenant)
	for _, n := range values {
		name = strconv.AppendInt(append(name, '/'), n, 10)
	}
	return string(name)
}

// ParseUsage decodes the output of Usage. No value is negative.
func ParseUsage(name string) (tenant string, values []int64, ok bool) {
	rest, ok := strings.CutPrefix(name, usagePrefix)
	if !ok {
		return "", nil, false
	}
	fields := strings.Split(rest, "/")
	for _, field := range fields[1:] {
		n, err := strconv.ParseUint(field, 10, 56) // so that sums cannot overflow
		if err != nil {
			return "", nil, false
		}
		values = append(values, int64(n))
	}
	return fields[0], values, true
}
