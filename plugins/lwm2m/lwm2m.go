// Package lwm2m is the gateway for OMA Lightweight M2M. A device that registers becomes a client of the engine. JSON
// commands published to its topic become CoAP requests, and its responses are published as JSON.
//
// Package coapnet provides the transport, and all code here runs under the lock of its Endpoint. Package object encodes
// and decodes resource values.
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
		Name:        addresses.Plugin,
		Description: "EMQ X LwM2M Gateway",
		Keys:        keys(),
		New: func() plugins.Plugin {
			return &gateway{devices: map[deviceKey]*device{}, locations: map[string]*device{}, proven: map[string]*device{}}
		},

		NoAccessControl: true,
	}
}

type gateway struct {
	settings
	net       coapnet.Endpoint
	objects   *object.Definitions
	devices   map[deviceKey]*device
	locations map[string]*device // the registered devices, by location
	proven    map[string]*device // the registered devices that DTLS has authenticated, by stored name
	tenants   tenants
}

type deviceKey struct {
	endpoint string
	identity coapnet.Identity
}

func (g *gateway) Start(_ context.Context, env plugins.Env) (err error) {
	if g.settings, err = readSettings(env.Config); err != nil {
		return err
	}
	g.objects, g.tenants = object.Core(), readTenants(env)
	if dir := env.Config.Path("lwm2m.xml_dir"); dir != "" {
		switch objects, err := object.Load(dir); {
		case errors.Is(err, fs.ErrNotExist): // EMQ's file names a directory that has only the built-in objects
			env.Logger.Error("lwm2m.xml_dir does not exist: only the built-in objects are defined", "err", err)
		case err != nil:
			return fmt.Errorf("lwm2m.xml_dir: %w", err)
		default:
			g.objects = objects
		}
	}
	return g.net.Listen(env, addresses, g.handle)
}

func (g *gateway) Stop(context.Context) error { return g.net.Close() }

// handle serves the registration interface and the Send operation.
func (g *gateway) handle(r *coapnet.Request) {
	root, location, _ := strings.Cut(strings.Trim(strings.Join(r.Strings(message.URIPath), "/"), "/"), "/")
	switch d := g.locations[location]; {
	case r.Code == codes.GET && root == ".well-known" && location == "core":
		r.Describe(coapnet.NewMessage(codes.Content, []byte("</rd>")).WithFormat(message.AppLinkFormat))
	case root == "dp" && location == "" && r.Code == codes.POST:
		g.handleSend(r)
	case root != "rd":
		r.Answer(codes.NotFound)
	case location == "" && r.Code == codes.POST:
		g.register(r)
	case location == "", r.Code != codes.POST && r.Code != codes.PUT && r.Code != codes.DELETE:
		r.Answer(codes.MethodNotAllowed)
	case d == nil:
		r.Answer(codes.NotFound)
	case d.identity != r.Peer.Identity():
		r.Answer(codes.Forbidden)
	default:
		d.client.Admit(r, d.connectPacket(d.lifetime), func() { d.handleUpdate(r) })
	}
}

func (g *gateway) register(r *coapnet.Request) {
	reg, err := g.defaults().updatedBy(r, g)
	if name := g.tenants.provenName(r.Peer.Identity()); reg.v11 && reg.index("ep") < 0 && name != "" { // LwM2M 1.1 lets DTLS name the device
		reg.parameters = append(reg.parameters, "ep="+name)
	}
	key := deviceKey{reg.parameter("ep"), r.Peer.Identity()}
	if err == nil {
		err = checkEndpoint(key.endpoint)
	}
	switch {
	case err != nil:
		r.Refuse(codes.BadRequest, err.Error())
	case !knownVersion(reg.parameter("lwm2m")):
		r.Refuse(codes.PreconditionFailed, "lwm2m must be 1.0 or 1.1")
	case !g.mayUseEndpoint(key):
		r.Peer.Drop("identity")
		r.Refuse(codes.Forbidden, "ep does not match the key or certificate")
	default:
		d := g.devices[key]
		if d == nil {
			d = &device{g: g, deviceKey: key, registration: reg.registration, origin: r.Peer.Addr()}
			d.storedName = g.tenants.storedName(key)
			d.client, g.devices[key] = g.net.NewClient(d), d
			g.evictUnproven(d)
		}
		d.client.Admit(r, d.connectPacket(reg.lifetime), func() { d.register(r, reg) })
	}
}

// evictUnproven makes room for an authenticated device whose endpoint name is not its identity. The engine would not let
// it take over the session of an unauthenticated device with that name.
func (g *gateway) evictUnproven(d *device) {
	if d.identity.Name == "" || d.MayTakeOver() {
		return
	}
	for _, unproven := range []coapnet.Identity{{}, {Secure: true}} {
		if other := g.devices[deviceKey{d.endpoint, unproven}]; other != nil && other.location != "" && other.storedName == d.storedName {
			other.retire("an authenticated device has registered the name", other.client.Discard)
		}
	}
}

// mayUseEndpoint reports whether a DTLS identity may register an endpoint name. A name that belongs to a pre-shared key
// or to an authenticated device cannot be used with another identity. This check knows only the devices of this node;
// the engine protects the sessions of the whole cluster.
func (g *gateway) mayUseEndpoint(k deviceKey) bool {
	if g.tenants.provenName(k.identity) == k.endpoint || k.identity.Name == k.endpoint {
		return true
	}
	if d := g.proven[g.tenants.storedName(k)]; d != nil && d.identity != k.identity {
		return false
	}
	return !(g.matchEndpoint && k.identity.Name != "") && !g.net.HasKey(g.tenants.identityFor(k))
}

// newLocation returns an unused location with 60 random bits. It is short because constrained devices have little room
// to store it.
func (g *gateway) newLocation() string {
	for {
		if location := strings.ToLower(rand.Text()[:12]); g.locations[location] == nil {
			return location
		}
	}
}
