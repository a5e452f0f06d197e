package stomp

import (
	"cmp"
	"strconv"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

const (
	anonymousKey     = "stomp.allow_anonymous"
	loginKey         = "stomp.default_user.login"
	passcodeKey      = "stomp.default_user.passcode"
	headersKey       = "stomp.frame.max_headers"
	lineKey          = "stomp.frame.max_header_length"
	bodyKey          = "stomp.frame.max_body_length"
	subscriptionsKey = "stomp.max_subscriptions"
	txOpenKey        = "stomp.transaction.max_open"
	txBytesKey       = "stomp.transaction.max_bytes"
	txTimeoutKey     = "stomp.transaction.timeout"
)

const (
	defaultHeaders = 100
	defaultLine    = 8 << 10
)

var subprotocols = []string{"v12.stomp", "v11.stomp", "v10.stomp"}

var sockets = []config.Socket{
	{Plugin: name, Key: "stomp.listener", Protocol: "stomp", Title: "STOMP", Address: "61613"},
	{Plugin: name, Key: "stomp.listener.ws", Protocol: "stomp:ws", Title: "STOMP", Path: "/stomp", Subprotocols: subprotocols},
	{Plugin: name, Key: "stomp.listener.wss", Protocol: "stomp:wss", Title: "STOMP", Path: "/stomp", Subprotocols: subprotocols, Secure: true},
}

func keys() []config.Key {
	const shipped = ", which the file of EMQ has and EMQ never enforced, counts as not set."
	list := []config.Key{
		{Name: anonymousKey, Type: config.Flag, Default: "true",
			Doc: "Whether a client may come without a login. It then gets in where a client of MQTT without a user name does."},
		{Name: loginKey, Type: config.String, Default: guest,
			Doc: "A user for the listeners of STOMP alone. Empty is none."},
		{Name: passcodeKey, Type: config.SecretT, Default: guest,
			Doc: "Its passcode; empty is no such user. While it is guest, the user gets in only where anonymous clients of MQTT do."},
		{Name: headersKey, Type: config.Integer, Default: strconv.Itoa(defaultHeaders), Min: 1,
			Doc: "Most headers of a frame. 10" + shipped},
		{Name: lineKey, Type: config.Bytesize, Default: strconv.Itoa(defaultLine), Min: 16,
			Doc: "Longest header, name and value together; never more than 65535 bytes. 1024" + shipped},
		{Name: bodyKey, Type: config.Bytesize, Default: "0",
			Doc: "Largest body of a frame; 0 leaves it to max_packet_size of the zone, which holds in any case. 8192" + shipped},
		{Name: subscriptionsKey, Type: config.Integer, Default: "1000", Min: 1, Max: 1 << 20,
			Doc: "Most subscriptions of a connection; one more ends it."},
		{Name: txOpenKey, Type: config.Integer, Default: "100", Min: 1,
			Doc: "Most open transactions of a connection; one more ends it."},
		{Name: txBytesKey, Type: config.Bytesize, Default: "4MB", Min: 1,
			Doc: "Most that the open transactions of a connection hold together; more ends it."},
		{Name: txTimeoutKey, Type: config.Duration, Default: "60s", Min: 1,
			Doc: "How long after BEGIN a transaction is aborted."},
	}
	for i := range list {
		list[i].Plugin = name
	}
	for _, s := range sockets {
		list = append(list, s.Keys()...)
	}
	return list
}

// limits bound one connection.
type limits struct {
	frame         frameLimits
	subscriptions int
	txOpen        int
	txBytes       int64
	txTimeout     time.Duration
}

func readLimits(cfg *config.Config) limits {
	return limits{
		frame: frameLimits{
			headers: cmp.Or(ignoreDefault(10, cfg.Int(headersKey)), defaultHeaders),
			line:    cmp.Or(ignoreDefault(1024, int(min(cfg.Bytes(lineKey), packet.MaxString))), defaultLine),
			body:    cmp.Or(ignoreDefault(8192, int(min(cfg.Bytes(bodyKey), packet.MaxRemaining))), packet.MaxRemaining),
		},
		subscriptions: cfg.Int(subscriptionsKey),
		txOpen:        cfg.Int(txOpenKey),
		txBytes:       cfg.Bytes(txBytesKey),
		txTimeout:     cfg.Duration(txTimeoutKey),
	}
}

// ignoreDefault is 0 for the value that EMQ shipped: to enforce that would cut off clients that worked there.
func ignoreDefault(shipped, value int) int {
	if value == shipped {
		return 0
	}
	return value
}
