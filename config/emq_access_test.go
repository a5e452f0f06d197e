package config

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestVariablesOfLaterReleasesNeverFailOpen(t *testing.T) {
	table, err := NewTable(Core())
	testkit.Must(t, err)
	load := func(variables ...string) (*Config, error) { return Load(table, LoadOptions{Environ: variables}) }
	for variable := range strings.FieldsSeq(`
		EMQX_AUTHENTICATION__1__BACKEND=http EMQX_AUTHENTICATION=[{password="hunter2"}] EMQX_AUTHORIZATION__SOURCES__1__TYPE=file
		EMQX_AUTHORIZATION={no_match=deny} EMQX_AUTHORIZATION__NO_MATCH=never EMQX_AUTH__USER__1__PASSWORD=hunter2
		EMQX_GATEWAY__STOMP__AUTHENTICATION__MECHANISM=jwt EMQX_MQTT__PEER_CERT_AS_USERNAME=cn EMQX_LISTENERS__SSL__DEFAULT={bind=8883}
		EMQX_LISTENERS__SSL__DEFAULT__SSL_OPTIONS__VERIFY="verify_peer" EMQX_LISTENERS__TCP__DEFAULT__ENABLE=false
		EMQX_LISTENERS__TCP__DEFAULT__BIND=127.0.0.1:1883 EMQX_LISTENERS__WS__DEFAULT__MOUNTPOINT=tenant/
		EMQX_LISTENER__SSL__EXTERNAL__ENABLE_CRL_CHECK=true`) {
		name, _, _ := strings.Cut(variable, "=")
		if _, err := load(variable); err == nil || !strings.Contains(err.Error(), name+":") || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: got %v, want an error that names the variable and no secret", variable, err)
		}
	}
	cfg, err := load(strings.Fields(`
		EMQX_AUTHORIZATION__NO_MATCH="deny" EMQX_AUTHORIZATION__DENY_ACTION=disconnect EMQX_DASHBOARD__DEFAULT_PASSWORD="hunter2"
		EMQX_AUTHORIZATION__CACHE__TTL=1m EMQX_LISTENERS__TCP__DEFAULT__BIND=0.0.0.0:1883 EMQX_LISTENERS__TCP__DEFAULT__ENABLE=true
		EMQX_LISTENERS__SSL__DEFAULT__SSL_OPTIONS__VERIFY=verify_none EMQX_AUTH__HTTP__ENABLE_PIPELINING=100 EMQX_AUTH_TOKEN=x`)...)
	testkit.Must(t, err)
	got := cfg.String("mqtt.acl_nomatch") + " " + cfg.String("acl_deny_action") + " " + cfg.Secret("dashboard.default_user.password").Reveal()
	if want := "deny disconnect hunter2"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestVariablesOfLaterReleases(t *testing.T) {
	table, err := NewTable(Core())
	testkit.Must(t, err)
	const app = "EMQX_MANAGEMENT__DEFAULT_APPLICATION__"
	for variables, want := range map[string]string{
		`EMQX_API_KEY__BOOTSTRAP_FILE="/keys"`:                    "management.bootstrap_file=/keys compat.release=5.8 management.public_metrics=on",
		`EMQX_MANAGEMENT__BOOTSTRAP_APPS_FILE=/keys`:              "management.bootstrap_file=/keys compat.release=documented management.public_metrics=off",
		app + "SECRET=hunter2":                                    "management.bootstrap_app.id=admin",
		app + "SECRET=hunter2 " + app + "ID=ops":                  "management.bootstrap_app.id=ops",
		app + "SECRET=public":                                     "management.bootstrap_app.id=",
		"EMQX_LOADED_PLUGINS=emqx_auth_mnesia,x":                  "plugins.loaded=emqx_auth_username,emqx_auth_clientid,x",
		"EMQX_BROKER__SHARED_SUBSCRIPTION_STRATEGY=hash_clientid": "broker.shared_subscription_strategy=hash",
		"EMQX_ZONE__EXTERNAL__RATE_LIMIT__CONN_MESSAGES_IN=10,1s": "zone.external.publish_limit=10,1s",
		"LACEWING_COMPAT__RELEASE=4.4 EMQX_NODE__ROLE=core":       "management.listener.http=8081",
	} {
		cfg, err := Load(table, LoadOptions{Environ: strings.Fields(variables)})
		testkit.Must(t, err)
		for pair := range strings.FieldsSeq(want) {
			if key, value, _ := strings.Cut(pair, "="); cfg.Raw(key) != value {
				t.Errorf("%s: %s is %q, want %q", variables, key, cfg.Raw(key), value)
			}
		}
	}
}
