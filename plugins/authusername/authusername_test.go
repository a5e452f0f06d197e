package authusername

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// TestLogin has clients log in with names that are data, whatever is in them.
func TestLogin(t *testing.T) {
	odd := []string{"o'neill", "%u", "a b", "+/#", "$SYS", `x"*)(`, strings.Repeat("n", 1000)}
	b := plugintest.Start(t, Descriptor(), "auth.user.1.username=ann", "auth.user.1.password=first")
	for _, name := range odd {
		c, err := raftstore.NewCredential(Kind, name, "sha256", "of "+name)
		if err == nil {
			err = b.Store.PutCredential(t.Context(), c, raftstore.IfAbsent)
		}
		if err != nil {
			t.Fatal(err)
		}
		b.Connect(plugintest.User("c", name, "of "+name))
	}
	for _, c := range []struct {
		name    string
		connect *packet.Connect
		want    packet.ReasonCode
	}{
		{"configured", plugintest.User("c", "ann", "first"), packet.Success},
		{"a wrong password", plugintest.User("c", "ann", "second"), packet.BadUserNameOrPassword},
		{"an empty password", plugintest.User("c", "ann", ""), packet.BadUserNameOrPassword},
		{"without a name", plugintest.Anonymous("c"), packet.Success},                // anonymous clients may come in
		{"a name that nobody has", plugintest.User("c", "bob", "x"), packet.Success}, // anonymous clients may come in
	} {
		if _, code := b.Login(c.connect); code != c.want {
			t.Errorf("%s: got %v, want %v", c.name, code, c.want)
		}
	}
}

// TestConfigured starts the plugin with other settings, which never change a password.
func TestConfigured(t *testing.T) {
	b := plugintest.Start(t, Descriptor(), "auth.user.1.username=ann", "auth.user.1.password=first", "mqtt.allow_anonymous=false")
	b.Configure(map[string]string{
		"auth.user.1.username": "ann", "auth.user.1.password": "second", "auth.user.2.username": "bob", "auth.user.2.password": "third",
	})
	b.Connect(plugintest.User("a", "ann", "first"))
	b.Connect(plugintest.User("b", "bob", "third"))
	if err := b.TryConfigure(map[string]string{"auth.user.3.username": "eve"}); err == nil {
		t.Error("a user without a password was taken")
	}
	b.Connect(plugintest.User("a", "ann", "first")) // the plugin goes on as it was
}

func TestTrustCertificates(t *testing.T) {
	template := testkit.LeafTemplate("pump")
	template.Subject.SerialNumber = "7"
	cert := &engine.PeerCert{CommonName: "pump", DER: string(testkit.SelfSigned(t, template).Raw)}
	for _, c := range []struct {
		flag, name string
		denied     bool
	}{{"off", "pump", true}, {"on", "pump", false}, {"on", "serialNumber=7,CN=pump", false}, {"on", "admin", true}} {
		b := plugintest.Start(t, Descriptor(), "auth.user.trust_certificates="+c.flag)
		r := &engine.ConnectRequest{Username: c.name, HasUsername: true, PeerCert: cert, Zone: "external"}
		if d, _ := b.Engine.ExplainLogin(t.Context(), r); (d.Result == engine.Deny) != c.denied {
			t.Errorf("%+v: got %v", c, d.Result)
		}
	}
}
