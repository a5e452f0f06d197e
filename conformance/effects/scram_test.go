package effects

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/sha256"
	"encoding/base64"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
)

// The client's side of SCRAM-SHA-256 (RFC 5802, RFC 7677) over CONNECT and AUTH.
const (
	scramMethod = "SCRAM-SHA-256"
	scramNonce  = "fyko-d2lbbFgONRv9qkxdawL"
)

func scramProps(data string) wire.Props {
	return wire.Props{wire.Text(wire.PropAuthMethod, scramMethod), wire.Text(wire.PropAuthData, data)}
}

// scramFirst sends the CONNECT with the first message of a user.
func scramFirst(d *device, user string) {
	first := "n,,n=" + user + ",r=" + scramNonce
	d.write(d.connectBytes(hello{v: 5, id: d.id, props: scramProps(first)}))
}

// scramFinal answers the AUTH of the broker and returns what comes back.
func scramFinal(d *device, user, password string) *wire.Packet {
	d.t.Helper()
	auth := d.want(wire.TypeAuth)
	if auth.Code != 0x18 {
		d.t.Fatalf("got %s, want AUTH 0x18", auth)
	}
	data, _ := auth.Props.Find(wire.PropAuthData)
	challenge := data.S
	field := map[string]string{}
	for _, f := range strings.Split(challenge, ",") {
		k, v, _ := strings.Cut(f, "=")
		field[k] = v
	}
	salt, err := base64.StdEncoding.DecodeString(field["s"])
	rounds, numErr := strconv.Atoi(field["i"])
	if err != nil || numErr != nil {
		d.t.Fatalf("bad challenge %q", challenge)
	}
	salted, err := pbkdf2.Key(sha256.New, password, salt, rounds, sha256.Size)
	if err != nil {
		d.t.Fatal(err)
	}
	mac := func(key []byte, s string) []byte {
		h := hmac.New(sha256.New, key)
		h.Write([]byte(s))
		return h.Sum(nil)
	}
	clientKey := mac(salted, "Client Key")
	stored := sha256.Sum256(clientKey)
	bare := "c=" + base64.StdEncoding.EncodeToString([]byte("n,,")) + ",r=" + field["r"]
	proof := mac(stored[:], "n="+user+",r="+scramNonce+","+challenge+","+bare)
	for i := range proof {
		proof[i] ^= clientKey[i]
	}
	final := bare + ",p=" + base64.StdEncoding.EncodeToString(proof)
	d.write(wire.AuthBytes(0x18, scramProps(final)))
	return d.read()
}
