package cluster

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
)

// cookieFile is the file in the data directory that holds the generated cookie.
const cookieFile = "cookie"

// ErrNoCookie means that the cluster port is reachable from other machines but no cookie is configured.
var ErrNoCookie = errors.New("a cookie is required unless the cluster port listens on loopback")

// Cookie returns the cluster's shared secret. If none is configured and listen is a loopback address, it reads the
// cookie from the data directory, generating it on first use. For any other address it returns [ErrNoCookie].
func Cookie(configured, dir, listen string) ([]byte, error) {
	if configured != "" {
		return []byte(configured), nil
	}
	if !IsLoopback(listen) {
		return nil, ErrNoCookie
	}
	name := filepath.Join(dir, cookieFile)
	b, err := os.ReadFile(name)
	if err == nil && len(strings.TrimSpace(string(b))) > 0 {
		return []byte(strings.TrimSpace(string(b))), nil
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the cookie: %w", err)
	}
	random := make([]byte, 32)
	rand.Read(random) // never fails
	cookie := hex.EncodeToString(random)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("write the cookie: %w", err)
	}
	if err := atomicfile.WriteFile(name, []byte(cookie+"\n"), 0o600); err != nil {
		return nil, fmt.Errorf("write the cookie: %w", err)
	}
	return []byte(cookie), nil
}

// IsLoopback reports whether a listen address is reachable only from this machine.
func IsLoopback(listen string) bool {
	host, _, err := net.SplitHostPort(listen)
	if err != nil {
		return false
	}
	if ip := net.ParseIP(host); ip != nil {
		return ip.IsLoopback()
	}
	ips, err := net.LookupIP(host)
	if err != nil || len(ips) == 0 {
		return false
	}
	for _, ip := range ips {
		if !ip.IsLoopback() {
			return false
		}
	}
	return true
}
