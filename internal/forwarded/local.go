package forwarded

import (
	"net/http"
	"net/netip"

	"github.com/lacewing-mqtt/lacewing/internal/ipaddr"
)

// LocalProxy is the policy of the HTTP listeners, which believe only a reverse proxy on this machine.
var LocalProxy = Policy{Address: "X-Forwarded-For", Trusts: netip.Addr.IsLoopback}

// Caller returns the address of a request's caller under [LocalProxy]. If the proxy names no valid address, that is the proxy's
// own. A unix socket has no address. The result identifies a caller, and must not grant rights if [IsProxied] is true.
func Caller(r *http.Request) netip.Addr {
	peer, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil {
		return netip.Addr{}
	}
	headers := LocalProxy.NewHeaders()
	for _, value := range r.Header[LocalProxy.Address] {
		headers.Add(LocalProxy.Address, value)
	}
	client, _ := headers.Client(peer)
	return ipaddr.Plain(client.Addr())
}

// IsProxied reports whether a request claims to have passed through a reverse proxy.
func IsProxied(r *http.Request) bool {
	return r.Header["X-Forwarded-For"] != nil || r.Header["Forwarded"] != nil || r.Header["X-Real-Ip"] != nil
}
