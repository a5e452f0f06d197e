package linkproto

import (
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

const refusalPrefix, roomPrefix = Prefix + "refusal/", Prefix + "room/"

// Refusal returns the route request that says how a route answers messages. answer is at most 9, and 0 withdraws a refusal. ok is
// false if the route is too long.
func Refusal(route string, answer byte) (name string, ok bool) {
	name = refusalPrefix + string(rune('0'+answer)) + "/" + route
	return name, len(name) <= packet.MaxString
}

// ParseRefusal decodes the output of Refusal.
func ParseRefusal(name string) (route string, answer byte, ok bool) {
	rest, ok := strings.CutPrefix(name, refusalPrefix)
	if !ok || len(rest) < 3 || rest[0]-'0' > 9 || rest[1] != '/' {
		return "", 0, false
	}
	return rest[2:], rest[0] - '0', true
}

// Room returns the route request that limits the bytes of one client's retained messages, and of its subscriptions. 0 means no limit.
func Room(bytes int64) string { return roomPrefix + strconv.FormatInt(bytes, 10) }

// ParseRoom decodes the output of Room.
func ParseRoom(name string) (bytes int64, ok bool) {
	rest, ok := strings.CutPrefix(name, roomPrefix)
	bytes, err := strconv.ParseInt(rest, 10, 64)
	return bytes, ok && err == nil && bytes >= 0
}
