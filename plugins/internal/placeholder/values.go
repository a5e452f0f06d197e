package placeholder

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
)

// Values returns the value of a placeholder by its canonical name, such as "%u". ok is false if the client has no
// such value.
type Values func(name string) (value string, ok bool)

// Undefined is the text that EMQ X sends for a value that the client lacks.
const Undefined = "undefined"

// attribute begins the canonical name of a client attribute, "%{site}". In a list of names it stands for all of them.
const attribute = "%{"

var client = []string{"%u", "%c", "%a", "%C", "%d", "%r", "%p", "${peerport}", "${zone}", "${listener}", "${listener_id}", "${proto_name}", "${proto_ver}"}

// The canonical names of the placeholders that are available for each kind of request.
var (
	// Login is for a client that is connecting. It has a password; see also [WithAttributes].
	Login = slices.Concat(client, []string{"%P"})
	// Access is for a client that is connected.
	Access = slices.Concat(client, []string{attribute})
	// Topic is for a request about one topic.
	Topic = slices.Concat(Access, []string{"%A", "%t", "%m", "${action}", "${qos}", "${retain}"})
)

// WithAttributes adds the client's attributes to a list of available placeholders. At a login, those are the attributes that its zone
// gives it. It is for plugins that are prepared for a client that lacks one.
func WithAttributes(known []string) []string { return slices.Concat(known, []string{attribute}) }

// longNames maps the names that appear in ${...} to canonical names.
var longNames = map[string]string{
	"username": "%u", "clientid": "%c", "peerhost": "%a", "cert_common_name": "%C", "cert_subject": "%d", "password": "%P",
	"sockport": "%p", "access": "%A", "topic": "%t", "mountpoint": "%m", "action": "${action}", "peerport": "${peerport}",
	"zone": "${zone}", "listener": "${listener}", "proto_name": "${proto_name}", "proto_ver": "${proto_ver}", "qos": "${qos}", "retain": "${retain}",
	"listener_id": "${listener_id}",
}

// shortNames maps the letters after % to canonical names. EMQ X 3.1 wrote %cn and %dn, and 3.2 wrote %l.
var shortNames = map[string]string{
	"u": "%u", "c": "%c", "a": "%a", "C": "%C", "cn": "%C", "d": "%d", "dn": "%d", "P": "%P", "r": "%r", "p": "%p", "l": "%p",
	"A": "%A", "t": "%t", "m": "%m",
}

// OfLogin returns the values of a client that is connecting.
func OfLogin(r *engine.ConnectRequest) Values {
	c := &engine.ClientInfo{
		ClientID: r.ClientID, Username: r.Username, HasUsername: r.HasUsername, Peer: r.Peer, Local: r.Local,
		ProtoName: r.ProtoName, ProtoVer: r.ProtoVer, PeerCert: r.PeerCert, Zone: r.Zone, Attributes: r.Attributes,
		Listener: r.Listener, Protocol: r.Protocol,
	}
	return func(name string) (string, bool) {
		if name == "%P" {
			return string(r.Password), r.Password != nil
		}
		return clientValue(c, name)
	}
}

// OfClient returns the values of a connected client.
func OfClient(c *engine.ClientInfo) Values {
	return func(name string) (string, bool) { return clientValue(c, name) }
}

// DescribeClient returns a text that is equal for two clients only if they have the same values for the placeholders that isUsed selects.
func DescribeClient(c *engine.ClientInfo, isUsed func(name string) bool) string {
	names := append(slices.Clone(client), "%m")
	for _, name := range slices.Sorted(maps.Keys(c.Attributes.Map())) {
		names = append(names, attribute+name+"}")
	}
	var text []byte
	for _, name := range names {
		if !isUsed(name) {
			continue
		}
		if value, ok := OfTopic(c, engine.ActionSubscribe, "")(name); ok {
			text = strconv.AppendQuote(append(text, name...), value)
		}
	}
	return string(text)
}

// OfTopic returns the values of a connected client that wants to publish or subscribe to a topic.
func OfTopic(c *engine.ClientInfo, action engine.Action, topic string) Values {
	return func(name string) (string, bool) {
		switch name {
		case "%A":
			if action == engine.ActionSubscribe {
				return "1", true
			}
			return "2", true
		case "${action}":
			return action.String(), true
		case "%t":
			return topic, true
		case "%m":
			return c.Mountpoint, true
		}
		return clientValue(c, name)
	}
}

// AsInEMQX5 returns values in which a missing username, password or certificate is empty text. A missing attribute stays
// missing, so that the clients that lack it do not share the records of an empty one.
func (v Values) AsInEMQX5() Values {
	return func(name string) (string, bool) {
		value, ok := v(name)
		return value, ok || !strings.HasPrefix(name, attribute)
	}
}

// WithOptions adds the QoS and the retain flag of the request that the engine is checking with ctx.
func WithOptions(ctx context.Context, values Values) Values {
	qos, retain, known := engine.RequestOptions(ctx)
	return func(name string) (string, bool) {
		switch {
		case known && name == "${qos}":
			return strconv.Itoa(int(qos)), true
		case known && name == "${retain}":
			return strconv.FormatBool(retain), true
		}
		return values(name)
	}
}

func clientValue(c *engine.ClientInfo, name string) (string, bool) {
	switch name {
	case "%u":
		return c.Username, c.HasUsername
	case "%c":
		return c.ClientID, true
	case "%a":
		return c.Peer.Addr().Unmap().WithZone("").String(), true
	case "%C":
		if c.PeerCert != nil {
			return c.PeerCert.CommonName, true
		}
	case "%d":
		if c.PeerCert != nil {
			return c.PeerCert.Subject, true
		}
	case "%r":
		if c.ProtoName == "MQIsdp" { // the name of MQTT 3.1 on the wire
			return "mqtt", true
		}
		return strings.ToLower(c.ProtoName), true
	case "%p":
		return strconv.Itoa(int(c.Local.Port())), true
	case "${peerport}":
		return strconv.Itoa(int(c.Peer.Port())), true
	case "${zone}":
		return c.Zone, true
	case "${listener}":
		return c.Listener, true
	case "${listener_id}":
		return listenerID(c), true
	case "${proto_name}":
		return c.ProtoName, true
	case "${proto_ver}":
		return strconv.Itoa(int(c.ProtoVer)), true
	}
	if inner, ok := strings.CutPrefix(name, attribute); ok {
		return c.Attributes.Get(strings.TrimSuffix(inner, "}"))
	}
	return "", false
}

// translatedName matches the names that the translation gives to the listeners that are called external or internal in EMQX.
var translatedName = lazyregexp.New(`^emqx_(external|internal)_[0-9a-f]{4}$`)

// listenerID returns the name of a client's listener as EMQX writes it, such as tcp:default.
func listenerID(c *engine.ClientInfo) string {
	name := translatedName().ReplaceAllString(c.Listener, "$1")
	if c.Listener == "external" {
		name = "default"
	}
	return strings.TrimPrefix(c.Protocol, "mqtt:") + ":" + name
}
