package config_test

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
)

// slipsTable has the core keys, and keys of the kinds that plugins bring.
func slipsTable(t testing.TB) *config.Table {
	t.Helper()
	table, err := config.NewTable(config.Core(), []config.Key{
		{Name: "hook.url", Type: config.String, Doc: "."}, {Name: "hook.query", Type: config.String, Doc: "."},
		{Name: "hook.filters", Type: config.List, Doc: "."}, {Name: "user.$N.password", Type: config.SecretT, Doc: "."},
		{Name: "coap.port", Type: config.Address, Doc: "."},
	})
	if err != nil {
		t.Fatal(err)
	}
	return table
}

// outcome loads a configuration and describes what the operator is told.
func outcome(table *config.Table, o config.LoadOptions) string {
	switch c, err := config.Load(table, o); {
	case err != nil:
		return "rejected: " + err.Error()
	case len(c.Notices()) > 0:
		return "reported: " + strings.Join(c.Notices(), "; ")
	}
	return ""
}

func TestNearMissVariablesAreRejectedOrReported(t *testing.T) {
	table := slipsTable(t)
	for variable, meant := range map[string]string{
		"LACEWING_MQTT_ALLOW_ANONYMOUS":                  "LACEWING_MQTT__ALLOW_ANONYMOUS",
		"LACEWING_MQTT_ALLOWANONYMOUS":                   "LACEWING_MQTT__ALLOW_ANONYMOUS",
		"LACEWING_MQTT_ALLOW_ANONYMUOS":                  "LACEWING_MQTT__ALLOW_ANONYMOUS",
		"LACEWING_DASHBOARD_DEFAULT_USER_PASSWORD":       "LACEWING_DASHBOARD__DEFAULT_USER__PASSWORD",
		"LACEWING_LISTENER_TCP_EXTERNAL":                 "LACEWING_LISTENER__TCP__EXTERNAL",
		"LACEWING_LISTENER_TCP_EXTERNAL_MAX_CONNECTIONS": "LACEWING_LISTENER__TCP__EXTERNAL__MAX_CONNECTIONS",
		"LACEWING_LISTENER_TCP_EXTERNAL_ACCESS_2":        "LACEWING_LISTENER__TCP__EXTERNAL__ACCESS__2",
		"LACEWING_ZONE_MY_PLANT_ALLOW_ANONYMOUS":         "LACEWING_ZONE__MY_PLANT__ALLOW_ANONYMOUS",
		"LACEWING_USER_1_PASSWORD":                       "LACEWING_USER__1__PASSWORD",
		"LACEWING_COAP_PORT":                             "LACEWING_COAP__PORT",
		"LACEWNG_MQTT__ALLOW_ANONYMOUS":                  "LACEWING_MQTT__ALLOW_ANONYMOUS",
		"lacewing_mqtt__allow_anonymous":                 "LACEWING_MQTT__ALLOW_ANONYMOUS",
		"EMQX_ALLOW_ANONYMUS":                            "EMQX_ALLOW_ANONYMOUS",
		"EMQX_ZONE__EXTERNAL__ALLOW__ANONYMOUS":          "EMQX_ZONE__EXTERNAL__ALLOW_ANONYMOUS",
		"EMQX_ADMIN_PASWORD":                             "EMQX_ADMIN_PASSWORD",
		"EMQ_MQTT_ALLOW_ANONYMOUS":                       "EMQ_MQTT__ALLOW_ANONYMOUS",
	} {
		want := "reported: " + variable + ": unknown variable, ignored; did you mean " + meant + "?"
		if strings.HasPrefix(variable, config.EnvPrefix) {
			want = "rejected: " + variable + ": unknown variable; did you mean " + meant + "?"
		}
		if got := outcome(table, config.LoadOptions{Environ: []string{variable + "=false"}}); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func TestVariablesOfOtherProgramsAreIgnored(t *testing.T) {
	environ := strings.Fields("LACEWING_USER=u LACEWING_PASSWORD=p LACEWING_EMQ_FILES=f LACEWING_COOKIE=c LACEWING_= EMQX_VERSION=3 EMQX_HOME=/opt EMQX_WAIT_TIME=5")
	for service := range strings.FieldsSeq("LACEWING LACEWING_COAP LACEWING_NODES LACEWING_LISTENER_TCP LACEWING_DASHBOARD EMQX EMQX_TCP EMQX_DASHBOARD_HTTP EMQ_SSL") {
		for v := range strings.FieldsSeq(`PORT=tcp://10.0.0.1:1883 SERVICE_HOST=10.0.0.1 SERVICE_PORT=1883 SERVICE_PORT_MQTT_TLS=8883
			PORT_1883_TCP=tcp://10.0.0.1:1883 PORT_1883_TCP_PORT=1883 PORT_5683_UDP_PROTO=udp PORT_1883_TCP_ADDR=10.0.0.1`) {
			environ = append(environ, service+"_"+v)
		}
	}
	if got := outcome(slipsTable(t), config.LoadOptions{Environ: environ}); got != "" {
		t.Error(got)
	}
}

func TestCommentsAndQuotesNeverSilentlyJoinAValue(t *testing.T) {
	table := slipsTable(t)
	const accepted, rejected, reported = "", "rejected", "reported"
	for _, c := range []struct{ key, value, verdict, cause string }{
		{"plugins.loaded", "emqx_retainer # emqx_auth_username", rejected, "comment"},
		{"plugins.loaded", "emqx_retainer,#emqx_auth_username", rejected, "comment"},
		{"plugins.loaded", `"emqx_retainer | emqx_recon"`, accepted, ""},
		{"cluster.static.seeds", "a@h,b@h\t# c@h", rejected, "comment"},
		{"cluster.static.seeds", "a@h, #b@h", rejected, "comment"},
		{"cluster.static.seeds", "a@h ; old", rejected, "comment"},
		{"cluster.static.seeds", `"a@h","b@h"`, rejected, "quotes"},
		{"cluster.static.seeds", `["a@h"]`, rejected, "quotes"},
		{"cluster.static.seeds", `"a@h,b@h"`, accepted, ""},
		{"hook.filters", "a/#, #, b c/+", accepted, ""},
		{"hook.url", "http://127.0.0.1:9000/events  # ours", rejected, "comment"},
		{"hook.url", "http://u:river@h/ // ours", rejected, "comment"},
		{"hook.url", `'http://h/events'`, rejected, "quotes"},
		{"hook.url", "“http://h/events”", rejected, "quotes"},
		{"hook.url", "http://h/events#part", accepted, ""},
		{"hook.query", "select '#' from t where name = '%u'", accepted, ""},
		{"hook.query", "text # ours", reported, "comment"},
		{"user.1.password", "river  # north", reported, "comment"},
		{"user.1.password", `"river"`, reported, "quotes"},
		{"node.cookie", "${COOKIE}", reported, "not expanded"},
		{"node.cookie", "$COOKIE", reported, "not expanded"},
		{"hook.url", "http://${HOST:-a}/", reported, "not expanded"},
		{"hook.query", "select ${username} from $SYS", accepted, ""},
		{"user.1.password", `#river"#1`, accepted, ""},
	} {
		variable := config.EnvPrefix + strings.ToUpper(strings.ReplaceAll(c.key, ".", "__"))
		for _, o := range []config.LoadOptions{
			{File: file(t, c.key+" = "+c.value+"\r\n")}, {Environ: []string{variable + "=" + c.value}}, {Set: []string{c.key + "=" + c.value}},
		} {
			got := outcome(table, o)
			if verdict, _, _ := strings.Cut(got, ":"); verdict != c.verdict || !strings.Contains(got, c.cause) || strings.Contains(got, "river") {
				t.Errorf("%+v, %s: got %q, want %q for %q without the password", o, c.value, got, c.verdict, c.cause)
			}
		}
	}
}

func TestMalformedLinesDoNotRevealSecrets(t *testing.T) {
	table := slipsTable(t)
	for _, line := range []string{"node.cookie: river==", "node.cookie:river=", "node.cookie river=a", "node.cookie: river", "river=="} {
		for _, o := range []config.LoadOptions{{File: file(t, line+"\n")}, {Set: []string{line}}} {
			if got := outcome(table, o); !strings.Contains(got, "expected") || strings.Contains(got, "river") {
				t.Errorf("%s: got %q, want an error about the syntax, without the secret", line, got)
			}
		}
	}
}

func FuzzVariableNames(f *testing.F) {
	table := slipsTable(f)
	for _, seed := range []string{"", "_", "ZONE_X_ALLOW_ANONYMOUS", "LISTENER_TCP_$N_ACCESS_1", "LISTENER.TCP"} {
		f.Add(seed)
	}
	f.Fuzz(func(_ *testing.T, name string) {
		outcome(table, config.LoadOptions{Environ: []string{config.EnvPrefix + name + "=1", "EMQX_" + name + "=1", name}})
	})
}
