package authusername

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"

	xdgscram "github.com/xdg-go/scram"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/tenantname"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Method is the name of the authentication method in MQTT 5.0 packets.
const Method = "SCRAM-SHA-256"

// scram is the server side of SCRAM-SHA-256 (RFC 5802, RFC 7677), without channel binding.
type scram struct {
	store  *raftstore.Store
	limits limits
}

// Owner implements engine.OwnedMethod.
func (scram) Owner() string { return Kind }

// Proof implements [engine.Prover].
func (scram) Proof(string) (engine.Proof, bool) {
	return engine.Proof{Verified: engine.NameUsername}, true
}

// Begin implements engine.AuthMethod.
func (s scram) Begin(r *engine.ConnectRequest) engine.AuthExchange {
	e := &exchange{store: s.store, connect: r.Username, hasConnect: r.HasUsername, tenant: r.Tenant, clientID: r.ClientID, limits: s.limits}
	server, _ := xdgscram.SHA256.NewServer(e.lookUp) // it never fails
	e.conversation = server.NewConversation()
	return e
}

// exchange is one SCRAM conversation: client-first, server-first, client-final,
// server-final.
type exchange struct {
	store      *raftstore.Store
	connect    string // the username in CONNECT; if present, it must match the SCRAM username
	hasConnect bool
	tenant     string // of the listener
	clientID   string
	limits     limits

	conversation *xdgscram.ServerConversation
	user         string
	known        bool
	credential   raftstore.Credential // of user, or a decoy; empty before the client's first message
}

// maxMessage is the maximum size of a client's message, in bytes.
const maxMessage = 4096

var failed = engine.AuthStep{Code: packet.NotAuthorized}

// Step implements engine.AuthExchange.
func (e *exchange) Step(_ context.Context, data []byte) engine.AuthStep {
	if len(data) > maxMessage {
		return failed
	}
	if data == nil && e.credential.Scram == nil {
		// In SCRAM the client speaks first, so send it an empty challenge.
		return engine.AuthStep{Code: packet.ContinueAuthentication}
	}
	answer, err := e.conversation.Step(string(data))
	switch {
	case err != nil:
		return failed
	case !e.conversation.Done():
		return engine.AuthStep{Code: packet.ContinueAuthentication, Data: []byte(answer)}
	case !e.conversation.Valid() || !e.known, !e.limits.allowsClientID(e.user, e.clientID):
		return failed
	}
	return engine.AuthStep{
		Code: packet.Success,
		Data: []byte(answer),
		Decision: engine.Decision{
			Result: engine.Allow, Superuser: e.credential.Superuser, Username: e.user, ExactUsername: true, ExactClientID: true,
			Account: engine.UsernameAccount, AccountVersion: e.credential.Version,
		},
	}
}

// lookUp returns the credentials for the username in the client's first message.
func (e *exchange) lookUp(sent string) (xdgscram.StoredCredentials, error) {
	user := tenantname.Add(e.tenant, sent)
	if sent == "" || e.hasConnect && raftstore.Prepared(e.connect) != raftstore.Prepared(user) {
		return xdgscram.StoredCredentials{}, errors.New("the username is empty, or differs from the username in CONNECT")
	}
	e.find(user)
	keys := e.credential.Scram
	return xdgscram.StoredCredentials{
		Salt: string(e.credential.Salt), Iters: keys.Iterations, StoredKey: keys.StoredKey, ServerKey: keys.ServerKey,
	}, nil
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

func mac(key []byte, message string) []byte {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(message))
	return h.Sum(nil)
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
