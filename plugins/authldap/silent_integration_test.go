//go:build integration

package authldap

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/servertest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestServerThatDropsPacketsIsPassedOver(t *testing.T) {
	d := start(t)
	b := broker(t, d, "auth.ldap.method=bind", "auth.ldap.timeout=1s", "auth.ldap.servers="+servertest.Silent(t)+","+d.clear)
	testkit.Retry(t, logsIn(b, "ann", "public"))
}
