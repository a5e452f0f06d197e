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
	{Plugin: name, Key: "stomp.listener", Protocol: "stomp", Title: "STOMP", SharedUserKey: loginKey, Address: "61613"},
	{Plugin: name, Key: "stomp.listener.ws", Protocol: "stomp:ws", Title: "STOMP", SharedUserKey: loginKey, Path: "/stomp", Subprotocols: subprotocols},
	{Plugin: name, Key: "stomp.listener.wss", Protocol: "stomp:wss", Title: "STOMP", SharedUserKey: loginKey, Path: "/stomp", Subprotocols: subprotocols, Secure: true},
}

func keys() []config.Key {
	const shipped = " is treated as unset, because EMQ's file has that value and EMQ never enforced it."
	list := []config.Key{
		{Name: anonymousKey, Type: config.Flag, Default: "true",
			Doc: "Whether a client may connect without a login. If so, it is treated like an MQTT client without a username."},
		{Name: loginKey, Type: config.String, Default: guest,
			Doc: "Login of a user that exists only on the STOMP listeners. An empty value removes the user."},
		{Name: passcodeKey, Type: config.SecretT, Default: guest,
			Doc: "Passcode of the default user. An empty value removes the user. While the passcode is guest, the user is accepted only if anonymous MQTT clients are."},
		{Name: headersKey, Type: config.Integer, Default: strconv.Itoa(defaultHeaders), Min: 1,
			Doc: "Maximum number of headers in a frame. The value 10" + shipped},
		{Name: lineKey, Type: config.Bytesize, Default: strconv.Itoa(defaultLine), Min: 16,
			Doc: "Maximum length of a header, including its name and value. It is capped at 65535 bytes. The value 1024" + shipped},
		{Name: bodyKey, Type: config.Bytesize, Default: "0",
			Doc: "Maximum size of a frame's body. The zone's max_packet_size always applies, and 0 sets no further limit. The value 8192" + shipped},
		{Name: subscriptionsKey, Type: config.Integer, Default: "1000", Min: 1, Max: 1 << 20,
			Doc: "Maximum number of subscriptions per connection. A client that exceeds it is disconnected."},
		{Name: txOpenKey, Type: config.Integer, Default: "100", Min: 1,
			Doc: "Maximum number of open transactions per connection. A client that exceeds it is disconnected."},
		{Name: txBytesKey, Type: config.Bytesize, Default: "4MB", Min: 1,
			Doc: "Maximum total size of the open transactions of a connection. A client that exceeds it is disconnected."},
		{Name: txTimeoutKey, Type: config.Duration, Default: "60s", Min: 1,
			Doc: "Time after BEGIN at which an open transaction is aborted."},
	}
	for i := range list {
		list[i].Plugin = name
	}
	for _, s := range sockets {
		list = append(list, s.Keys()...)
	}
	return list
}

// limits holds the limits of one connection.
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

// ignoreDefault returns 0 if value is the one that EMQ shipped. EMQ did not enforce it, so enforcing it would
// disconnect clients that used to work.
func ignoreDefault(shipped, value int) int {
	if value == shipped {
		return 0
	}
	return value
}
