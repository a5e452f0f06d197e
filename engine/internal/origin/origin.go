// Package origin encodes the origin of a message as a user property, and tells an origin that the engine has checked from one that a
// publisher has merely sent.
//
// A checked origin is the first user property of a message, and follows a mark. The mark is a Subscription Identifier, which the decoder of
// every release takes out of a packet's properties, so no publisher can have supplied it. It is stored wherever the properties are, and
// is never sent.
package origin

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// Property is the name of the user property. Its value is TIME,ID,CLIENTID,USERNAME, followed by the sites.
const Property = "lw-from"

// mark is the highest Subscription Identifier, which no client is likely to use.
const mark = "\x0b\xff\xff\xff\x7f"

// The limits keep the value within an MQTT string, even if every byte of every name is escaped.
const (
	maxName  = 2048
	maxSites = 8
	maxID    = 64
)

// ownFields is the number of fields before the sites.
const ownFields = 4

// Origin says where a message was first published.
type Origin struct {
	Time     time.Time // of the first arrival, in whole milliseconds
	ID       string
	ClientID string
	Username string // empty unless it was verified
	// Sites names the senders that have claimed the origin. The last one was connected to this cluster, and the others are its claim. It is
	// empty for a message that was first published in this cluster.
	Sites []string
}

// NewID returns 96 random bits as text. A counter or a time could repeat after a restore or with a wrong clock.
func NewID() string {
	var id [12]byte
	rand.Read(id[:])
	return base64.RawURLEncoding.EncodeToString(id[:])
}

// Append appends o to the empty dst as a checked origin, and then the properties rest, which must have no origin.
func (o *Origin) Append(dst, rest packet.Properties) packet.Properties {
	var scratch [128]byte
	value := strconv.AppendInt(scratch[:0], max(o.Time.UnixMilli(), 0), 10)
	value = append(append(value, ','), o.ID...)
	value = appendName(appendName(value, o.ClientID), o.Username)
	for _, site := range o.Sites[max(len(o.Sites)-maxSites, 0):] {
		value = appendName(value, site)
	}
	return append(append(dst, mark...).AddUser(Property, string(value)), rest...)
}

// appendName appends a comma and an escaped name. A name that is too long is left out, because its beginning may be another's name.
func appendName(dst []byte, name string) []byte {
	dst = append(dst, ',')
	if len(name) > maxName || !packet.ValidText(name) {
		return dst
	}
	for _, r := range name {
		if r != ',' && r != '%' && !unicode.IsControl(r) && (r < utf8.RuneSelf || !unicode.Is(unicode.Noncharacter_Code_Point, r)) {
			dst = utf8.AppendRune(dst, r)
			continue
		}
		for _, b := range []byte(string(r)) {
			dst = fmt.Appendf(dst, "%%%02X", b)
		}
	}
	return dst
}

func unescape(field string) (string, bool) {
	var name []byte
	for {
		before, after, found := strings.Cut(field, "%")
		if !found {
			field = string(name) + field
			return field, len(field) <= maxName && packet.ValidText(field)
		}
		var err error
		if name, err = hex.AppendDecode(append(name, before...), []byte(after[:min(2, len(after))])); err != nil || after == "" {
			return "", false
		}
		field = after[2:]
	}
}

func parse(value string) (Origin, bool) {
	fields := strings.SplitN(value, ",", ownFields+maxSites+1)
	if len(fields) < ownFields || len(fields) > ownFields+maxSites || !isID(fields[1]) {
		return Origin{}, false
	}
	milliseconds, err := strconv.ParseUint(fields[0], 10, 47) // until the year 6429
	ok := err == nil
	for i := 2; i < len(fields) && ok; i++ {
		fields[i], ok = unescape(fields[i])
	}
	if !ok {
		return Origin{}, false
	}
	return Origin{time.UnixMilli(int64(milliseconds)), fields[1], fields[2], fields[3], fields[ownFields:]}, true
}

func isID(id string) bool {
	return id != "" && len(id) <= maxID && !strings.ContainsFunc(id, func(r rune) bool {
		return r >= utf8.RuneSelf || r != '-' && r != '_' && !unicode.IsLetter(r) && !unicode.IsDigit(r)
	})
}

// Find returns the origin that the sender of p claims, if the first such property is well formed.
func Find(p packet.Properties) (Origin, bool) {
	for name, value := range p.User() {
		if string(name) == Property {
			return parse(string(value))
		}
	}
	return Origin{}, false
}

// IsChecked reports whether p begins with a checked origin.
func IsChecked(p packet.Properties) bool { return len(p) > 0 && p[0] == mark[0] }

// Checked returns the checked origin of p, if it has one.
func Checked(p packet.Properties) (Origin, bool) {
	if !IsChecked(p) {
		return Origin{}, false
	}
	return Find(p)
}

// Unmarked returns p as it is sent together with its origin.
func Unmarked(p packet.Properties) packet.Properties {
	if !IsChecked(p) {
		return p
	}
	return p[len(mark):]
}

// AppendMarked undoes Unmarked for the properties from another node. It appends them to the empty dst, and marks nothing but an origin.
func AppendMarked(dst, p packet.Properties) packet.Properties {
	if bytes.HasPrefix(p, header) {
		dst = append(dst, mark...)
	}
	return append(dst, p...)
}

// header is the encoding of the property up to the length of its value.
var header = bytes.TrimSuffix(packet.Properties(nil).AddUser(Property, ""), []byte{0, 0})

// cut splits p after its checked origin. value is nil if it has none.
func cut(p packet.Properties) (value []byte, rest packet.Properties) {
	start := len(mark) + len(header) + 2
	if !IsChecked(p) || len(p) < start {
		return nil, p
	}
	end := min(start+int(binary.BigEndian.Uint16(p[start-2:])), len(p))
	return p[start:end], p[end:]
}

// IsClaimed reports whether p has a checked origin that a site has claimed.
func IsClaimed(p packet.Properties) bool {
	value, _ := cut(p)
	return bytes.Count(value, []byte{','}) >= ownFields
}

// Rest returns the properties after the checked origin, or all of them if there is none.
func Rest(p packet.Properties) packet.Properties {
	_, rest := cut(p)
	return rest
}

// Remove returns p without any origin, checked or not. It does not change p.
func Remove(p packet.Properties) packet.Properties {
	if p = Rest(p); !bytes.Contains(p, header) {
		return p
	}
	return slices.Grow(packet.Properties(nil), len(p)).AddExceptUser(p, Property)
}
