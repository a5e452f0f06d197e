package authusername

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"fmt"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/tenantname"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Method is the name of the authentication method in MQTT 5.0 packets.
const Method = "SCRAM-SHA-256"

// scram is the server side of SCRAM-SHA-256 (RFC 5802, RFC 7677), without channel binding.
type scram struct{ store *raftstore.Store }

// Proof implements [engine.Prover].
func (scram) Proof(string) (engine.Proof, bool) {
	return engine.Proof{Verified: engine.NameUsername}, true
}

// Begin implements engine.AuthMethod.
func (s scram) Begin(r *engine.ConnectRequest) engine.AuthExchange {
	return &exchange{store: s.store, connect: r.Username, hasConnect: r.HasUsername, tenant: r.Tenant}
}

// PasswordOnly implements engine.PasswordOnly.
func (scram) PasswordOnly() bool { return true }

// exchange is one SCRAM conversation: client-first, server-first, client-final,
// server-final.
type exchange struct {
	store      *raftstore.Store
	connect    string // the username in CONNECT; if present, it must match the SCRAM username
	hasConnect bool
	tenant     string // of the listener

	step       int
	user       string
	known      bool
	credential raftstore.Credential
	gs2        string // the header of the client's first message, which its final message repeats
	nonce      string
	transcript string // the messages that the proof covers, except the client's final one
}

// maxMessage is the maximum size of a client's message, in bytes.
const maxMessage = 4096

var failed = engine.AuthStep{Code: packet.NotAuthorized}

// Step implements engine.AuthExchange.
func (e *exchange) Step(_ context.Context, data []byte) engine.AuthStep {
	if len(data) > maxMessage {
		return failed
	}
	e.step++
	switch {
	case e.step == 1 && data == nil:
		// In SCRAM the client speaks first, so send it an empty challenge.
		e.step = 0
		return engine.AuthStep{Code: packet.ContinueAuthentication}
	case e.step == 1:
		return e.first(string(data))
	case e.step == 2:
		return e.final(string(data))
	}
	return failed
}

// first handles the client-first message, "n,,n=user,r=nonce".
func (e *exchange) first(text string) engine.AuthStep {
	parts := strings.SplitN(text, ",", 3)
	if len(parts) != 3 || parts[0] != "n" && parts[0] != "y" || parts[1] != "" && !strings.HasPrefix(parts[1], "a=") {
		return failed // malformed, or it requires channel binding
	}
	e.gs2 = parts[0] + "," + parts[1] + ","
	bare := parts[2]
	fields := strings.Split(bare, ",")
	if len(fields) < 2 || !strings.HasPrefix(fields[0], "n=") || !strings.HasPrefix(fields[1], "r=") || len(fields[1]) < 10 {
		return failed
	}
	user, ok := unescape(fields[0][2:])
	if !ok || user == "" {
		return failed
	}
	if user = tenantname.Add(e.tenant, user); e.hasConnect && raftstore.Prepared(e.connect) != raftstore.Prepared(user) {
		return failed
	}
	e.find(user)
	var fresh [18]byte
	rand.Read(fresh[:]) // never fails: crypto/rand ends the program instead
	e.nonce = fields[1][2:] + base64.RawStdEncoding.EncodeToString(fresh[:])
	answer := fmt.Sprintf("r=%s,s=%s,i=%d", e.nonce, base64.StdEncoding.EncodeToString(e.credential.Salt), e.credential.Scram.Iterations)
	e.transcript = bare + "," + answer
	return engine.AuthStep{Code: packet.ContinueAuthentication, Data: []byte(answer)}
}

// find looks up the user. Usernames are stored verbatim, but a SCRAM client normalizes them with SASLprep. The
// candidates are therefore, in order: the username in CONNECT, the name as sent, its normalized form, and the stored
// names that have the same normalized form.
func (e *exchange) find(sent string) {
	names := []string{sent, raftstore.Prepared(sent)}
	if e.hasConnect {
		names = append([]string{e.connect}, names...)
	}
	view := e.store.View()
	names = append(names, view.Unprepared(Kind, raftstore.Prepared(sent))...)
	for _, name := range names {
		if c, ok := view.Credential(Kind, name); ok && c.Scram != nil {
			e.user, e.credential, e.known = name, c, true
			return
		}
	}
	e.credential = decoy(raftstore.Prepared(sent))
}

// final handles the client-final message, "c=biws,r=nonce,p=proof", and answers "v=signature".
func (e *exchange) final(text string) engine.AuthStep {
	i := strings.LastIndex(text, ",p=")
	if i < 0 {
		return failed
	}
	without, proofText := text[:i], text[i+3:]
	fields := strings.Split(without, ",")
	if len(fields) < 2 || fields[0] != "c="+base64.StdEncoding.EncodeToString([]byte(e.gs2)) || fields[1] != "r="+e.nonce {
		return failed
	}
	proof, err := base64.StdEncoding.DecodeString(proofText)
	if err != nil || len(proof) != sha256.Size {
		return failed
	}
	message := e.transcript + "," + without
	signature := mac(e.credential.Scram.StoredKey, message)
	key := make([]byte, sha256.Size)
	subtle.XORBytes(key, proof, signature)
	stored := sha256.Sum256(key)
	if subtle.ConstantTimeCompare(stored[:], e.credential.Scram.StoredKey) != 1 || !e.known {
		return failed
	}
	return engine.AuthStep{
		Code:     packet.Success,
		Data:     []byte("v=" + base64.StdEncoding.EncodeToString(mac(e.credential.Scram.ServerKey, message))),
		Decision: engine.Decision{Result: engine.Allow, Superuser: e.credential.Superuser, Username: e.user, ExactUsername: true, ExactClientID: true, Account: engine.UsernameAccount},
	}
}

func mac(key []byte, message string) []byte {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(message))
	return h.Sum(nil)
}

// unescape decodes a SCRAM username, in which =2C is a comma and =3D an equals sign.
func unescape(s string) (string, bool) {
	var b strings.Builder
	for s != "" {
		i := strings.IndexByte(s, '=')
		if i < 0 {
			b.WriteString(s)
			break
		}
		b.WriteString(s[:i])
		switch {
		case strings.HasPrefix(s[i:], "=2C"):
			b.WriteByte(',')
		case strings.HasPrefix(s[i:], "=3D"):
			b.WriteByte('=')
		default:
			return "", false
		}
		s = s[i+3:]
	}
	return b.String(), true
}

// decoyKey derives the salts of users that do not exist.
var decoyKey = func() []byte {
	k := make([]byte, 32)
	rand.Read(k) // never fails: crypto/rand ends the program instead
	return k
}()

// decoy returns a credential that no password matches. Its salt is always the same for a given name, so a client cannot
// learn whether the user exists.
func decoy(user string) raftstore.Credential {
	salt := mac(decoyKey, user)[:16]
	return raftstore.Credential{Salt: salt, Scram: &raftstore.Scram{
		Iterations: raftstore.ScramIterations, StoredKey: mac(decoyKey, "stored"+user), ServerKey: mac(decoyKey, "server"+user),
	}}
}
