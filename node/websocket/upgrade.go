// Package websocket carries MQTT over WebSocket: it answers the HTTP request
// that opens such a connection, and packs MQTT bytes into binary frames. A
// listener of package engine/transport with an Upgrader of this package is a
// WebSocket listener, with TLS a secure one. After the handshake nothing of a
// connection is kept but the state of the frame that is being read, and the
// event loops of that package carry it like plain TCP. Gateways carry other
// protocols in the same way; see Messages.
//
// Extensions (compression) are not offered, and the Origin header is not checked.
// Whose address a request has that an HTTP proxy has passed on is said by Forwarding.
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
)

// Options of an Upgrader. The zero value works.
type Options struct {
	// Path is the path of the HTTP request; "" means "/mqtt". A query is ignored, and so
	// is a slash at the end of either.
	Path string
	// Forwarding says whose word counts for the address of a client.
	Forwarding Forwarding
	// Protocols are the subprotocols that are taken; nil means those of MQTT.
	Protocols []string
	// Messages is for other protocols than MQTT: text frames are taken too, and
	// output has to go through the function Messages.
	Messages bool
	// AnyProtocol admits clients that do not offer one of Protocols
	// (mqtt.websocket_protocol_header = off). [MQTT-6.0.0-3] wants one.
	AnyProtocol bool
	// MaxFrame is the most bytes that a client may put into one frame; 0 means the
	// largest MQTT packet, 256 MiB. No frame is ever buffered.
	MaxFrame int64
	// MaxRequest is the largest HTTP request in bytes, with all of its headers; 0 means 8 KiB.
	MaxRequest int
}

const (
	defaultPath    = "/mqtt"
	defaultFrame   = 5 + 268_435_455
	defaultRequest = 8 << 10
	headerEnd      = "\r\n\r\n"
)

// The subprotocols of MQTT: [MQTT-6.0.0-4] answers the one that the client
// offered.
const (
	protocol   = "mqtt"
	protocol31 = "mqttv3.1"
)

// ErrRequest means that the HTTP request was not one that opens a WebSocket
// connection for MQTT. The client has been answered.
var ErrRequest = errors.New("websocket handshake refused")

var errPath = ws.RejectConnectionError(ws.RejectionStatus(http.StatusNotFound), ws.RejectionReason("no such path"))

// An Upgrader opens WebSocket connections. It is a transport.Upgrader.
type Upgrader struct{ set atomic.Pointer[Options] }

// NewUpgrader makes an Upgrader.
func NewUpgrader(o Options) (*Upgrader, error) {
	u := &Upgrader{}
	return u, u.Configure(o)
}

// Configure changes the options for connections to come. A bad one changes
// nothing.
func (u *Upgrader) Configure(o Options) error {
	if o.Path == "" {
		o.Path = defaultPath
	}
	if !strings.HasPrefix(o.Path, "/") {
		return fmt.Errorf("websocket path %q: must begin with /", o.Path)
	}
	o.Path = bare(o.Path)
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

// bare is a path without slashes at its end.
func bare(path string) string { return strings.TrimRight(path, "/") }

// Upgrade reads the request and answers it. See transport.Upgrader.
func (u *Upgrader) Upgrade(p []byte) (c transport.Codec, used int, answer []byte, err error) {
	return u.UpgradeConn(&engine.ConnInfo{}, p)
}

// UpgradeConn is Upgrade for a connection whose client may be behind an HTTP proxy. See
// transport.PeerUpgrader.
func (u *Upgrader) UpgradeConn(info *engine.ConnInfo, p []byte) (c transport.Codec, used int, answer []byte, err error) {
	o := u.set.Load()
	request, _, whole := bytes.Cut(p[:min(len(p), o.MaxRequest)], []byte(headerEnd))
	switch used = len(request) + len(headerEnd); {
	case !whole && len(p) >= o.MaxRequest:
		return nil, 0, []byte("HTTP/1.1 431 Request Header Fields Too Large\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"),
			fmt.Errorf("%w: header larger than %d bytes (max_header_size)", ErrRequest, o.MaxRequest)
	case !whole:
		return nil, 0, nil, nil
	}
	chosen, from := false, forwarded{o: &o.Forwarding}
	up := ws.Upgrader{
		ReadBufferSize: defaultRequest,
		OnRequest: func(uri []byte) error {
			// A proxy may write the whole address [RFC 9112, 3.2.2].
			if u, err := url.ParseRequestURI(string(uri)); err != nil || bare(u.Path) != o.Path {
				return errPath
			}
			return nil
		},
		OnHeader: func(key, value []byte) error {
			from.header(string(key), string(value))
			return nil
		},
		// Asked for each that the client offers, in its order, until one is taken.
		Protocol: func(p []byte) bool {
			chosen = slices.Contains(o.Protocols, string(p))
			return chosen
		},
		OnBeforeUpgrade: func() (ws.HandshakeHeader, error) {
			if !chosen && !o.AnyProtocol {
				return nil, ws.RejectConnectionError(ws.RejectionStatus(http.StatusBadRequest), ws.RejectionReason("subprotocol "+o.Protocols[0]+" is needed"))
			}
			client, ok := from.client(info.Peer)
			if !ok {
				return nil, ws.RejectConnectionError(ws.RejectionStatus(http.StatusBadRequest), ws.RejectionReason(o.Forwarding.Address+" holds no address"))
			}
			info.Peer = client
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
		return &messageCodec{codec: codec{maxFrame: o.MaxFrame, text: true}}, used, out.Bytes(), nil
	}
	return &codec{maxFrame: o.MaxFrame}, used, out.Bytes(), nil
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
