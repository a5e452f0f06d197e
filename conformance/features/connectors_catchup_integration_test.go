//go:build integration

package features

import (
	"fmt"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/servertest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func init() {
	connectorKinds = append(connectorKinds, connectorKind{"PostgreSQL", true, openPostgreSQL}, connectorKind{"MariaDB", true, openMariaDB})
}

// In both databases, a check rejects the bad rows, and a trigger is slow or limits the rows of the last 100 ms.

func openPostgreSQL(t *testing.T, m *model) ([]string, func() int) {
	db := servertest.PostgreSQL(t)
	db.Exec("CREATE TABLE t (v text CHECK (v LIKE 'good%'), at timestamptz DEFAULT clock_timestamp())",
		fmt.Sprintf(`CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
			PERFORM pg_sleep(%f);
			IF %[2]f > 0 AND (SELECT count(*) FROM t WHERE at > clock_timestamp() - interval '100 ms') > %[2]f THEN RAISE configuration_limit_exceeded; END IF;
			RETURN NULL; END $$`, m.latency.Seconds(), m.rate/10),
		"CREATE TRIGGER f AFTER INSERT ON t EXECUTE FUNCTION f()")
	return sinkSettings("type=postgresql", "url=postgres://root@"+db.Addr+"/mqtt", "sql=INSERT INTO t (v) VALUES (${v})"), rowCounter(t, db)
}

func openMariaDB(t *testing.T, m *model) ([]string, func() int) {
	db := servertest.MariaDB(t)
	db.Exec("CREATE TABLE t (v text CHECK (v LIKE 'good%'), at datetime(6))",
		fmt.Sprintf(`CREATE TRIGGER f BEFORE INSERT ON t FOR EACH ROW BEGIN
			DO sleep(%f); SET new.at = sysdate(6);
			IF %[2]f > 0 AND (SELECT count(*) FROM t WHERE at > new.at - INTERVAL 100000 MICROSECOND) > %[2]f THEN SIGNAL SQLSTATE '42000' SET MYSQL_ERRNO = 1226; END IF;
			END`, m.latency.Seconds()/100, m.rate/10))
	return sinkSettings("type=mysql", "url=mysql://mqtt:public@"+db.Addr+"/mqtt", "sql=INSERT INTO t (v) VALUES (${v})"), rowCounter(t, db)
}

func rowCounter(t *testing.T, db *servertest.Server) func() int {
	return func() (n int) {
		testkit.Must(t, db.DB.QueryRow("SELECT count(*) FROM t").Scan(&n))
		return n
	}
}
