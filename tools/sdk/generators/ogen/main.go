// This program calls a node with the clients that ogen has generated from its documents. See check.sh.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/ogen-go/ogen/ogenerrors"

	"generators/ogen/apilacewing"
	"generators/ogen/apinode"
	_ "generators/ogen/apiv2" // only compiled, because ogen cannot tell its success from its failure
	"generators/ogen/apiv3"
	_ "generators/ogen/apiv3code" // it has the same kind of union
	"generators/ogen/apiv4"
	"generators/ogen/apiv5"
)

// basic is the underlying type of the credentials of Basic authentication in every generated package.
type basic = struct {
	Username, Password string
	Roles              []string
}

// adminUser is the security source of every API. It offers only an admin user.
type adminUser[User ~basic, Key, Token any] struct{}

func (adminUser[User, Key, Token]) AdminUser(context.Context, string) (User, error) {
	name, password, _ := strings.Cut(os.Getenv("LACEWING_USER"), ":")
	return User{Username: name, Password: password}, nil
}

func (adminUser[User, Key, Token]) Application(context.Context, string) (none Key, _ error) {
	return none, ogenerrors.ErrSkipClientSecurity
}

func (adminUser[User, Key, Token]) Login(context.Context, string) (none Token, _ error) {
	return none, ogenerrors.ErrSkipClientSecurity
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

// as returns a response that must have the type *T.
func as[T any](response any, err error) *T {
	value, ok := must(response, err).(*T)
	if !ok {
		log.Panicf("ogen: got the response %#v, want a %T", response, value)
	}
	return value
}

func want(api string, ok bool) {
	if !ok {
		log.Fatalf("ogen, %s: unexpected response", api)
	}
}

func main() {
	ctx, url := context.Background(), os.Getenv("LACEWING_DASHBOARD")+"/api"

	own := must(apilacewing.NewClient(url+"/lacewing/v1", adminUser[apilacewing.AdminUser, apilacewing.Application, apilacewing.Login]{}))
	as[apilacewing.BanAppliedHeaders](own.CreateBan(ctx, &apilacewing.NewBan{Type: "client_id", Value: "ogen"}, apilacewing.CreateBanParams{}))
	bans := as[apilacewing.BansHeaders](own.ListBans(ctx, apilacewing.ListBansParams{Value: apilacewing.NewOptString("ogen")}))
	want("lacewing", bans.Response.Total == 1)

	v5 := must(apiv5.NewClient(url+"/v5", adminUser[apiv5.AdminUser, apiv5.Application, apiv5.Login]{}))
	as[apiv5.BanHeaders](v5.CreateBan(ctx, &apiv5.NewBan{As: "clientid", Who: "ogen5"}))
	bans5 := as[apiv5.BansHeaders](v5.ListBans(ctx, apiv5.ListBansParams{Clientid: apiv5.NewOptString("ogen5")}))
	want("v5", len(bans5.Response.Data) == 1)

	if os.Getenv("LACEWING_DIALECT") != "code" {
		v3 := must(apiv3.NewClient(url+"/v3", adminUser[apiv3.AdminUser, apiv3.Application, any]{}))
		as[apiv3.BanHeaders](v3.CreateBanned(ctx, &apiv3.Ban{As: "client_id", Who: "ogen3"}, apiv3.CreateBannedParams{}))
		all := as[apiv3.BannedPageHeaders](v3.ListBanned(ctx, apiv3.ListBannedParams{}))
		want("v3", len(all.Response.Items) >= 3)
	}

	// The other APIs have no bans.
	v4 := must(apiv4.NewClient(url+"/v4", adminUser[apiv4.AdminUser, apiv4.Application, any]{}))
	want("v4", len(as[apiv4.NodeListHeaders](v4.ListNodes(ctx)).Response.Data) == 1)
	node := must(apinode.NewClient(url+"/node", adminUser[apinode.AdminUser, any, any]{}))
	as[apinode.NodeStatusHeaders](node.NodeStatus(ctx, apinode.NodeStatusParams{}))

	want("lacewing", os.Setenv("LACEWING_USER", "admin:wrong") == nil)
	refused := as[apilacewing.UnauthorizedHeaders](own.ListBans(ctx, apilacewing.ListBansParams{}))
	want("lacewing", strings.Contains(refused.Response.Message, "missing or wrong"))
	fmt.Println("ogen: all clients work")
}
