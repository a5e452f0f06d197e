// This program calls a node with the clients that oapi-codegen has generated from its documents. See check.sh.
package main

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"strings"

	"generators/oapi/apilacewing"
	"generators/oapi/apinode"
	"generators/oapi/apiv2"
	"generators/oapi/apiv3"
	"generators/oapi/apiv3code"
	"generators/oapi/apiv4"
	"generators/oapi/apiv5"
)

func logIn(_ context.Context, r *http.Request) error {
	name, password, _ := strings.Cut(os.Getenv("LACEWING_USER"), ":")
	r.SetBasicAuth(name, password)
	return nil
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

func want(api string, ok bool, body []byte) {
	if !ok {
		log.Fatalf("oapi-codegen, %s: unexpected response %s", api, body)
	}
}

func main() {
	ctx, url := context.Background(), os.Getenv("LACEWING_DASHBOARD")+"/api"

	own := must(apilacewing.NewClientWithResponses(url + "/lacewing/v1"))
	applied := must(own.CreateBanWithResponse(ctx, apilacewing.NewBan{Type: apilacewing.BanByClientID, Value: "oapi"}, logIn))
	want("lacewing", applied.JSON200 != nil, applied.Body)
	bans := must(own.ListBansWithResponse(ctx, &apilacewing.ListBansParams{Value: new("oapi")}, logIn))
	want("lacewing", bans.JSON200 != nil && bans.JSON200.Total == 1, bans.Body)
	refused := must(own.ListBansWithResponse(ctx, nil, func(_ context.Context, r *http.Request) error {
		r.SetBasicAuth("admin", "wrong")
		return nil
	}))
	want("lacewing", refused.JSON401 != nil && strings.Contains(refused.JSON401.Message, "missing or wrong"), refused.Body)

	v5 := must(apiv5.NewClientWithResponses(url + "/v5"))
	ban5 := must(v5.CreateBanWithResponse(ctx, apiv5.NewBan{As: "clientid", Who: "oapi5"}, logIn))
	want("v5", ban5.JSON200 != nil, ban5.Body)
	bans5 := must(v5.ListBansWithResponse(ctx, &apiv5.ListBansParams{Clientid: new("oapi5")}, logIn))
	want("v5", bans5.JSON200 != nil && len(bans5.JSON200.Data) == 1, bans5.Body)

	if os.Getenv("LACEWING_DIALECT") == "code" {
		v3 := must(apiv3code.NewClientWithResponses(url + "/v3"))
		ban := must(v3.CreateBannedWithResponse(ctx, apiv3code.Ban{As: "client_id", Who: "oapi3"}, logIn))
		want("v3-code", ban.JSON200 != nil && ban.JSON200.Code == 0, ban.Body)
		all := must(v3.ListBannedWithResponse(ctx, nil, logIn))
		want("v3-code", all.JSON200 != nil && len(all.JSON200.Data) >= 3, all.Body)
	} else {
		v3 := must(apiv3.NewClientWithResponses(url + "/v3"))
		ban := must(v3.CreateBannedWithResponse(ctx, apiv3.Ban{As: "client_id", Who: "oapi3"}, logIn))
		want("v3", ban.JSON201 != nil, ban.Body)
		all := must(v3.ListBannedWithResponse(ctx, nil, logIn))
		want("v3", all.JSON200 != nil && len(all.JSON200.Items) >= 3, all.Body)
	}

	// The other APIs have no bans.
	nodes4 := must(must(apiv4.NewClientWithResponses(url+"/v4")).ListNodesWithResponse(ctx, logIn))
	want("v4", nodes4.JSON200 != nil && nodes4.JSON200.Data != nil && len(*nodes4.JSON200.Data) == 1, nodes4.Body)
	nodes2 := must(must(apiv2.NewClientWithResponses(url+"/v2")).ListNodesWithResponse(ctx, logIn))
	want("v2", nodes2.JSON200 != nil && len(nodes2.JSON200.Result) == 1, nodes2.Body)
	status := must(must(apinode.NewClientWithResponses(url+"/node")).NodeStatusWithResponse(ctx, logIn))
	want("node", status.JSON200 != nil, status.Body)
	fmt.Println("oapi-codegen: all clients work")
}
