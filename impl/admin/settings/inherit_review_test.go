package settings

import (
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/authhttp"
	"github.com/lacewing-mqtt/lacewing/plugins/authjwt"
	"github.com/lacewing-mqtt/lacewing/plugins/authredis"
)

func loadAuthConfig(t *testing.T, settings ...string) *config.Config {
	table, err := config.NewTable(slices.Concat(config.Core(), authhttp.Descriptor().Keys, authjwt.Descriptor().Keys, authredis.Descriptor().Keys))
	testkit.Must(t, err)
	cfg, err := config.Load(table, config.LoadOptions{Set: settings})
	testkit.Must(t, err)
	return cfg
}

func TestOnlyGrantsEndByThemselves(t *testing.T) {
	own := loadAuthConfig(t, "auth.jwt.secret=mine")
	for setting, want := range map[string]bool{
		"auth.http.super_req=http://example.com": true, "auth.http.acl_req=http://example.com": false,
		"auth.redis.super_cmd=GET %u": true, "auth.redis.super_cmd=": false,
		"zone.external.enable_acl=off": true, "zone.internal.enable_acl=on": false,
		"zone.external.allow_anonymous=on": true, "mqtt.allow_anonymous=off": false,
		"auth.jwt.verify_claims=off": true, "auth.jwt.verify_claims.anonymous=ignore": false,
		"auth.redis.acl_fail_open=true": true, "auth.redis.server=db": false,
		"auth.jwt.jwks=https://example.com": true, "auth.jwt.audience=fleet": false,
	} {
		key, _, _ := strings.Cut(setting, "=")
		if got := (inheritedItem{Key: key, Value: loadAuthConfig(t, setting).Text(key)}).isGrant(own); got != want {
			t.Errorf("%s: got %t, want %t", setting, got, want)
		}
	}
	if (inheritedItem{Key: jwtKeyFile, Value: "old.pem"}).isGrant(loadAuthConfig(t)) {
		t.Error("the only JWT key of a node ends")
	}
}
