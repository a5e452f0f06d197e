package listen

import (
	"errors"
	"net"
	"syscall"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/node/internal/startup"
)

// transportOptions converts the configuration of a listener to its socket options. key is the prefix of the
// listener's configuration keys.
func (s *Set) transportOptions(name, key string, l config.Listener) (transport.ListenOptions, error) {
	o := transport.ListenOptions{
		Name:          name,
		Address:       l.Address,
		IPv6Only:      l.IPv6Only,
		ProxyProtocol: l.ProxyProtocol,
		ProxyTimeout:  l.ProxyProtocolTimeout,
		Access:        allowByDefault(l.Access),
		Refused:       s.connectionLimitLogger(name, key, l),
		KeepAlive:     transport.KeepAlive{Off: l.KeepAlive.Probes == 0, Idle: l.KeepAlive.Idle, Interval: l.KeepAlive.Interval, Probes: l.KeepAlive.Probes},
		Backlog:       l.Backlog,
		ReceiveBuffer: int(l.ReceiveBuffer),
		SendBuffer:    int(l.SendBuffer),
	}
	if l.TLS != nil {
		t, err := s.o.Certs.Resolve(key, *l.TLS)
		if err != nil {
			return o, err
		}
		o.TLS, o.HandshakeTimeout = &t, l.TLS.HandshakeTimeout
	}
	return o, nil
}

// engineOptions converts the configuration of a bound listener to its engine options.
func engineOptions(l config.Listener, bound net.Addr) engine.ListenerOptions {
	return engine.ListenerOptions{
		Name:               l.Name,
		Protocol:           "mqtt:" + l.Type,
		Address:            displayAddress(l.Address, bound),
		Acceptors:          l.Acceptors,
		MaxConnections:     l.MaxConnections,
		MaxConnRate:        l.MaxConnRate,
		Zone:               l.Zone,
		Mountpoint:         l.Mountpoint,
		Tenant:             l.Tenant,
		ByteLimit:          engine.RateLimit{Rate: l.ByteRate, Burst: float64(l.ByteBurst)},
		PeerCertAsUsername: engine.PeerCertUse(l.PeerCertAsUsername),
		PeerCertLogin:      l.PeerCertLogin && l.CheckCertLogin() == nil,
		UseFirstCommonName: l.UseFirstCommonName,
		RequireUsername:    l.RequireUsername,
		PrivateCA:          l.VerifiesClients(),
	}
}

// ipRules converts IP address rules to the form of package transport.
func ipRules(rules []config.AccessRule) (a transport.Access) {
	for _, r := range rules {
		a = append(a, transport.AccessRule{Allow: r.Allow, Prefix: r.Net})
	}
	return a
}

// allowByDefault is like ipRules, but allows an address that no rule matches.
func allowByDefault(rules []config.AccessRule) transport.Access {
	if len(rules) == 0 {
		return nil
	}
	return append(ipRules(rules), transport.AccessRule{Allow: true})
}

// openError explains why a listener could not be opened. Its exit code tells a bind failure from invalid options.
func openError(name, address string, err error) error {
	_, network := errors.AsType[*net.OpError](err)
	_, system := errors.AsType[syscall.Errno](err)
	_, lookup := errors.AsType[*net.DNSError](err)
	if network || system || lookup {
		return startup.ListenError(name, address, err)
	}
	return &startup.Error{What: "listener " + name + " cannot be opened", Err: err, Code: startup.ExitConfig}
}
