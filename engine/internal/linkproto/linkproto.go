// Package linkproto defines the extensions to MQTT that nodes use on the links between them. A control message is a
// PUBLISH with a reserved name in place of the share group name. A route request is an UNSUBSCRIBE with a reserved
// name in place of the filter.
package linkproto

import (
	"fmt"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/internal/digest"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// Prefix begins the client IDs of link sessions, and all reserved names that are not subscriptions.
const Prefix = "$node/"

// NoTopic is the topic of control messages that carry no application message.
const NoTopic = "$node"

// Control is a kind of control message.
type Control byte

// The kinds of control messages. ToSession, Marker and Ended belong to a session move, which they identify by its
// token.
const (
	NoControl Control = iota // an ordinary message for subscribers
	ToSession                // a Transfer
	Marker                   // marks the cut, the point at which a node switches to the session's new home node
	Ended                    // the moved session has ended
	Delayed                  // a message to be published later
	ToOutbox                 // a message of any QoS for the named outbox
	TakeWill                 // a guest has given up the will that it offered with this token
)

var prefixes = [...]string{ToSession: "$to/", Marker: "$cut/", Ended: "$end/", Delayed: "$due/", ToOutbox: "$out/", TakeWill: "$will/"}

// Name returns the name of a control message of kind k with the argument text.
func (k Control) Name(text string) string { return prefixes[k] + text }

// ParseControl returns the kind and the argument of a control message name. For a share group name it returns
// NoControl.
func ParseControl(name string) (k Control, text string) {
	for k := ToSession; k <= TakeWill && name != ""; k++ {
		if text, ok := strings.CutPrefix(name, prefixes[k]); ok {
			return k, text
		}
	}
	return NoControl, ""
}

// IsControl reports whether name denotes a control message rather than a share group.
func IsControl(name string) bool {
	k, _ := ParseControl(name)
	return k != NoControl
}

// TokenOf returns the token of the move that a Transfer or Marker belongs to, and "" for other names.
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

// TransferKind is the kind of a Transfer.
type TransferKind byte

// The kinds of transfers.
const (
	Queued    TransferKind = 'q' // a queued delivery
	Sent      TransferKind = 's' // an inflight delivery, which the client may have received
	Recorded  TransferKind = 'c' // a delivery whose PUBREC has arrived, so PUBREL is next
	Pages     TransferKind = 'p' // the payload has the records of queued pages
	NodeDone  TransferKind = 'd' // the named node has no more messages for this move
	NodeReady TransferKind = 'r' // the named node has completed the cut of the previous move
)

// Transfer is the metadata of a message that is sent to a moving session on its new node.
type Transfer struct {
	Token  string // identifies the move
	Kind   TransferKind
	Seq    uint64
	QoS    packet.QoS
	Retain bool
	IDs    []uint32 // subscription identifiers
	Name   string   // the shared subscription, or the node for NodeDone and NodeReady
}

// String encodes d as the name of a control message.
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

// ParseTransfer decodes the output of Transfer.String.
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
		for s := range strings.SplitSeq(f[5], ",") {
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
	case Queued, Pages, NodeDone, NodeReady:
	default:
		ok = false
	}
	return d, ok
}

// IsTransferOf reports whether name is a Transfer of the move with that token.
func IsTransferOf(name, token string) bool {
	return strings.HasPrefix(name, prefixes[ToSession]+token+"/")
}

// DelayedName returns the control message name for a message to be published at due with the given QoS.
func DelayedName(due int64, qos packet.QoS) string {
	return Delayed.Name(strconv.FormatInt(due, 36) + "/" + strconv.Itoa(int(qos)))
}

// ParseDelayed decodes the argument of a name from DelayedName.
func ParseDelayed(text string) (due int64, qos packet.QoS, ok bool) {
	at, level, _ := strings.Cut(text, "/")
	due, err1 := strconv.ParseInt(at, 36, 64)
	n, err2 := strconv.ParseUint(level, 10, 2)
	return due, packet.QoS(n), err1 == nil && err2 == nil && n <= 2
}

// The names of route requests. No client can have subscribed to them.
const (
	RoutesBegin   = Prefix + "begin"    // the complete route table follows
	RoutesEnd     = Prefix + "end"      // the route table is complete
	Echo          = Prefix + "echo"     // has no effect; its answer shows that all earlier packets have arrived
	GuestIdle     = Prefix + "idle"     // the sender is a guest, and asks whether the other node has no routes and no messages for it
	GuestOutboxes = Prefix + "outboxes" // likewise, but only about messages for the guest's outboxes
	CutsOwed      = Prefix + "owed"     // the receiver must not end a catch-up, because it has yet to be asked for a cut
	NoCutsOwed    = Prefix + "unowed"   // ends CutsOwed
	bucketEqual   = Prefix + "bucket/"
	routesEqual   = Prefix + "equal/"
	cutPrefix     = Prefix + "cut/"
	inFlight      = Prefix + "inflight/"
)

// InFlight returns the request that names all QoS 2 packet identifiers that the sender has in flight, as a set of bits.
func InFlight(ids *big.Int) string { return inFlight + ids.Text(16) }

// ParseInFlight decodes the output of InFlight.
func ParseInFlight(name string) (ids *big.Int, ok bool) {
	digits, ok := strings.CutPrefix(name, inFlight)
	if !ok {
		return nil, false
	}
	return new(big.Int).SetString(digits, 16)
}

// RoutesBeginOf returns the request that announces the sender's share groups and its other routes in the selected parts.
func RoutesBeginOf(x digest.Selection) string {
	if x.Parts == 0 {
		return RoutesBegin
	}
	return RoutesBegin + "/" + strconv.Itoa(x.Parts) + "/" + x.Bits.Text(16)
}

// ParseRoutesBegin decodes the output of RoutesBeginOf.
func ParseRoutesBegin(name string) (x digest.Selection, ok bool) {
	rest, ok := strings.CutPrefix(name, RoutesBegin+"/")
	if !ok {
		return x, name == RoutesBegin
	}
	number, digits, _ := strings.Cut(rest, "/")
	x.Parts, _ = strconv.Atoi(number) // 0 is no valid number of parts
	x.Bits, ok = new(big.Int).SetString(digits, 16)
	return x, ok && x.Parts == digest.PartCount(x.Parts) && x.Bits.Sign() >= 0
}

// RoutesEqual returns the request that asks the other node whether its copy of the routes has this checksum.
func RoutesEqual(routes digest.Set) string {
	return routesEqual + strconv.Itoa(routes.Count) + "/" + strconv.FormatUint(routes.Sum, 16)
}

// ParseRoutesEqual returns the number of routes in the output of RoutesEqual.
func ParseRoutesEqual(name string) (count int64, ok bool) {
	rest, is := strings.CutPrefix(name, routesEqual)
	number, _, _ := strings.Cut(rest, "/")
	count, err := strconv.ParseInt(number, 10, 64)
	return count, is && err == nil
}

// CutRequest returns the request for the cut of a session move away from the node named from.
func CutRequest(from, token string) string { return cutPrefix + from + "/" + token }

// ParseCutRequest decodes the output of CutRequest. is reports whether name is a cut request, and ok whether it is
// well formed.
func ParseCutRequest(name string) (from, token string, is, ok bool) {
	rest, is := strings.CutPrefix(name, cutPrefix)
	from, token, ok = strings.Cut(rest, "/")
	return from, token, is, ok && from != "" && token != "" && !strings.Contains(token, "/")
}

// BucketEqual returns the request that asks the other node whether a bucket of its retained messages has this checksum.
func BucketEqual(bucket int, sum uint64) string {
	return bucketEqual + strconv.Itoa(bucket) + "/" + strconv.FormatUint(sum, 16)
}

// ParseBucketEqual decodes the output of BucketEqual. The bucket is not negative.
func ParseBucketEqual(name string) (bucket int, sum uint64, ok bool) {
	rest, is := strings.CutPrefix(name, bucketEqual)
	if !is {
		return 0, 0, false
	}
	number, hex, _ := strings.Cut(rest, "/")
	n, err1 := strconv.ParseUint(number, 10, 16)
	sum, err2 := strconv.ParseUint(hex, 16, 64)
	return int(n), sum, err1 == nil && err2 == nil
}

// A move that is part of a batch has a dot in its token. Both of its ends then accept a list of up to MaxTokens tokens,
// separated by commas, in place of the token of a Marker, a NodeDone or a cut request. Other nodes do not look into it.

// MaxTokens is the largest number of tokens in a list.
const MaxTokens = 256

// BatchToken returns the token of move i in the batch with the given random name.
func BatchToken(batch string, i int) string { return batch + "." + strconv.FormatInt(int64(i), 16) }

// InBatch reports whether token came from BatchToken.
func InBatch(token string) bool { return strings.Contains(token, ".") }

// JoinTokens returns lists that together name all tokens. A token that is not part of a batch is a list of its own.
func JoinTokens(tokens []string) (lists []string) {
	var batched []string
	for _, t := range tokens {
		if InBatch(t) {
			batched = append(batched, t)
		} else {
			lists = append(lists, t)
		}
	}
	for some := range slices.Chunk(batched, MaxTokens) {
		lists = append(lists, strings.Join(some, ","))
	}
	return lists
}

// SplitTokens returns the tokens of a list.
func SplitTokens(list string) []string { return strings.Split(list, ",") }
