package websocket

import (
	"net/netip"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/transport"
)

// Forwarding says what an HTTP proxy tells of the clients that it passes on, and which
// proxies are believed. Anybody can send such a header; what counts is who wrote it.
type Forwarding struct {
	// Address is the header with the addresses of the client and of the proxies behind it
	// (X-Forwarded-For), each written by the next one, or Forwarded as in RFC 7239. ""
	// believes nobody.
	Address string
	// Port is the header with the client's port; "" means that it stands in Address, if anywhere.
	Port string
	// Trusted are the addresses of the proxies that are believed; none: nobody is.
	Trusted transport.Access
	// Ignored is called for a request that carries an address in a header which is not
	// believed. Nil: nobody is told. It must not wait.
	Ignored func(peer netip.AddrPort, header, value string)
}

// known are the headers by which proxies usually tell the address of a client.
var known = []string{"X-Forwarded-For", "Forwarded", "X-Real-Ip", "X-Client-Ip", "True-Client-Ip", "Cf-Connecting-Ip"}

// forwarded collects the headers of one request.
type forwarded struct {
	o                *Forwarding
	addresses, ports []string
	other, otherText string // the first header that nobody has asked for
}

// header looks at one line of the request.
func (f *forwarded) header(key, value string) {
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
		for _, k := range known {
			if strings.EqualFold(key, k) {
				f.other, f.otherText = k, value
			}
		}
	}
}

// client returns whom a request is from that came from peer. ok is false when a proxy that
// is believed has written something else than an address: nobody knows then whose rights
// the client has, and it is not to get those of the proxy.
//
// Each proxy appends whom it has the request from, so the last entry is as good as the
// peer, the one before as good as the last, and so on: the first address from the right that
// is no proxy of ours is the client. What stands to the left of it anybody can have written.
func (f *forwarded) client(peer netip.AddrPort) (client netip.AddrPort, ok bool) {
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
		if next.Port() == 0 { // that of the connection is in the log of the proxy, too
			next = netip.AddrPortFrom(next.Addr(), peer.Port())
		}
		client = next
	}
	switch {
	case f.o.Ignored == nil || n > 0 && f.trusts(peer.Addr()):
	case n > 0:
		f.o.Ignored(peer, f.o.Address, strings.Join(f.addresses, ","))
	case f.other != "":
		f.o.Ignored(peer, f.other, f.otherText)
	}
	return client, true
}

func (f *forwarded) trusts(a netip.Addr) bool { return len(f.o.Trusted) > 0 && f.o.Trusted.Allows(a) }

// parseEntry reads an address as proxies write it: with a port or without, IPv6 in
// brackets or not, maybe in quotes.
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

// forParameters are the values of for= in a Forwarded header, "" for an element without
// one. No comma or semicolon can stand in an address, so those in quotes do not matter.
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
