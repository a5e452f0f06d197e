package transport

import (
	"bytes"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"net/netip"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// ErrProxyHeader means that a connection to a listener with PROXY protocol did
// not begin with a well-formed header of version 1 or 2.
var ErrProxyHeader = errors.New("malformed PROXY protocol header")

const (
	proxyV1Max  = 107                     // longest version 1 line in bytes, including CR LF
	proxyV2Max  = proxyV2Head + 1<<16 - 1 // longest version 2 header in bytes; certificates make it long
	proxyV2Head = 16
)

// The version 2 TLV types that the parser reads.
const (
	proxySSL     = 0x20 // a flags byte, four bytes that are 0 if the client certificate was verified, and sub-TLVs
	proxySSLName = 0x22 // sub-TLV: the common name
	proxySSLCert = 0x28 // sub-TLV: the certificate in DER format
)

// proxyCertFlags are the flags of proxySSL for a client certificate, in this connection or in the TLS session that it resumes.
const proxyCertFlags = 0x02 | 0x04

var proxyV2Sign = []byte("\r\n\r\n\x00\r\nQUIT\n")

// A proxyHeader is a load balancer's description of a connection that it forwards.
type proxyHeader struct {
	// local means that the socket's own addresses apply. It is set for connections from the proxy itself, such as
	// health checks, and for protocols other than TCP over IP.
	local    bool
	src, dst netip.AddrPort
	cert     *engine.PeerCert // the client certificate that the load balancer verified, or nil
	endsTLS  bool             // see engine.ConnInfo.ProxyEndsTLS
	sawCert  bool             // see engine.ConnInfo.ProxySawCert
}

// applyTo copies the addresses and the certificate from h to info.
func (h *proxyHeader) applyTo(info *engine.ConnInfo) {
	if !h.local {
		info.Peer, info.Local = h.src, h.dst
	}
	info.PeerCert = h.cert
	info.Proxied, info.ProxyEndsTLS, info.ProxySawCert = true, h.endsTLS, h.sawCert
}

// parseProxy parses a PROXY protocol header, version 1 or 2, at the start of p. used is its length, or 0 while the
// header is incomplete. The parser reads nothing beyond the header, which is at most proxyV2Max bytes long.
func parseProxy(p []byte) (h proxyHeader, used int, err error) {
	n := min(len(p), len(proxyV2Sign))
	switch {
	case bytes.Equal(p[:n], proxyV2Sign[:n]):
		if len(p) < proxyV2Head {
			return h, 0, nil
		}
		return parseProxyV2(p)
	case strings.HasPrefix("PROXY ", string(p[:min(len(p), 6)])):
		return parseProxyV1(p)
	}
	return h, 0, ErrProxyHeader
}

func parseProxyV1(p []byte) (h proxyHeader, used int, err error) {
	end := bytes.IndexByte(p[:min(len(p), proxyV1Max)], '\n')
	if end < 0 {
		if len(p) >= proxyV1Max {
			return h, 0, ErrProxyHeader
		}
		return h, 0, nil
	}
	line, ok := strings.CutSuffix(string(p[:end]), "\r")
	if !ok {
		return h, 0, ErrProxyHeader
	}
	f := strings.Split(line, " ")
	if len(f) >= 2 && f[1] == "UNKNOWN" {
		return proxyHeader{local: true}, end + 1, nil // the rest of the line must be ignored
	}
	if len(f) != 6 || f[1] != "TCP4" && f[1] != "TCP6" {
		return h, 0, ErrProxyHeader
	}
	addr := func(ip, port string) (netip.AddrPort, bool) {
		a, err := netip.ParseAddr(ip)
		n, err2 := strconv.ParseUint(port, 10, 16)
		ok := err == nil && err2 == nil && a.Is4() == (f[1] == "TCP4") && a.Zone() == "" && strconv.FormatUint(n, 10) == port
		return netip.AddrPortFrom(a.Unmap(), uint16(n)), ok
	}
	src, ok1 := addr(f[2], f[4])
	dst, ok2 := addr(f[3], f[5])
	if !ok1 || !ok2 {
		return h, 0, ErrProxyHeader
	}
	return proxyHeader{src: src, dst: dst}, end + 1, nil
}

func parseProxyV2(p []byte) (h proxyHeader, used int, err error) {
	version, command, family := p[12]>>4, p[12]&0x0f, p[13]
	used = proxyV2Head + int(binary.BigEndian.Uint16(p[14:]))
	if version != 2 || command > 1 || used > proxyV2Max {
		return h, 0, ErrProxyHeader
	}
	if len(p) < used {
		return h, 0, nil
	}
	if command == 0 { // LOCAL: the body must be skipped
		return proxyHeader{local: true}, used, nil
	}
	body := p[proxyV2Head:used]
	size := 0 // length of the address block, which the TLVs follow
	switch family {
	case 0x00: // unspecified
	case 0x11, 0x12: // TCP and datagrams over IPv4
		size = 12
	case 0x21, 0x22: // over IPv6
		size = 36
	case 0x31, 0x32: // Unix sockets
		size = 216
	default:
		return h, 0, ErrProxyHeader
	}
	h.local = family != 0x11 && family != 0x21 // the header has no TCP address
	if len(body) < size {
		if h.local {
			return h, used, nil
		}
		return h, 0, ErrProxyHeader
	}
	switch family {
	case 0x11:
		h.src = netip.AddrPortFrom(netip.AddrFrom4([4]byte(body[0:4])), binary.BigEndian.Uint16(body[8:]))
		h.dst = netip.AddrPortFrom(netip.AddrFrom4([4]byte(body[4:8])), binary.BigEndian.Uint16(body[10:]))
	case 0x21:
		h.src = netip.AddrPortFrom(netip.AddrFrom16([16]byte(body[0:16])).Unmap(), binary.BigEndian.Uint16(body[32:]))
		h.dst = netip.AddrPortFrom(netip.AddrFrom16([16]byte(body[16:32])).Unmap(), binary.BigEndian.Uint16(body[34:]))
	}
	ssl := tlvOf(body[size:], proxySSL)
	h.endsTLS = len(ssl) >= 5 && ssl[0] != 0
	if isVerified := len(ssl) >= 5 && binary.BigEndian.Uint32(ssl[1:]) == 0; isVerified {
		h.cert, h.sawCert = proxyCert(ssl[5:]), ssl[0]&proxyCertFlags != 0
	}
	return h, used, nil
}

// proxyCert returns the client certificate described in the sub-TLVs of proxySSL, or nil. Most
// load balancers send only the common name, which then also serves as the distinguished name, as in EMQ.
func proxyCert(tlvs []byte) *engine.PeerCert {
	if der := tlvOf(tlvs, proxySSLCert); der != nil {
		if cert, err := x509.ParseCertificate(der); err == nil {
			return peerCertOf(cert)
		}
	}
	if name := tlvOf(tlvs, proxySSLName); len(name) > 0 && packet.ValidString(name) {
		return &engine.PeerCert{CommonName: string(name), Subject: string(name)}
	}
	return nil
}

// tlvOf returns the value of the first TLV of the given type, or nil.
func tlvOf(tlvs []byte, kind byte) []byte {
	for len(tlvs) >= 3 {
		end := 3 + int(binary.BigEndian.Uint16(tlvs[1:]))
		if end > len(tlvs) {
			break
		}
		if tlvs[0] == kind {
			return tlvs[3:end:end]
		}
		tlvs = tlvs[end:]
	}
	return nil
}
