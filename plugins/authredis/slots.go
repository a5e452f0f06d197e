package authredis

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/gomodule/redigo/redis"
)

const numSlots = 16384

// keySlot returns the hash slot of a key, as the Redis Cluster specification defines it: the CRC-16/XMODEM of the key, or
// of its hash tag if it has one.
func keySlot(key string) int64 {
	if _, rest, open := strings.Cut(key, "{"); open {
		if tag, _, closed := strings.Cut(rest, "}"); closed && tag != "" {
			key = tag
		}
	}
	var crc uint16
	for i := range len(key) {
		crc ^= uint16(key[i]) << 8
		for range 8 {
			crc = crc<<1 ^ (crc>>15)*0x1021
		}
	}
	return int64(crc % numSlots)
}

// slotMap says which master serves each slot. It has at least one master.
type slotMap struct {
	ranges  []slotRange
	masters []string
	nodes   []string // the masters and their replicas
}

type slotRange struct {
	first, last int64
	master      string
}

// key is the same for maps that assign the same masters.
func (m *slotMap) key() string { return fmt.Sprint(m.ranges) }

// master returns the master of a slot. For a slot that has none, it returns another master, whose reply says so.
func (m *slotMap) master(slot int64) string {
	for _, r := range m.ranges {
		if r.first <= slot && slot <= r.last {
			return r.master
		}
	}
	return m.masters[0]
}

// parseSlots reads the reply to CLUSTER SLOTS from the node at origin. Each entry has the first slot, the last slot, the
// master and its replicas.
func parseSlots(r reply, origin string) (*slotMap, error) {
	if r.err != nil {
		return nil, r.err
	}
	m := new(slotMap)
	entries, _ := r.value.([]any)
	for _, entry := range entries {
		fields, _ := entry.([]any)
		if len(fields) < 3 {
			return nil, errSlots
		}
		first, hasFirst := fields[0].(int64)
		last, hasLast := fields[1].(int64)
		var nodes []string
		for _, field := range fields[2:] {
			node, _ := field.([]any)
			if !hasFirst || !hasLast || len(node) < 2 {
				return nil, errSlots
			}
			host, _ := node[0].(string)
			port, _ := node[1].(int64)
			nodes = append(nodes, nodeAddress(host, strconv.FormatInt(port, 10), origin))
		}
		m.ranges, m.masters, m.nodes = append(m.ranges, slotRange{first, last, nodes[0]}), append(m.masters, nodes[0]), append(m.nodes, nodes...)
	}
	if len(m.masters) == 0 {
		return nil, errors.New("the cluster has no slots assigned")
	}
	slices.SortFunc(m.ranges, func(a, b slotRange) int { return cmp.Compare(a.first, b.first) })
	m.masters, m.nodes = unique(m.masters), unique(m.nodes)
	return m, nil
}

var errSlots = errors.New("the reply to CLUSTER SLOTS is malformed")

// parseRedirect returns the target of an error such as "MOVED 3999 10.0.0.1:6381", or "". once is true for ASK, which
// applies to one request while a slot is migrating.
func parseRedirect(err error, origin string) (target string, once bool) {
	text, _ := errors.AsType[redis.Error](err)
	words := strings.Fields(string(text))
	if len(words) != 3 || words[0] != "MOVED" && words[0] != "ASK" {
		return "", false
	}
	host, port, found := strings.CutLast(words[2], ":") // an IPv6 address has no brackets
	if !found {
		return "", false
	}
	return nodeAddress(strings.Trim(host, "[]"), port, origin), words[0] == "ASK"
}

// nodeAddress returns the address of a node that the node at origin has named. A node that names no host means its own.
// So does one on another machine that names a loopback address.
func nodeAddress(host, port, origin string) string {
	own, _, err := net.SplitHostPort(origin)
	if err == nil && (host == "" || net.ParseIP(host).IsLoopback() && own != "localhost" && !net.ParseIP(own).IsLoopback()) {
		host = own
	}
	return net.JoinHostPort(host, port)
}
