// Package websocket implements MQTT over WebSocket: the HTTP upgrade handshake and the binary framing. To create a
// WebSocket listener, pass an [Upgrader] to a listener of package engine/transport. After the handshake a connection
// keeps only the state of the current frame, and runs on the event loops like plain TCP. Gateways use the package for
// other protocols too; see [Messages].
//
// Extensions such as compression are not supported, and the Origin header only sets ConnInfo.CrossSite. See [forwarded.Policy] for clients
// behind an HTTP proxy.
package websocket

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/gobwas/ws"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/internal/forwarded"
)

// Options configure an Upgrader. The zero value is valid.
type Options struct {
	// Path is the URL path to serve, or "*" for any path. The default is "/mqtt". Queries and trailing slashes are ignored.
	Path string
	// Forwarding determines the address of a client behind a proxy.
	Forwarding forwarded.Policy
	// Protocols are the accepted subprotocols. The default is the MQTT subprotocols.
	Protocols []string
	// Messages is for protocols other than MQTT. Text frames are then accepted, and output must go through [Messages].
	Messages bool
	// AnyProtocol accepts clients that offer none of Protocols, although [MQTT-6.0.0-3] requires one
	// (mqtt.websocket_protocol_header = off).
	AnyProtocol bool
	// MaxFrame is the maximum size of a received frame in bytes. The default is the largest MQTT packet, 256 MiB. Frames
	// are never buffered.
	MaxFrame int64
	// MaxRequest is the largest HTTP request in bytes, with all of its headers; 0 means 8 KiB.
	MaxRequest int
}

const (
	anyPath        = "*"
	defaultPath    = "/mqtt"
	defaultFrame   = 5 + 268_435_455
	defaultRequest = 8 << 10
	headerEnd      = "\r\n\r\n"
)

// The MQTT subprotocols. The response names the one that the client offered [MQTT-6.0.0-4].
const (
	protocol   = "mqtt"
	protocol31 = "mqttv3.1"
)

// ErrRequest means that the HTTP request was not a valid WebSocket handshake for this listener. The client has been
// sent an error response.
var ErrRequest = errors.New("websocket handshake refused")

var errPath = ws.RejectConnectionError(ws.RejectionStatus(http.StatusNotFound), ws.RejectionReason("no such path"))

// An Upgrader opens WebSocket connections. It is a transport.Upgrader.
type Upgrader struct{ set atomic.Pointer[Options] }

// NewUpgrader returns an Upgrader with the given options.
func NewUpgrader(o Options) (*Upgrader, error) {
	u := &Upgrader{}
	return u, u.Configure(o)
}

// Configure sets the options for new connections. Invalid options change nothing.
func (u *Upgrader) Configure(o Options) error {
	if o.Path == "" {
		o.Path = defaultPath
	}
	if o.Path != anyPath && !strings.HasPrefix(o.Path, "/") {
		return fmt.Errorf("websocket path %q: must begin with /", o.Path)
	}
	o.Path = trimSlashes(o.Path)
	if len(o.Protocols) == 0 {
		o.Protocols = []string{protocol, protocol31}
	}
	if o.MaxFrame < 0 {
		return fmt.Errorf("websocket frame limit %d: must not be negative", o.MaxFrame)
	}
	if o.MaxFrame == 0 {
		o.MaxFrame = defaultFrame
	}
	if o.MaxRequest < 0 {
		return fmt.Errorf("websocket request limit %d: must not be negative", o.MaxRequest)
	}
	if o.MaxRequest == 0 {
		o.MaxRequest = defaultRequest
	}
	u.set.Store(&o)
	return nil
}

func trimSlashes(path string) string { return strings.TrimRight(path, "/") }

// Upgrade parses the request and returns the response. See transport.Upgrader.
func (u *Upgrader) Upgrade(p []byte) (c transport.Codec, used int, response []byte, err error) {
	return u.UpgradeConn(&engine.ConnInfo{}, p)
}

// UpgradeConn is Upgrade for a connection whose client may be behind an HTTP proxy. See
// transport.PeerUpgrader.
func (u *Upgrader) UpgradeConn(info *engine.ConnInfo, p []byte) (c transport.Codec, used int, response []byte, err error) {
	o := u.set.Load()
	request, _, complete := bytes.Cut(p[:min(len(p), o.MaxRequest)], []byte(headerEnd))
	used = len(request) + len(headerEnd)
	switch {
	case !complete && len(p) >= o.MaxRequest:
		return nil, 0, []byte("HTTP/1.1 431 Request Header Fields Too Large\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"),
			fmt.Errorf("%w: header larger than %d bytes (max_header_size)", ErrRequest, o.MaxRequest)
	case !complete:
		return nil, 0, nil, nil
	}
	chosen, from := false, o.Forwarding.NewHeaders()
	up := ws.Upgrader{
		ReadBufferSize: defaultRequest,
		OnRequest: func(uri []byte) error {
			// A proxy may send an absolute URL [RFC 9112, 3.2.2].
			if u, err := url.ParseRequestURI(string(uri)); err != nil || o.Path != anyPath && trimSlashes(u.Path) != o.Path {
				return errPath
			}
			return nil
		},
		OnHeader: func(key, value []byte) error {
			from.Add(string(key), string(value))
			if strings.EqualFold(string(key), "Origin") && !isLocalOrigin(string(value)) {
				info.CrossSite = true
			}
			return nil
		},
		// Called for each subprotocol that the client offers, in order, until one is accepted.
		Protocol: func(p []byte) bool {
			chosen = slices.Contains(o.Protocols, string(p))
			return chosen
		},
		OnBeforeUpgrade: func() (ws.HandshakeHeader, error) {
			if !chosen && !o.AnyProtocol {
				return nil, ws.RejectConnectionError(ws.RejectionStatus(http.StatusBadRequest), ws.RejectionReason("subprotocol "+o.Protocols[0]+" is required"))
			}
			client, ok := from.Client(info.Peer)
			if !ok {
				return nil, ws.RejectConnectionError(ws.RejectionStatus(http.StatusBadRequest), ws.RejectionReason(o.Forwarding.Address+" does not contain an IP address"))
			}
			info.Peer = client
			info.Proxied = info.Proxied || from.Any()
			return nil, nil
		},
	}
	var out bytes.Buffer
	type stream struct {
		io.Reader
		io.Writer
	}
	if _, err := up.Upgrade(stream{bytes.NewReader(p[:used]), &out}); err != nil {
		return nil, 0, out.Bytes(), fmt.Errorf("%w: %w%s", ErrRequest, err, advice(err, request, o))
	}
	if o.Messages {
		return &messageCodec{maxFrame: o.MaxFrame, text: true}, used, out.Bytes(), nil
	}
	return &codec{maxFrame: o.MaxFrame}, used, out.Bytes(), nil
}

// isLocalOrigin reports whether an Origin header names this machine. The Host header cannot tell, because any site can make its own name
// resolve to a loopback address.
func isLocalOrigin(origin string) bool {
	u, err := url.Parse(origin)
	if err != nil {
		return false
	}
	host := strings.ToLower(u.Hostname())
	return host == "localhost" || strings.HasSuffix(host, ".localhost") || host == "127.0.0.1" || host == "::1"
}

// advice returns what the log adds to the error of a rejected request.
func advice(err error, request []byte, o *Options) string {
	switch err {
	case errPath:
		_, path, _ := bytes.Cut(request, []byte(" "))
		if end := bytes.IndexAny(path, " ?\r"); end >= 0 { // the query may carry a token
			path = path[:end]
		}
		return fmt.Sprintf(" (requested %.100q, the listener serves %q)", path, cmp.Or(o.Path, "/"))
	case ws.ErrHandshakeBadProtocol:
		return " (WebSocket needs HTTP/1.1; in nginx, set proxy_http_version 1.1)"
	case ws.ErrHandshakeBadUpgrade, ws.ErrHandshakeBadConnection:
		return " (a proxy must pass on the Upgrade and Connection headers)"
	}
	return ""
}

var _ transport.PeerUpgrader = (*Upgrader)(nil)
