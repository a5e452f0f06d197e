//go:build integration

package authmongo

import (
	"fmt"
	"slices"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/lacewing-mqtt/lacewing/internal/servertest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/authtest"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

func ignoreCaseAndAccents() *options.CreateCollectionOptionsBuilder {
	return options.CreateCollection().SetCollation(&options.Collation{Locale: "en", Strength: 1})
}

func testFailsClosed(t *testing.T, addr string, db *mongo.Database) {
	// The users' collection accepts other spellings, and the rules' collection needs the stored one.
	testkit.Must(t, db.CreateCollection(t.Context(), "mqtt_user", ignoreCaseAndAccents()))
	// Reading this view fails on the server, because no username is a number.
	testkit.Must(t, db.CreateView(t.Context(), "failing", "mqtt_acl", bson.A{bson.M{"$addFields": bson.M{"n": bson.M{"$toInt": "$username"}}}}))
	set := func(collection string, fields bson.M) func(*testing.T) {
		return func(t *testing.T) {
			_, err := db.Collection(collection).UpdateMany(t.Context(), bson.M{}, bson.M{"$set": fields})
			testkit.Must(t, err)
		}
	}
	tooMany := bson.A{"#"}
	for i := range backend.MaxRules {
		tooMany = append(tooMany, fmt.Sprint("t/", i))
	}
	authtest.Run(t, authtest.Plugin{
		Descriptor:   Descriptor(),
		FailOpen:     "auth.mongo.acl_fail_open=true",
		ShortTimeout: []string{"auth.mongo.query_timeout=200ms"},
		Setup: func(t *testing.T, users []authtest.User) authtest.Backend {
			for _, collection := range []string{"mqtt_user", "mqtt_acl"} {
				_, err := db.Collection(collection).DeleteMany(t.Context(), bson.M{})
				testkit.Must(t, err)
			}
			for _, u := range users {
				insert(t, db, "mqtt_user", bson.M{"username": u.Name, "password": u.Password, "is_superuser": u.Superuser})
				insert(t, db, "mqtt_acl", bson.M{"username": u.Name, "pubsub": u.Topics})
			}
			line := servertest.NewLine(t, addr)
			return authtest.Backend{
				Settings: []string{"auth.mongo.server=" + line.Addr, "auth.mongo.auth_query.password_hash=plain", "auth.mongo.super_query=on", "auth.mongo.acl_query=on"},
				Stop:     func() { line.Cut(true) },
			}
		},
		Faults: []authtest.Fault{
			{Case: authtest.LoginError, Name: "query fails", Probe: plugins.Failed, Settings: []string{"auth.mongo.auth_query.collection=failing"}},
			{Case: authtest.LoginError, Name: "broker may not log in", Probe: plugins.Rejected, Settings: []string{"auth.mongo.login=nobody", "auth.mongo.password=hunter2", "auth.mongo.query_timeout=500ms"}},
			{Case: authtest.RulesError, Name: "query fails", Settings: []string{"auth.mongo.acl_query.collection=failing"}},
			{Case: authtest.SuperuserError, Name: "query fails", Settings: []string{"auth.mongo.super_query.collection=failing"}},
			{Case: authtest.MalformedLogin, Name: "null", Apply: set("mqtt_user", bson.M{"password": nil})},
			{Case: authtest.MalformedLogin, Name: "array", Apply: set("mqtt_user", bson.M{"password": bson.A{"wrong"}})},
			{Case: authtest.MalformedRule, Name: "null", Apply: set("mqtt_acl", bson.M{"subscribe": nil})},
			{Case: authtest.MalformedRule, Name: "string for an array", Apply: set("mqtt_acl", bson.M{"pubsub": "#"})},
			{Case: authtest.MalformedRule, Name: "invalid elements", Apply: set("mqtt_acl", bson.M{"pubsub": bson.A{"", nil, 1, "a/#/b"}})},
			{
				Case: authtest.MalformedRule, Name: "deny rule of EMQX 5", Settings: []string{"auth.mongo.acl_nomatch=ignore"},
				Apply: set("mqtt_acl", bson.M{"permission": "deny", "action": "all", "topics": bson.A{"foreign/#"}}),
			},
			{Case: authtest.MalformedSuperuser, Name: "string", Apply: set("mqtt_user", bson.M{"is_superuser": "false"})},
			{Case: authtest.TooManyRules, Name: "topics", Apply: set("mqtt_acl", bson.M{"pubsub": tooMany})},
			{Case: authtest.TooManyRules, Name: "documents", Apply: func(t *testing.T) {
				set("mqtt_acl", bson.M{"pubsub": bson.A{"#"}})(t)
				insert(t, db, "mqtt_acl", slices.Repeat([]any{bson.M{"username": "ann"}}, backend.MaxRules)...)
			}},
			{Case: authtest.UnknownPlaceholder, Name: "auth_query", Settings: []string{"auth.mongo.auth_query.selector=username=${nonsense}"}},
			{Case: authtest.UnknownPlaceholder, Name: "super_query", Settings: []string{"auth.mongo.super_query.selector=username=%x"}, Mention: "%x"},
			{Case: authtest.UnknownPlaceholder, Name: "acl_query", Settings: []string{"auth.mongo.acl_query.selector.1=username=a${nonsense}"}},
			{Case: authtest.UnknownPlaceholder, Name: "collection", Settings: []string{"auth.mongo.acl_query.collection=acl_%u"}, Mention: "%u"},
		},
	})
}
