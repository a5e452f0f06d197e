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

		x := scram{b.Store}.Begin(&engine.ConnectRequest{})
		first := "n=" + raftstore.Prepared(stored) + ",r=0123456789"
		challenge := string(x.Step(t.Context(), []byte("n,,"+first)).Data)
		nonce, _, _ := strings.Cut(challenge, ",")
		final := "c=biws," + nonce
		salted, err := pbkdf2.Key(sha256.New, "secret", c.Salt, c.Scram.Iterations, sha256.Size)
		testkit.Must(t, err)
		proof := mac(salted, "Client Key")
		subtle.XORBytes(proof, proof, mac(c.Scram.StoredKey, first+","+challenge+","+final))
		step := x.Step(t.Context(), fmt.Appendf(nil, "%s,p=%s", final, base64.StdEncoding.EncodeToString(proof)))
		if step.Code != packet.Success || step.Decision.Username != stored {
			t.Errorf("%+q: got %v as %+q", stored, step.Code, step.Decision.Username)
		}
	}
}
