// Package lwm2m is the gateway for OMA Lightweight M2M: a device that registers becomes a client of the engine, commands
// in JSON on its topic become requests of CoAP, and what it answers is published. Package coapnet carries them, and has
// the one lock; package object knows the formats of values.
package lwm2m

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/plgd-dev/go-coap/v3/message"
	"github.com/plgd-dev/go-coap/v3/message/codes"

	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/coapnet"
	"github.com/lacewing-mqtt/lacewing/plugins/lwm2m/internal/object"
)

// Descriptor describes the plugin.
func Descriptor() plugins.Descriptor {
	return plugins.Descriptor{
		Name: addresses.Plugin,
		V2:   plugins.Listing{Version: "0.1", Description: "LWM2M Gateway"},
		V3:   plugins.Listing{Version: "3.0", Description: "EMQ X LwM2M Gateway"},
		Keys: keys(),
		New: func() plugins.Plugin {
			return &gateway{devices: map[deviceKey]*device{}, locations: map[string]*device{}, proven: map[string]*device{}}
		},
	}
}

type gateway struct {
	settings
	net       coapnet.Endpoint
	objects   *object.Definitions
	devices   map[deviceKey]*device
	locations map[string]*device // those that are registered
	proven    map[string]*device // of these, by endpoint name, those with a name that DTLS has proven
}

type deviceKey struct {
	endpoint string
	identity coapnet.Identity
}

func (g *gateway) Start(_ context.Context, env plugins.Env) (err error) {
	if g.settings, err = readSettings(env.Config); err != nil {
		return err
	}
	g.objects = object.Core()
	if dir := env.Config.Path("lwm2m.xml_dir"); dir != "" {
		switch objects, err := object.Load(dir); {
		case errors.Is(err, fs.ErrNotExist): // EMQ's file names one, which has no more than is built in
			env.Logger.Error("lwm2m.xml_dir is not there: only the objects 0 to 7 have types", "err", err)
		case err != nil:
			return fmt.Errorf("lwm2m.xml_dir: %w", err)
		default:
			g.objects = objects
		}
	}
	return g.net.Listen(env, addresses, g.handle)
}

func (g *gateway) Stop(context.Context) error { return g.net.Close() }

// handle serves the registration interface.
func (g *gateway) handle(r *coapnet.Request) {
	root, location, _ := strings.Cut(strings.Trim(strings.Join(r.Strings(message.URIPath), "/"), "/"), "/")
	switch d := g.locations[location]; {
	case r.Code == codes.GET && root == ".well-known" && location == "core":
		r.Describe(coapnet.NewMessage(codes.Content, []byte("</rd>")).WithFormat(message.AppLinkFormat))
	case root != "rd":
		r.Answer(codes.NotFound)
	case location == "" && r.Code == codes.POST:
		g.register(r)
	case location == "", r.Code != codes.POST && r.Code != codes.PUT && r.Code != codes.DELETE:
		r.Answer(codes.MethodNotAllowed)
	case d != nil && d.identity == r.Peer.Identity():
		d.client.Admit(r, d.connectPacket(d.lifetime), func() { d.handleUpdate(r) })
	case r.Peer.HasClient():
		r.Answer(codes.NotFound)
	default:
		r.Answer(codes.Forbidden)
	}
}

func (g *gateway) register(r *coapnet.Request) {
	reg, err := g.defaults().updatedBy(r, &g.settings)
	key := deviceKey{reg.parameter("ep"), r.Peer.Identity()}
	if err == nil {
		err = checkEndpoint(key.endpoint)
	}
	switch {
	case err != nil:
		r.Refuse(codes.BadRequest, err.Error())
	case !knownVersion(reg.parameter("lwm2m")):
		r.Refuse(codes.PreconditionFailed, "lwm2m is not 1.0 or 1.1")
	case !g.mayUseEndpoint(key):
		r.Peer.Drop("identity")
		r.Refuse(codes.Forbidden, "ep is not that of the key or certificate")
	default:
		d := g.devices[key]
		if d == nil {
			d = &device{g: g, deviceKey: key}
			d.client, g.devices[key] = g.net.NewClient(d), d
		}
		d.client.Admit(r, d.connectPacket(reg.lifetime), func() { d.register(r, reg) })
	}
}

// mayUseEndpoint reports whether an identity may have an endpoint name. A name that DTLS proves is not to be had without it.
func (g *gateway) mayUseEndpoint(k deviceKey) bool {
	if k.identity.Name == k.endpoint {
		return true
	}
	if d := g.proven[k.endpoint]; d != nil && d.identity != k.identity {
		return false
	}
	return !(g.matchEndpoint && k.identity.Name != "") && !g.net.HasKey(k.endpoint)
}

// newLocation makes one of 60 random bits: small devices have little room for it.
func (g *gateway) newLocation() string {
	for {
		if location := strings.ToLower(rand.Text()[:12]); g.locations[location] == nil {
			return location
		}
	}
}
