//go:build integration

package authmongo

import (
	"fmt"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/servertest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

func TestMemberThatDropsPacketsIsPassedOver(t *testing.T) {
	addr, db := server(t, "--replSet=plant")
	initiate := bson.M{"replSetInitiate": bson.M{"_id": "plant", "members": bson.A{bson.M{"_id": 0, "host": addr}}}}
	testkit.Must(t, db.Client().Database("admin").RunCommand(t.Context(), initiate).Err())
	testkit.Retry(t, func() error {
		_, err := db.Collection("mqtt_user").InsertOne(t.Context(), bson.M{"username": "ann", "password": "p"})
		return err
	})
	for _, mode := range []string{"master", "slave_ok"} {
		b := plugintest.Start(t, Descriptor(), "auth.mongo.server="+servertest.Silent(t)+","+addr, "auth.mongo.type=rs", "auth.mongo.r_mode="+mode,
			"auth.mongo.auth_query.collection=mqtt_user", "auth.mongo.auth_query.password_field=password", "auth.mongo.auth_query.password_hash=plain",
			"auth.mongo.auth_query.selector=username=%u", "mqtt.allow_anonymous=false")
		testkit.Retry(t, func() error {
			if _, code := b.Login(plugintest.User("c", "ann", "p")); code != packet.Success {
				return fmt.Errorf("%s: got %v, want a login", mode, code)
			}
			return nil
		})
	}
}
