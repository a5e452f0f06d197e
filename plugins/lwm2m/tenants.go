package lwm2m

import (
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/certname"
	"github.com/lacewing-mqtt/lacewing/internal/tenantname"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/coapnet"
)

// tenants predicts the tenant that the engine will give a device, so that the same endpoint name can exist in each tenant.
type tenants struct {
	engine        *engine.Engine
	plain, secure string // the tenants of the two listeners
	byIdentity    bool   // a DTLS identity becomes the username, whose prefix then names the tenant
}

func readTenants(env plugins.Env) tenants {
	cfg := env.Config
	t := tenants{engine: env.Engine, plain: cfg.String("lwm2m.opts.tenant"), secure: cfg.String("lwm2m.dtls.tenant")}
	use := engine.PeerCertUse(cfg.String("lwm2m.dtls.peer_cert_as_username"))
	t.byIdentity = t.secure == "" && (use == engine.PeerCertCommonName || certname.IsAltKind(string(use)) ||
		use == engine.PeerCertNone && cfg.Bool("lwm2m.dtls.peer_cert_login"))
	return t
}

// named returns the tenant whose prefix an identity has, or "".
func (t tenants) named(id coapnet.Identity) string {
	if name := tenantname.Prefix(id.Name); t.byIdentity && t.engine.HasTenant(name) {
		return name
	}
	return ""
}

// provenName returns the endpoint name that an identity proves.
func (t tenants) provenName(id coapnet.Identity) string { return tenantname.Trim(t.named(id), id.Name) }

func (t tenants) of(id coapnet.Identity) string {
	switch {
	case !id.Secure:
		return t.plain
	case t.secure != "":
		return t.secure
	}
	return t.named(id)
}

// storedName returns the client ID under which the engine stores a device.
func (t tenants) storedName(k deviceKey) string { return tenantname.Add(t.of(k.identity), k.endpoint) }

// identityFor returns the DTLS identity that would prove the device's stored name, or "" if none can.
func (t tenants) identityFor(k deviceKey) string {
	switch {
	case t.of(k.identity) == t.secure:
		return k.endpoint
	case t.byIdentity:
		return t.storedName(k)
	}
	return ""
}
