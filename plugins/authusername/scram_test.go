package authusername

import (
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// A SCRAM client sends the name as SASLprep prepares it, whichever form was stored.
func TestScramFindsUnpreparedUsername(t *testing.T) {
	b := plugintest.Start(t, Descriptor())
	for _, stored := range []string{"jose\u0301", "zoe\u0308 \u00e9", "ａｎｎ"} {
		c, err := raftstore.NewCredential(Kind, stored, "sha256", "secret")
		testkit.Must(t, err)
		testkit.Must(t, b.Store.PutCredential(t.Context(), c, raftstore.IfAbsent))

		step := logInByScram(t, scram{store: b.Store}.Begin(&engine.ConnectRequest{}), c)
		if step.Code != packet.Success || step.Decision.Username != stored {
			t.Errorf("%+q: got %v as %+q", stored, step.Code, step.Decision.Username)
		}
	}
}

// logInByScram runs a conversation with the password "secret", and returns its last step.
func logInByScram(t *testing.T, x engine.AuthExchange, c raftstore.Credential) engine.AuthStep {
	first := "n=" + raftstore.Prepared(c.ID) + ",r=0123456789"
	challenge := string(x.Step(t.Context(), []byte("n,,"+first)).Data)
	nonce, _, _ := strings.Cut(challenge, ",")
	final := "c=biws," + nonce
	salted, err := pbkdf2.Key(sha256.New, "secret", c.Salt, c.Scram.Iterations, sha256.Size)
	testkit.Must(t, err)
	proof := mac(salted, "Client Key")
	subtle.XORBytes(proof, proof, mac(c.Scram.StoredKey, first+","+challenge+","+final))
	return x.Step(t.Context(), fmt.Appendf(nil, "%s,p=%s", final, base64.StdEncoding.EncodeToString(proof)))
}

func TestBindings(t *testing.T) {
	b := plugintest.Start(t, Descriptor(), "auth.user.binding.1=a%20b one", "auth.user.binding.2=a%20b two")
	method := scram{b.Store, limits{clientIDs: map[string]map[string]bool{"a b": {"one": true, "two": true}}}}
	for _, user := range []string{"a b", "free"} {
		c, err := raftstore.NewCredential(Kind, user, "sha256", "secret")
		testkit.Must(t, err)
		testkit.Must(t, b.Store.PutCredential(t.Context(), c, raftstore.IfAbsent))
		for _, id := range []string{"one", "two", "three"} {
			_, byPassword := b.Login(plugintest.User(id, user, "secret"))
			byScram := logInByScram(t, method.Begin(&engine.ConnectRequest{ClientID: id}), c).Code
			if want := user == "free" || id != "three"; byPassword.Failed() == want || byScram.Failed() == want {
				t.Errorf("%s as %s: got %v by password and %v by SCRAM", user, id, byPassword, byScram)
			}
		}
	}
}
