package coapnet

import (
	"slices"

	"github.com/lacewing-mqtt/lacewing/config"
)

// Addresses names a gateway's two listeners, whose keys are PLUGIN.port and PLUGIN.dtls.port.
type Addresses struct {
	Plugin string
	Title  string // the display name of the protocol
	Under  string // the prefix of the UDP listener's other keys
}

func (a Addresses) plain() config.Socket {
	return config.Socket{
		Plugin: a.Plugin, Key: a.Plugin + ".port", Under: a.Under, Protocol: a.Plugin + ":udp", Title: a.Title,
		Address: "5683", Packets: true,
	}
}

func (a Addresses) secure() config.Socket {
	return config.Socket{
		Plugin: a.Plugin, Key: a.Plugin + ".dtls.port", Under: a.Plugin + ".dtls", Protocol: a.Plugin + ":dtls", Title: a.Title,
		Address: "5684", Packets: true, DTLSOf: a.Plugin + ".port",
	}
}

// Keys returns the configuration keys that an Endpoint reads, followed by the gateway's own.
func (a Addresses) Keys(own ...config.Key) []config.Key {
	keys := slices.Concat(a.plain().Keys(), a.secure().Keys(), []config.Key{
		{
			Name: a.Plugin + ".dtls.psk_file", Type: config.String,
			Doc: "File with pre-shared keys, one IDENTITY:KEY per line. A key is text, or hexadecimal with the prefix 0x. The file is reloaded when it changes. The identity is treated as the common name of a client certificate.",
		},
		{
			Name: a.Plugin + ".max_body", Type: config.Bytesize, Default: "1MB", Min: MaxBlock, Max: 16 << 20,
			Doc: "Maximum size of a body that a device sends block-wise. A larger body is rejected with 4.13.",
		},
		{
			Name: a.Plugin + ".max_queued", Type: config.Bytesize, Default: "512MB", Min: MaxBlock,
			Doc: "Maximum total size of the messages queued for the gateway's devices. One device may use a sixteenth of it. Further messages are dropped and counted.",
		},
	}, own)
	for i := range keys {
		keys[i].Plugin = a.Plugin
	}
	return keys
}
