// Package forwarded determines the address of a client behind HTTP proxies.
package forwarded

import (
	"net/netip"
	"strconv"
	"strings"
)

// Policy configures how the address of a client behind an HTTP proxy is determined. Any client can send a
// forwarding header, so the header counts only if it comes from a trusted proxy.
type Policy struct {
	// Address is the name of the header that lists the client and the proxies, such as X-Forwarded-For or Forwarded
	// (RFC 7239). If it is "", all such headers are ignored.
	Address string
	// Port is the name of the header with the client's port. If it is "", a port in the Address header is used.
	Port string
	// Trusts reports whether an address belongs to a trusted proxy. If it is nil, no proxy is trusted.
	Trusts func(netip.Addr) bool
	// Ignored, if not nil, is called for a request whose forwarding header is not used. It must not block.
	Ignored func(peer netip.AddrPort, header, value string)
}

// commonHeaders are the headers in which proxies usually pass on the client's address.
var commonHeaders = []string{"X-Forwarded-For", "Forwarded", "X-Real-Ip", "X-Client-Ip", "True-Client-Ip", "Cf-Connecting-Ip"}

// Headers collects the forwarding headers of one request.
type Headers struct {
	o                 *Policy
	addresses, ports  []string
	other, otherValue string // the first of commonHeaders that is present but not configured
}

// NewHeaders returns an empty collection to which the policy applies.
func (p *Policy) NewHeaders() Headers { return Headers{o: p} }

// Add processes one request header.
func (f *Headers) Add(key, value string) {
	switch {
	case f.o.Address != "" && strings.EqualFold(key, f.o.Address):
		if strings.EqualFold(key, "Forwarded") {
			f.addresses = append(f.addresses, forParameters(value)...)
		} else {
			for entry := range strings.SplitSeq(value, ",") {
				if strings.TrimSpace(entry) != "" {
					f.addresses = append(f.addresses, entry)
				}
			}
		}
	case f.o.Port != "" && strings.EqualFold(key, f.o.Port):
		f.ports = append(f.ports, strings.Split(value, ",")...)
	case f.other == "":
		for _, k := range commonHeaders {
			if strings.EqualFold(key, k) {
				f.other, f.otherValue = k, value
			}
		}
	}
}

// Client returns the address of the client whose request arrived from peer. ok is false if a trusted proxy sent
// something that is not an address. The client is then unknown, and must not get the proxy's permissions.
//
// Each proxy appends the address that it received the request from, so an entry can be trusted only if the hop to its
// right is trusted. The client is the rightmost entry that is not a trusted proxy. Entries further left may be forged.
func (f *Headers) Client(peer netip.AddrPort) (client netip.AddrPort, ok bool) {
	client = peer
	n := len(f.addresses)
	for i := range n {
		if !f.trusts(client.Addr()) {
			break
		}
		next, good := parseEntry(f.addresses[n-1-i])
		if !good {
			if i == 0 && f.o.Ignored != nil {
				f.o.Ignored(peer, f.o.Address, f.addresses[n-1])
			}
			return client, i > 0
		}
		if port := len(f.ports) - 1 - i; port >= 0 {
			if p, err := strconv.ParseUint(strings.TrimSpace(f.ports[port]), 10, 16); err == nil {
				next = netip.AddrPortFrom(next.Addr(), uint16(p))
			}
		}
		if next.Port() == 0 { // use the connection's port, which the proxy's log also shows
			next = netip.AddrPortFrom(next.Addr(), peer.Port())
		}
		client = next
	}
	switch {
	case f.o.Ignored == nil || n > 0 && f.trusts(peer.Addr()):
	case n > 0:
		f.o.Ignored(peer, f.o.Address, strings.Join(f.addresses, ","))
	case f.other != "":
		f.o.Ignored(peer, f.other, f.otherValue)
	}
	return client, true
}

// Any reports whether the request has a forwarding header, trusted or not.
func (f *Headers) Any() bool { return len(f.addresses) > 0 || f.other != "" }

func (f *Headers) trusts(a netip.Addr) bool { return f.o.Trusts != nil && f.o.Trusts(a) }

// parseEntry parses an address as proxies write it. The port, the brackets around IPv6 and quotes are optional.
func parseEntry(s string) (netip.AddrPort, bool) {
	s = strings.Trim(strings.TrimSpace(s), `"`)
	if a, err := netip.ParseAddrPort(s); err == nil {
		return netip.AddrPortFrom(a.Addr().Unmap().WithZone(""), a.Port()), true
	}
	if inner, ok := strings.CutPrefix(s, "["); ok {
		s, _ = strings.CutSuffix(inner, "]")
	}
	a, err := netip.ParseAddr(s)
	return netip.AddrPortFrom(a.Unmap().WithZone(""), 0), err == nil
}

// forParameters returns the for= value of each element of a Forwarded header, or "" for an element that has none.
// An address cannot contain a comma or a semicolon, so quoting can be ignored when splitting.
func forParameters(value string) (out []string) {
	for element := range strings.SplitSeq(value, ",") {
		address := ""
		for pair := range strings.SplitSeq(element, ";") {
			if name, v, ok := strings.Cut(pair, "="); ok && strings.EqualFold(strings.TrimSpace(name), "for") {
				address = v
			}
		}
		out = append(out, address)
	}
	return out
}
