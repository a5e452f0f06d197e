//go:build integration

package servertest

import "testing"

func TestServers(t *testing.T) {
	for name, start := range map[string]func(testing.TB, ...string) *Server{"PostgreSQL": PostgreSQL, "MariaDB": MariaDB} {
		t.Run(name, func(t *testing.T) {
			s := start(t)
			s.Exec("create table a (b int)", "insert into a values (1)")
			s.Stop()
			s.Start()
			var n int
			if err := s.DB.QueryRow("select b from " + map[string]string{"MariaDB": "mqtt.a", "PostgreSQL": "a"}[name]).Scan(&n); err != nil || n != 1 {
				t.Errorf("after a restart: got %d, %v", n, err)
			}
		})
	}
}
