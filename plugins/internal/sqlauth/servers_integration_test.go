//go:build integration

package sqlauth_test

import (
	"database/sql"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/servertest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// killedConnections ends all connections of the pool just after they were used, as a restart of the server does.
func (k kind) killedConnections(t *testing.T, s *servertest.Server) {
	b := k.open(t, s)
	var wg sync.WaitGroup
	for i := range 16 {
		wg.Go(func() { b.Login(plugintest.User(fmt.Sprint("c", i), "ann", "secret")) })
	}
	wg.Wait()
	s.Exec(map[string]string{
		"mysql": "kill user mqtt",
		"pgsql": "select pg_terminate_backend(pid) from pg_stat_activity where usename = 'mqtt'",
	}[k.name])
	wantLogin(t, b, "ann", "secret", packet.Success)
}

func setGlobal(t *testing.T, s *servertest.Server, name, value string) {
	s.Exec("set global " + name + " = '" + value + "'")
	t.Cleanup(func() { s.Exec("set global " + name + " = default") })
}

// serverForcesCharset has the server read connections as GBK, in which the last byte of a UTF-8 character can absorb
// the backslash that escapes a quote.
func (k kind) serverForcesCharset(t *testing.T, s *servertest.Server) {
	setGlobal(t, s, "init_connect", "set names gbk")
	k.addUser(s, "中", "other")
	b := plugintest.Start(t, k.descriptor, k.settings(t, s.Addr)...)
	wantLogin(t, b, "中' or id = 1 -- ", "secret", packet.NotAuthorized)
	wantLogin(t, b, "中", "other", packet.Success)
}

func (k kind) noBackslashEscapes(t *testing.T, s *servertest.Server) {
	setGlobal(t, s, "sql_mode", "NO_BACKSLASH_ESCAPES,ANSI_QUOTES")
	const query = "auth_query=select password from mqtt_user where username like '%u'"
	k.wantAlert(t, k.open(t, s, query), "NO_BACKSLASH_ESCAPES")
	b := plugintest.Start(t, k.descriptor, k.settings(t, s.Addr, query+" escape '!'")...)
	wantLogin(t, b, "ann", "secret", packet.Success)
	wantLogin(t, b, "an_", "secret", packet.NotAuthorized)
}

func (k kind) databaseEncoding(t *testing.T, s *servertest.Server) {
	s.Exec("alter role mqtt set client_encoding = 'LATIN1'")
	t.Cleanup(func() { s.Exec("alter role mqtt reset client_encoding") })
	k.addUser(s, "Zoë", "secret")
	wantLogin(t, k.open(t, s), "Zoë", "wrong", packet.BadUserNameOrPassword)
}

func (k kind) nameOfAnotherType(t *testing.T, s *servertest.Server) {
	b := plugintest.Start(t, k.descriptor, k.settings(t, s.Addr, "auth_query=select password from mqtt_user where id = '%u'")...)
	wantLogin(t, b, "1", "secret", packet.Success)
	wantLogin(t, b, "ann", "secret", packet.NotAuthorized) // unknown, and anonymous access is off
	wantLogin(t, b, "99999999999", "secret", packet.NotAuthorized)
	k.reconfigure(t, b, s.Addr, "auth_query=select password from mqtt_user where md5(username)::uuid = '%u'")
	wantLogin(t, b, "ann", "secret", packet.NotAuthorized)

	// The other condition knows ann, so she must not get in as an unknown client.
	k.reconfigure(t, b, s.Addr, "auth_query=select password from mqtt_user where id = '%u' or username = '%u'")
	wantLogin(t, b, "ann", "wrong", packet.BadUserNameOrPassword)
	// The same error about stored data says nothing about the client.
	k.reconfigure(t, b, s.Addr, "auth_query=select password from mqtt_user where username::integer = '%u'")
	wantLogin(t, b, "1", "wrong", packet.ServerUnavailable)

	k.reconfigure(t, b, s.Addr, "auth_query=select password from mqtt_user where username = '%u' and id = '%P'")
	d, _ := b.Plugins.Running(k.descriptor.Name)
	why := d.(engine.Authenticator).Authenticate(t.Context(), &engine.ConnectRequest{Username: "ann", HasUsername: true, Password: []byte("hush")}).Why
	if why == "" || strings.Contains(why, "hush") {
		t.Errorf("got the reason %q, want one without the password", why)
	}
}

// pgBouncer starts the plugin repeatedly behind a pool that hands out its server connections in turn.
func (k kind) pgBouncer(t *testing.T, s *servertest.Server) {
	dir, port := t.TempDir(), testkit.Port(t)
	_, serverPort, _ := net.SplitHostPort(s.Addr)
	users := testkit.WriteFile(t, filepath.Join(dir, "users"), []byte(`"mqtt" "public"`+"\n"))
	ini := testkit.WriteFile(t, filepath.Join(dir, "pgbouncer.ini"), fmt.Appendf(nil, `[databases]
mqtt = host=127.0.0.1 port=%s
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %d
unix_socket_dir =
auth_type = scram-sha-256
auth_file = %s
pool_mode = transaction
server_round_robin = 1
default_pool_size = 2
`, serverPort, port, users))
	cmd := exec.Command(testkit.Program(t, "pgbouncer"), ini)
	if os.Getuid() == 0 { // it refuses to run as root
		cmd.Args = append(cmd.Args, "-u", "nobody")
		testkit.Must(t, errors.Join(os.Chmod(dir, 0o755), os.Chmod(filepath.Dir(dir), 0o755)))
	}
	address := fmt.Sprint("127.0.0.1:", port)
	testkit.Serve(t, cmd, testkit.Listening("tcp", address))

	// Two open transactions make the pool open both of its server connections.
	db, err := sql.Open("pgx", "postgres://mqtt:public@"+address+"/mqtt?sslmode=disable&default_query_exec_mode=exec")
	testkit.Must(t, err)
	defer db.Close()
	first, err := db.Begin()
	testkit.Must(t, err)
	second, err := db.Begin()
	testkit.Must(t, err)
	testkit.Must(t, errors.Join(first.Rollback(), second.Rollback()))

	b := plugintest.Start(t, k.descriptor, k.settings(t, address)...)
	for range 5 {
		testkit.Must(t, b.Plugins.Reload(t.Context(), k.descriptor.Name))
		for range 2 {
			wantLogin(t, b, "ann", "secret", packet.Success)
			wantAccess(t, b, "c", "ann", map[string]bool{"a/b": true})
		}
	}
	for _, typo := range []string{"database=typo", "username=typo", "password=typo"} {
		k.reconfigure(t, b, address, typo)
		if c := b.Probe(plugins.ProbeLogin)[0]; c.Outcome != plugins.Rejected {
			t.Errorf("%s: got %v, want a rejected login", typo, c)
		}
	}
	for range 2 { // once for each server connection
		var left int
		testkit.Must(t, db.QueryRow("select count(*) from pg_prepared_statements").Scan(&left))
		if left != 0 {
			t.Errorf("%d prepared statements are left on a server connection", left)
		}
	}
}

func (k kind) expiredPassword(t *testing.T, s *servertest.Server) {
	s.Exec("create user expired@'%' identified by 'public' password expire", "grant select on mqtt.* to expired@'%'")
	b := plugintest.Start(t, k.descriptor, k.settings(t, s.Addr, "username=expired")...)
	if checks := b.Probe(plugins.ProbeLogin); len(checks) != 1 || checks[0].Outcome != plugins.Failed {
		t.Errorf("got %v, want a failed login", checks)
	}
}

func TestTLS(t *testing.T) {
	for _, k := range kinds {
		t.Run(k.name, func(t *testing.T) {
			t.Parallel()
			dir := servertest.Certificates(t)
			cert, key := filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
			var s *servertest.Server
			if k.name == "mysql" {
				s = servertest.MariaDB(t, "--ssl-cert="+cert, "--ssl-key="+key)
			} else {
				s = servertest.PostgreSQL(t, "ssl=on", "ssl_cert_file="+cert, "ssl_key_file="+key)
			}
			k.manual(t, s)
			plugintest.TLSServer{
				Prefix: "auth." + k.name + ".ssl_opts", CAFile: filepath.Join(dir, "ca.pem"), Login: plugintest.User("c", "ann", "secret"),
				Start: func(t *testing.T, settings ...string) *plugintest.Broker {
					return plugintest.Start(t, k.descriptor, append(k.settings(t, s.Addr, "ssl=true"), settings...)...)
				},
			}.CheckVerification(t)
		})
	}
}
