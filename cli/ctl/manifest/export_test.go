package manifest

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestExportHasRulesForAllClients(t *testing.T) {
	f := newFixture(t, map[string]string{"stream.own.filters": "own/#"})
	rules := api.ListRules{{Permission: "deny", Action: "all", Topic: "admin/#"}, {Permission: "allow", Action: "publish", Topic: "${username}/#"}}
	testkit.Must(t, apiclient.Do(f.client.Lacewing.PutCommonAccess(t.Context(), api.CommonAccess{Rules: rules})))
	testkit.Must(t, apiclient.Do(f.client.Lacewing.PutUserAccess(t.Context(), api.UserAccessChange{Items: []api.UserAccess{{Username: "pump", Rules: rules}}})))
	exported, warnings := f.export()
	wantText(t, warnings, "single users are not exported (users that have rules: 1)", "these streams are not exported, because the configuration of a node defines them: own", "API keys")

	other := newFixture(t, nil)
	other.refuse("all_clients_rules:\n- {permission: deny, action: all, topic: a}\n- {permission: deny, action: all, topic: a/#/b}", "f:3: all_clients_rules")
	wantText(t, other.apply(exported, Options{}), "+ rule: deny all admin/# + rule: allow publish ${username}/#")
	if list := other.node.Store().View().AccessList(""); list == nil || len(list.Rules) != 2 {
		t.Errorf("got the list %+v, want both rules", list)
	}
	wantText(t, other.apply("all_clients_rules: []", Options{}), "--prune deletes it")
	wantText(t, other.apply("all_clients_rules: []", Options{Prune: true}), "delete rules for all clients")
}

func TestExportOmitsTokensInTemplates(t *testing.T) {
	requests := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		requests <- r.URL.String() + " " + string(body)
	}))
	defer server.Close()
	f := newFixture(t, nil)
	out := f.apply(`settings: {auth.http.auth_req.params: "clientid=%c,password=%P,api_key=hunter1", auth.http.acl_req.params: "password=%P"}
sinks:
  web:
    type: http
    settings: {url: "`+server.URL+`", path: "in/${v}?key=${v}&access_token=hunter2", body: '{"api_key":"hunter3","v":${v}}'}
rules:
  r: {sql: SELECT 1 AS v FROM "t", actions: [{type: sink, sink: web}]}
`, Options{})
	exported, warnings := f.export()
	log, err := apiclient.Fetch[json.RawMessage](f.client.Lacewing.ListAudit(t.Context(), nil))
	testkit.Must(t, err)
	if all := out + exported + warnings + string(log.Raw); strings.Contains(all, "hunter") {
		t.Errorf("a secret is in:\n%s", all)
	}
	wantText(t, exported, "path: {env: SINK_WEB_PATH} # in/${v}?key=${v}&access_token=******", "body: {env: SINK_WEB_BODY}", "auth_req.params: {env:", "acl_req.params: password=%P")
	wantText(t, warnings, "body has a secret inside")

	f.apply(strings.Replace(exported, "      url:", "      timeout: 20s\n      url:", 1), Options{KeepSecrets: true, Prune: true})
	testkit.Must(t, apiclient.Do(f.client.Lacewing.PublishMessage(t.Context(), api.NewMessage{Topic: "t"})))
	if got, want := <-requests, `/in/1?key=1&access_token=hunter2 {"api_key":"hunter3","v":1}`; got != want {
		t.Errorf("got the request %s, want %s", got, want)
	}
	wantText(t, f.apply(`sinks: {web: {type: http, settings: {url: "`+server.URL+`"}}}`, Options{}), "- path: in/", "- body: {")

	f.apply(`rules: {r: {sql: SELECT 1 AS v FROM "t", actions: [{type: republish, topic: u, payload: '{"token":"a"}'}]}}`, Options{})
	_, warnings = f.export()
	wantText(t, warnings, "rule r: an action seems to have a secret")
}

func TestExportQuotesWhatYAML11ReadsOtherwise(t *testing.T) {
	for _, text := range []string{"no", "No", "ON", "off", "yes", "y", "N", "12:30", "=", "true", "007", "~"} {
		if data, err := yaml.Marshal(textNode(text)); err != nil || string(data) != `"`+text+"\"\n" {
			t.Errorf("got %q and %v, want %s in quotes", data, err, text)
		}
	}
}

func TestSchemaHasFieldsOfTheAPI(t *testing.T) {
	var schema struct {
		Properties struct {
			Rules struct {
				AdditionalProperties struct{ Properties map[string]any }
			}
		}
	}
	data, err := JSONSchema()
	testkit.Must(t, err)
	err = json.Unmarshal(data, &schema)
	if fields := schema.Properties.Rules.AdditionalProperties.Properties; err != nil || fields["dialect"] == nil || fields["name"] != nil {
		t.Errorf("got the fields %v and the error %v, want those of RuleSpec without the name", fields, err)
	}
}

func TestExportOmitsTokensInURLs(t *testing.T) {
	for name, url := range map[string]string{"path": "http://HOST/services/hunter2", "username": "http://hunter2@HOST"} {
		t.Run(name, func(t *testing.T) { testExportOmitsToken(t, strings.Replace(url, "HOST", testkit.Address(t), 1)) })
	}
}

func testExportOmitsToken(t *testing.T, url string) {
	f := newFixture(t, nil)
	f.apply("settings: {web.hook.api.url: '"+url+"'}\nsinks: {chat: {type: http, settings: {url: '"+url+"'}}}", Options{})
	exported, warnings := f.export()
	wantText(t, exported, "url: {env: SINK_CHAT_URL}", "url: {env: WEB_HOOK_API_URL}")
	if strings.Contains(exported+warnings, "hunter2") {
		t.Errorf("the token is in:\n%s\n%s", exported, warnings)
	}
	wantNoChange := func(o Options) {
		t.Helper()
		file, err := Parse("f", []byte(exported))
		testkit.Must(t, err)
		_, err = file.Apply(t.Context(), f.client, o, func(c Change) { t.Errorf("got the change %v of %s", c.Action, c.Subject()) })
		testkit.Must(t, err)
	}
	wantNoChange(Options{})
	wantText(t, f.apply(exported, Options{}), "keeps its stored value")
	wantNoChange(Options{KeepSecrets: true})
	t.Setenv("SINK_CHAT_URL", url)
	t.Setenv("WEB_HOOK_API_URL", url)
	wantNoChange(Options{Prune: true})
}
