// Package coap is the CoAP gateway. Each device is a client of the engine. Requests under /mqtt and /ps publish and
// subscribe for that client, and the messages it receives become observe notifications.
//
// Package coapnet provides the transport. All code here runs under the lock of its Endpoint.
package coap

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strings"
	"time"

	"github.com/plgd-dev/go-coap/v3/message"
	"github.com/plgd-dev/go-coap/v3/message/codes"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/coapnet"
)

var addresses = coapnet.Addresses{Plugin: "coap", Title: "CoAP", Under: "coap"}

// Descriptor describes the plugin.
func Descriptor() plugins.Descriptor {
	keys := addresses.Keys(
		config.Key{
			Name: "coap.keepalive", Type: config.Duration, Bare: time.Second, Default: "120s", Min: 1000,
			Doc: "Interval within which a device must send a request, an acknowledgment or, while it observes, a ping. After 1.5 times this interval without one, the device is disconnected and its observations end.",
		},
		config.Key{
			Name: "coap.ps.max_size", Type: config.Bytesize, Default: "64MB", Min: 1 << 10,
			Doc: "Maximum memory for the topics under /ps and their last values. At the limit, the least recently written topics are removed.",
		},
	)
	keys[0].Aliases = append(keys[0].Aliases, "coap.server") // the name of the port key in EMQ 2.0
	return plugins.Descriptor{
		Name:        addresses.Plugin,
		Description: "EMQ X CoAP Gateway",
		Keys:        keys,
		New:         func() plugins.Plugin { return &gateway{devices: map[deviceKey]*device{}, observers: observers{}} },

		NoAccessControl: true,
	}
}

type gateway struct {
	net       coapnet.Endpoint
	keepAlive time.Duration
	devices   map[deviceKey]*device
	observers observers
	topics    topics
	engine    *engine.Engine
}

// deviceKey is a digest of a device's credentials. It excludes the address, which may change.
type deviceKey [sha256.Size]byte

func (g *gateway) Start(_ context.Context, env plugins.Env) error {
	g.keepAlive, g.topics.maxSize = env.Config.Duration("coap.keepalive"), env.Config.Bytes("coap.ps.max_size")
	g.engine, g.net.Pinged = env.Engine, g.observers.pinged
	return g.net.Listen(env, addresses, g.handle)
}

func (g *gateway) Stop(context.Context) error { return g.net.Close() }

// escapes decodes the percent-escapes that some clients leave in their Uri-Path options.
var escapes = strings.NewReplacer("%2F", "/", "%2f", "/", "%2B", "+", "%2b", "+", "%23", "#")

func (g *gateway) handle(r *coapnet.Request) {
	root, name, _ := strings.Cut(strings.Join(r.Strings(message.URIPath), "/"), "/")
	name = escapes.Replace(name)
	var serve func(*device, *coapnet.Request, string)
	switch {
	case root == ".well-known" && name == "core":
		if r.Code == codes.GET {
			r.Describe(coapnet.NewMessage(codes.Content, []byte("</mqtt>,</ps>")).WithFormat(message.AppLinkFormat))
			return
		}
	case root == "mqtt":
		serve = mqttMethods[r.Code]
	case root == "ps":
		serve = psMethods[r.Code]
	default:
		r.Answer(codes.NotFound)
		return
	}
	connect := credentials(r)
	switch {
	case serve == nil:
		r.Answer(codes.MethodNotAllowed)
	case connect.ClientID == "":
		r.Refuse(codes.BadRequest, "c=CLIENTID required")
	case !packet.ValidText(connect.ClientID) || !packet.ValidText(connect.Username) || !packet.ValidText(name):
		r.Refuse(codes.BadRequest, "invalid UTF-8")
	default:
		d := g.device(r.Peer.Identity(), connect)
		connect.KeepAlive = uint16(min(g.keepAlive/time.Second, 1<<16-1))
		d.client.Admit(r, connect, func() {
			d.renewKeepAlive()
			serve(d, r, name)
			d.resume()
		})
	}
}

// credentials reads the query parameters c (client ID), u (username) and p (password).
func credentials(r *coapnet.Request) (connect packet.Connect) {
	for _, parameter := range r.Strings(message.URIQuery) {
		switch name, value, _ := strings.Cut(parameter, "="); name {
		case "c":
			connect.ClientID = value
		case "u":
			connect.Username, connect.HasUsername = value, true
		case "p":
			connect.Password, connect.HasPassword = []byte(value), true
		}
	}
	return connect
}

// device returns the device with these credentials, and creates it if necessary.
func (g *gateway) device(id coapnet.Identity, h packet.Connect) *device {
	key := sha256.Sum256(fmt.Appendf(nil, "%t%q%q%t%q%t%q", id.Secure, id.Name, h.ClientID, h.HasUsername, h.Username, h.HasPassword, h.Password))
	d := g.devices[key]
	if d == nil {
		d = &device{g: g, key: key}
		d.client, g.devices[key] = g.net.NewClient(d), d
	}
	return d
}

// mqttMethods holds the handlers for requests under /mqtt.
var mqttMethods = map[codes.Code]func(*device, *coapnet.Request, string){codes.GET: (*device).get, codes.PUT: (*device).put}

// get starts or cancels an observation. Without the Observe option, it only renews the keep-alive.
func (d *device) get(r *coapnet.Request, filter string) {
	if d.nextBlock(r, filter) {
		return
	}
	observe, observing := r.Uint(message.Observe)
	if _, _, _, valid := topic.ParseShare(filter); observing && !valid {
		r.Refuse(codes.BadRequest, "invalid topic filter")
		return
	}
	if observing && observe == 0 {
		if accept, ok := r.Uint(message.Accept); ok && accept != uint32(message.AppOctets) { // RFC 7252, 5.10.4
			r.Answer(codes.NotAcceptable)
			return
		}
		d.observe(r, filter, "", coapnet.NewMessage(codes.Content, nil).WithFormat(message.AppOctets))
		return
	}
	if observing {
		d.cancelFor(r, filter)
	}
	r.Answer(codes.Content)
}

func (d *device) put(r *coapnet.Request, name string) {
	if d.checkTopicName(r, name) {
		d.publish(r, name, func() { r.Answer(codes.Changed) })
	}
}

// publish publishes the payload of r and calls then. If that fails, it answers r with the error. A message that the
// access rules deny is still passed to the engine, which counts it and applies acl_deny_action.
func (d *device) publish(r *coapnet.Request, name string, then func()) {
	if d.g.net.IsConfirmed(r.Message) {
		d.client.PublishConfirmed(name, r.Payload, onSuccess(r, then))
		return
	}
	d.client.May(engine.ActionPublish, name, func(denied codes.Code) {
		d.client.Publish(name, r.Payload, onSuccess(r, func() { onSuccess(r, then)(denied) }))
	})
}

// checkTopicName reports whether name is a valid topic name within the limits of the device's zone. If it is not, it
// answers r with an error.
func (d *device) checkTopicName(r *coapnet.Request, name string) bool {
	if !d.client.TopicFits(name) {
		r.Refuse(codes.BadRequest, "invalid topic name")
		return false
	}
	return true
}

// onSuccess returns a callback that calls then if the code is codes.Empty, and otherwise answers r with the code.
func onSuccess(r *coapnet.Request, then func()) func(codes.Code) {
	return func(code codes.Code) {
		if code != codes.Empty {
			r.Answer(code)
			return
		}
		then()
	}
}
