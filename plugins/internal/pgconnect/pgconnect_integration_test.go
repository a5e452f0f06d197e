//go:build integration

package pgconnect

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/lacewing-mqtt/lacewing/internal/servertest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestSilentAddressOfAHostIsPassedOver(t *testing.T) {
	db, silent := servertest.PostgreSQL(t), servertest.Silent(t)
	c, err := pgconn.ParseConfig("postgres://root@localhost/mqtt")
	testkit.Must(t, err)
	c.LookupFunc = func(context.Context, string) ([]string, error) { return []string{silent, db.Addr}, nil }
	testkit.Retry(t, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		conn, skipped, err := Connect(ctx, c)
		if err != nil {
			return err
		}
		if !slices.Equal(skipped, []string{silent}) {
			err = fmt.Errorf("got the skipped addresses %v, want %s", skipped, silent)
		}
		conn.Close(ctx)
		return err
	})
}
