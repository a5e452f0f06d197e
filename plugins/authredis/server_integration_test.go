//go:build integration

package authredis

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/servertest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// server is a redis-server that a test runs.
type server struct {
	*servertest.Process
	*redis.Client        // of the test
	address       string // a socket or 127.0.0.1:PORT
}

// start starts one on a socket, and with a port also there. o says how to reach it.
func start(t testing.TB, o redis.Options, port int, args ...string) *server {
	t.Helper()
	program, dir := testkit.Program(t, "redis-server"), t.TempDir()
	s := &server{address: filepath.Join(dir, "s")}
	if port != 0 {
		s.address = "127.0.0.1:" + strconv.Itoa(port)
	}
	o.Addr, o.MaxRetries = s.address, -1
	s.Client = redis.NewClient(&o)
	t.Cleanup(func() { s.Client.Close() })
	tcp := "--port"
	if o.TLSConfig != nil {
		args = append(args, "--port", "0")
		tcp = "--tls-port"
	}
	s.Process = servertest.Run(t, func() error { return s.Ping(t.Context()).Err() },
		program, append([]string{"--dir", dir, "--unixsocket", filepath.Join(dir, "s"), tcp, strconv.Itoa(port), "--bind", "127.0.0.1", "--save", "", "--loglevel", "warning"}, args...)...)
	return s
}

// hash sets fields of a hash.
func (s *server) hash(t testing.TB, key string, fields ...any) {
	t.Helper()
	if err := s.HSet(t.Context(), key, fields...).Err(); err != nil {
		t.Fatal(err)
	}
}

// types gives redis-cli what somebody would type.
func (s *server) types(t testing.TB, text string) {
	t.Helper()
	c := exec.Command(testkit.Program(t, "redis-cli"), "-e", "-s", s.address)
	c.Stdin = strings.NewReader(text)
	if out, err := c.CombinedOutput(); err != nil || strings.Contains(string(out), "ERR") {
		t.Fatalf("redis-cli: %v\n%s", err, out)
	}
}

// broker starts the plugin. Who is known nowhere is refused as NotAuthorized.
func broker(t testing.TB, address string, settings ...string) *plugintest.Broker {
	t.Helper()
	return plugintest.Start(t, Descriptor(), append([]string{"auth.redis.server=" + address, "mqtt.allow_anonymous=false"}, settings...)...)
}

const shippedLogin = "auth.redis.auth_cmd=HMGET mqtt_user:%u password"

// login logs in with a client id that is the name's.
func login(b *plugintest.Broker, name, password string) packet.ReasonCode {
	_, code := b.Login(plugintest.User("c-"+name, name, password))
	return code
}

// logsIn is for testkit.Retry.
func logsIn(b *plugintest.Broker, name, password string) func() error {
	return func() error {
		if code := login(b, name, password); code != packet.Success {
			return fmt.Errorf("%s: got %v, want to be let in", name, code)
		}
		return nil
	}
}
