package sqlauth_test

import (
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/authpgsql"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// With the pauses for a wrong password, the fifth attempt would come after a minute.
func TestMissingDatabaseIsRetriedWithoutBackoff(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer listener.Close()
	var attempts atomic.Int32
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			server := pgproto3.NewBackend(conn, conn)
			if _, err := server.ReceiveStartupMessage(); err == nil {
				server.Send(&pgproto3.ErrorResponse{Severity: "FATAL", Code: "3D000", Message: `database "mqtt" does not exist`})
				_ = server.Flush() // the plugin may have stopped
				attempts.Add(1)
			}
			conn.Close()
		}
	}()
	plugintest.Start(t, authpgsql.Descriptor(), "auth.pgsql.server="+listener.Addr().String(), "auth.pgsql.auth_query=select password from users where name = '%u'")
	testkit.Within(t, 50*time.Second, "five attempts", func() bool { return attempts.Load() >= 5 })
}
