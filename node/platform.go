package node

import (
	"log/slog"
	"net"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/node/internal/host"
)

// warnPlatform warns about what an operating system other than Linux does differently. Call it before the listeners are opened.
func warnPlatform(log *slog.Logger, goos string, cfg *config.Config) {
	if goos == "linux" {
		return
	}
	if goos == "windows" {
		log.Warn("Windows is not supported, and a full disk or a power loss can lose data: use WSL 2 or a container")
	}
	if cfg.IsTiebreaker() {
		return
	}
	// Unlike Linux, these systems let a node listen on all addresses while another program has the same port on one of them.
	for _, l := range cfg.Listeners() {
		host, port, err := net.SplitHostPort(l.Address)
		if err != nil { // only a port
			port = l.Address
		}
		if host != "" && !net.ParseIP(host).IsUnspecified() {
			continue
		}
		address := net.JoinHostPort("127.0.0.1", port)
		probe, err := net.Listen("tcp", address)
		if err != nil {
			log.Warn("cannot listen on loopback: local clients may reach another program", "listener", l.Key(), "address", address, "err", err)
			continue
		}
		_ = probe.Close() // it has no connections
	}
}

// IsInImage reports whether the process runs in Lacewing's container image.
func IsInImage() bool { return host.IsInImage() }
