package features

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

func TestEverydayOperationsOfV5(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := startSimulated(t, 2)
		nodes := cl.Nodes
		a, b := memberAPI(t, nodes[0]), memberAPI(t, nodes[1])
		one := dialSimulated(t, nodes[0], helloAs("one", "pump"))
		dialSimulated(t, nodes[1], helloAs("two", "pump"))

		b.want(200, `POST /api/v5/clients/one/subscribe {"topic":"room/1","qos":1}`, `"topic":"room/1"`)
		a.want(200, `POST /api/v5/clients/two/subscribe {"topic":"$share/g/room/1"}`)
		a.want(404, `POST /api/v5/clients/nobody/subscribe {"topic":"a"}`, "CLIENTID_NOT_FOUND")
		a.want(200, "GET /api/v5/subscriptions?topic=room/1", `"count":1`, `"clientid":"one"`)
		a.want(200, "GET /api/v5/subscriptions?topic=room/1&page=2&limit=1", `"count":1`, `"data":[]`)
		a.want(200, "GET /api/v5/subscriptions?topic=room/1&share_group=g", `"count":1`, `"clientid":"two"`)
		a.want(200, `POST /api/v5/publish {"topic":"room/1","payload":"on","qos":1,"retain":true}`)
		one.Want("room/1", 1, "on")
		b.want(204, `POST /api/v5/clients/one/unsubscribe {"topic":"room/1"}`)
		b.want(200, "GET /api/v5/clients/one/subscriptions", "[]")

		const retained = "/api/v5/mqtt/retainer/message"
		a.want(202, `POST /api/v5/publish {"topic":"room/2","payload":"on","qos":1,"retain":true}`)
		a.want(200, "GET "+retained+"s?topic=room/%2B&limit=1&page=2", `"count":2`, `"topic":"room/2"`, `"from_clientid":"http_api"`)
		a.want(200, "GET "+retained+"s", `"topic":"room/1"`, `"topic":"room/2"`)
		a.want(400, "GET "+retained+"s?topic=a/%23/b")
		a.want(204, "DELETE "+retained+"/room%2F1")
		a.want(404, "DELETE "+retained+"/room%2F1", "NOT_FOUND")
		a.want(204, "DELETE "+retained+"/room%2F%23")
		testkit.Eventually(t, "the other node has deleted the messages", func() bool {
			return nodes[1].Machine.Engine.Load().RetainedOf("room/1") == nil && nodes[1].Machine.Engine.Load().RetainedOf("room/2") == nil
		})

		const rules = "/api/v5/authorization/sources/built_in_database/rules"
		a.want(200, "GET "+rules+"/clients", `"data":[]`, `"count":0`)
		a.want(501, "POST "+rules+`/clients [{"clientid":"one","rules":[]}]`)
		a.want(204, "POST "+rules+`/all {"rules":[{"permission":"deny","action":"all","topic":"news"}]}`)
		b.want(200, "GET "+rules+"/all", `"topic":"news"`)
		wantAccess(t, one, "news", false)
		b.want(204, "DELETE "+rules+"/all")
		a.want(200, "GET "+rules+"/all", `{"rules":[]}`)
		wantAccess(t, one, "news", true)

		a.want(204, `POST /api/v5/clients/kickout/bulk ["one","nobody","two"]`)
		b.want(200, "GET /api/v5/clients", `"count":0`)
	})
}

func TestEverydayOperationsOfV4(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t, "plugins.loaded=auth_username,dashboard", "management.max_row_limit=2")
	a := apiOf(t, b)
	a.want(200, `POST /api/v4/auth_username {"username":"pump","password":"old"}`)
	if _, err := testclient.Dial(b.Address(), helloAs("one", "pump")); err == nil {
		t.Error("a wrong password was accepted")
	}
	a.want(200, `PUT /api/v4/auth_username/pump {"password":"secret"}`, `"code":0`)
	a.want(200, `PUT /api/v4/auth_username/nobody {"password":"secret"}`, `"code":102`)
	one := nodetest.Dial(t, b.Address(), helloAs("one", "pump"))
	a.want(200, "GET /api/v4/clients/username/pump", `"clientid":"one"`)
	a.want(200, "GET /api/v4/clients/username/nobody", `"data":[]`)
	nodetest.Dial(t, b.Address(), helloAs("two", "pump"))
	nodetest.Dial(t, b.Address(), helloAs("three", "pump"))
	a.want(200, "GET /api/v4/clients/username/pump", `"code":108`)

	testkit.Must(t, one.Subscribe("t", 1))
	a.want(200, `POST /api/v4/mqtt/publish_batch [{"topic":"t","payload":"YQ==","encoding":"utf-8","qos":1},{"topic":"#"},{"topic":"t","payload":"YQ==","encoding":"base64","qos":1}]`, `"code":115`)
	one.Want("t", 1, "YQ==")
	one.Want("t", 1, "a")

	a.want(200, "GET /api/v4/rules", `"data":[]`)
	a.want(200, `POST /api/v4/rules {"id":"hot","rawsql":"SELECT * FROM \"t\"","actions":[{"name":"inspect"}]}`, `"code":0`)
	a.want(200, "GET /api/v4/rules", `"id":"hot"`, `"count":1`)
	a.want(200, "GET /api/v4/rules/hot", `"name":"inspect"`)
	a.want(200, "GET /api/v4/rules/cold", `"code":404`)
}
