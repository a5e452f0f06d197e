package wire

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"
)

// SCRAM is the client's side of one SCRAM-SHA-256 exchange (RFC 5802, RFC
// 7677), with no channel binding.
type SCRAM struct {
	User, Pass string
	nonce      string
	bare       string // client-first-message-bare
	server     []byte // the signature that the server must show
}

// SCRAMMethod is the Authentication Method.
const SCRAMMethod = "SCRAM-SHA-256"

// First is the client-first message.
func (s *SCRAM) First() string {
	s.nonce = rand.Text()
	s.bare = "n=" + strings.NewReplacer("=", "=3D", ",", "=2C").Replace(s.User) + ",r=" + s.nonce
	return "n,," + s.bare
}

// Final answers the server-first message.
func (s *SCRAM) Final(challenge string) (string, error) {
	field := map[string]string{}
	for f := range strings.SplitSeq(challenge, ",") {
		if k, v, ok := strings.Cut(f, "="); ok {
			field[k] = v
		}
	}
	salt, err := base64.StdEncoding.DecodeString(field["s"])
	if err != nil || len(salt) == 0 {
		return "", fmt.Errorf("server-first message %q has no salt", challenge)
	}
	rounds, err := strconv.Atoi(field["i"])
	if err != nil || rounds < 4096 {
		return "", fmt.Errorf("server-first message %q: iteration count below 4096", challenge)
	}
	if !strings.HasPrefix(field["r"], s.nonce) || len(field["r"]) <= len(s.nonce) {
		return "", fmt.Errorf("server-first message %q does not extend the nonce %q", challenge, s.nonce)
	}
	salted, err := pbkdf2.Key(sha256.New, s.Pass, salt, rounds, sha256.Size)
	if err != nil {
		return "", err
	}
	mac := func(key []byte, text string) []byte {
		h := hmac.New(sha256.New, key)
		h.Write([]byte(text))
		return h.Sum(nil)
	}
	clientKey := mac(salted, "Client Key")
	stored := sha256.Sum256(clientKey)
	withoutProof := "c=" + base64.StdEncoding.EncodeToString([]byte("n,,")) + ",r=" + field["r"]
	message := s.bare + "," + challenge + "," + withoutProof
	proof := mac(stored[:], message)
	for i := range proof {
		proof[i] ^= clientKey[i]
	}
	s.server = mac(mac(salted, "Server Key"), message)
	return withoutProof + ",p=" + base64.StdEncoding.EncodeToString(proof), nil
}

// Verify checks the server-final message.
func (s *SCRAM) Verify(final string) error {
	if want := "v=" + base64.StdEncoding.EncodeToString(s.server); final != want {
		return fmt.Errorf("server-final message %q, want %q", final, want)
	}
	return nil
}

// SCRAMProps returns the properties of a packet that carries one message of the exchange.
func SCRAMProps(data string) Props {
	return Props{Text(PropAuthMethod, SCRAMMethod), Text(PropAuthData, data)}
}
