// Package linkproto has the names by which the nodes of a cluster tell each other on a link what MQTT has no packet
// for: control messages, which stand where a PUBLISH has the name of a share group, and questions about all routes,
// which stand in an UNSUBSCRIBE.
package linkproto

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/internal/digest"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// Prefix begins the client ids of the sessions of nodes, and all names that are no subscription.
const Prefix = "$node/"

// NoTopic is the topic of control messages that have no message.
const NoTopic = "$node"

// Control is a kind of control message.
type Control byte

// The control messages. The first three belong to a session that moves, and name the move by its token.
const (
	NoControl Control = iota // a message for subscribers
	ToSession                // a Transfer
	Marker                   // the marker of a cut
	Ended                    // the session that has moved has ended
	Delayed                  // a message that is published later
	ToOutbox                 // a message for the outbox of that name; of any QoS
)

var prefixes = [...]string{ToSession: "$to/", Marker: "$cut/", Ended: "$end/", Delayed: "$due/", ToOutbox: "$out/"}

// Name gives the name of a control message with what it says.
func (k Control) Name(text string) string { return prefixes[k] + text }

// ParseControl tells a control message from the name of a share group. text is what it says.
func ParseControl(name string) (k Control, text string) {
	for k := ToSession; k <= ToOutbox; k++ {
		if text, ok := strings.CutPrefix(name, prefixes[k]); ok {
			return k, text
		}
	}
	return NoControl, ""
}

// IsControl reports whether what stands where a share group has its name is a control message.
func IsControl(name string) bool {
	k, _ := ParseControl(name)
	return k != NoControl
}

// TokenOf gives the token of the move that a Transfer or a Marker belongs to, "" for others.
func TokenOf(name string) string {
	switch k, text := ParseControl(name); k {
	case ToSession:
		token, _, _ := strings.Cut(text, "/")
		return token
	case Marker:
		return text
	}
	return ""
}

// TransferKind says what a Transfer is.
type TransferKind byte

// The kinds of transfers.
const (
	Queued    TransferKind = 'q' // a delivery that waits
	Sent      TransferKind = 's' // one that went out: the client may have it
	Recorded  TransferKind = 'c' // one that PUBREC came for: PUBREL goes out
	NodeDone  TransferKind = 'd' // nothing more comes of a node
	NodeReady TransferKind = 'r' // a node has made the cut of the move before
)

// Transfer is what a message to a session that arrives says besides the message.
type Transfer struct {
	Token  string // of the move
	Kind   TransferKind
	Seq    uint64
	QoS    packet.QoS
	Retain bool
	IDs    []uint32 // subscription identifiers
	Name   string   // of the shared subscription; of the node, for NodeDone and NodeReady
}

// String gives the name of d as a control message.
func (d *Transfer) String() string {
	var b strings.Builder
	retain := 0
	if d.Retain {
		retain = 1
	}
	fmt.Fprintf(&b, "%s%s/%c/%x/%d/%d/", prefixes[ToSession], d.Token, d.Kind, d.Seq, d.QoS, retain)
	for i, id := range d.IDs {
		if i > 0 {
			b.WriteByte(',')
		}
		b.WriteString(strconv.FormatUint(uint64(id), 10))
	}
	b.WriteByte('/')
	b.WriteString(d.Name)
	return b.String()
}

// ParseTransfer reads what String has written.
func ParseTransfer(name string) (d Transfer, ok bool) {
	rest, ok := strings.CutPrefix(name, prefixes[ToSession])
	f := strings.SplitN(rest, "/", 7)
	if !ok || len(f) != 7 || f[0] == "" || len(f[1]) != 1 {
		return d, false
	}
	d.Token, d.Kind, d.Name = f[0], TransferKind(f[1][0]), f[6]
	seq, err1 := strconv.ParseUint(f[2], 16, 64)
	qos, err2 := strconv.ParseUint(f[3], 10, 2)
	retain, err3 := strconv.ParseUint(f[4], 10, 1)
	if err1 != nil || err2 != nil || err3 != nil || qos > 2 {
		return d, false
	}
	d.Seq, d.QoS, d.Retain = seq, packet.QoS(qos), retain == 1
	if f[5] != "" {
		for _, s := range strings.Split(f[5], ",") {
			id, err := strconv.ParseUint(s, 10, 32)
			if err != nil {
				return d, false
			}
			d.IDs = append(d.IDs, uint32(id))
		}
	}
	switch d.Kind {
	case Sent, Recorded:
		ok = seq != 0
	case Queued, NodeDone, NodeReady:
	default:
		ok = false
	}
	return d, ok
}

// IsTransferOf reports whether name is a Transfer of the move with that token.
func IsTransferOf(name, token string) bool {
	return strings.HasPrefix(name, prefixes[ToSession]+token+"/")
}

// DelayedName gives the name of a message that is published at due, with its own QoS.
func DelayedName(due int64, qos packet.QoS) string {
	return Delayed.Name(strconv.FormatInt(due, 36) + "/" + strconv.Itoa(int(qos)))
}

// ParseDelayed reads what such a name says.
func ParseDelayed(text string) (due int64, qos packet.QoS, ok bool) {
	at, level, _ := strings.Cut(text, "/")
	due, err1 := strconv.ParseInt(at, 36, 64)
	n, err2 := strconv.ParseUint(level, 10, 2)
	return due, packet.QoS(n), err1 == nil && err2 == nil && n <= 2
}

// The names of questions about all routes: nobody can have subscribed to them.
const (
	RoutesBegin = Prefix + "begin" // all routes follow
	RoutesEnd   = Prefix + "end"   // these were all
	routesEqual = Prefix + "equal/"
	cutPrefix   = Prefix + "cut/"
)

// RoutesEqual asks whether routes are what the other node has.
func RoutesEqual(routes digest.Set) string {
	return routesEqual + strconv.Itoa(routes.Count) + "/" + strconv.FormatUint(routes.Sum, 16)
}

// CutRequest asks for the cut of a move from a node.
func CutRequest(from, token string) string { return cutPrefix + from + "/" + token }

// ParseCutRequest reads it. is says that it is one, ok that it is whole.
func ParseCutRequest(name string) (from, token string, is, ok bool) {
	rest, is := strings.CutPrefix(name, cutPrefix)
	from, token, ok = strings.Cut(rest, "/")
	return from, token, is, ok && from != "" && token != "" && !strings.Contains(token, "/")
}
