package operations

import (
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

const withJWT = "plugins.loaded=dashboard,auth_jwt"

// A credential is a setting, with the password that a device needs while that setting is in effect.
type credential struct{ key, value, password string }

func (c credential) setting() string { return c.key + "=" + c.value }

func (c credential) logsIn(n *clustertest.Node) bool {
	return n.Admits("pump", func(p *packet.Connect) {
		p.Username, p.HasUsername = "pump", true
		p.Password, p.HasPassword = []byte(c.password), true
	})
}

func signToken(algorithm string, sign func([]byte) []byte) string {
	encode := base64.RawURLEncoding.EncodeToString
	text := encode([]byte(`{"alg":"`+algorithm+`"}`)) + "." + encode([]byte(`{"sub":"pump"}`))
	return text + "." + encode(sign([]byte(text)))
}

func newJWTSecret(_ *testing.T, name string) credential {
	secret := strings.Repeat(name, 12)
	return credential{"auth.jwt.secret", secret, signToken("HS256", func(text []byte) []byte {
		mac := hmac.New(sha256.New, []byte(secret))
		mac.Write(text)
		return mac.Sum(nil)
	})}
}

func newJWTKey(t *testing.T, name string) credential {
	public, private, err := ed25519.GenerateKey(nil)
	testkit.Must(t, err)
	der, err := x509.MarshalPKIXPublicKey(public)
	testkit.Must(t, err)
	file := testkit.WriteFile(t, filepath.Join(t.TempDir(), name+".pem"), pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))
	return credential{"auth.jwt.pubkey", file, signToken("EdDSA", func(text []byte) []byte { return ed25519.Sign(private, text) })}
}

// A rotation replaces one credential with another.
type rotation struct {
	settings  []string // in all files
	old, next credential
	// retire, if set, withdraws the old credential at a server. Such a rotation needs real processes.
	retire func()
}

type rotationRow struct {
	kind    clustertest.Kind
	prepare func(*testing.T) rotation
}

func rotateJWT(old, next func(*testing.T, string) credential) rotationRow {
	return rotationRow{clustertest.Simulated, func(t *testing.T) rotation {
		return rotation{settings: []string{withJWT}, old: old(t, "old"), next: next(t, "new")}
	}}
}

// mergeRotation is the row that precedes each merge. The others run daily.
const mergeRotation = "secret to key"

// rotations gets a row for a database in the integration tests.
var rotations = map[string]rotationRow{
	"secret to secret": rotateJWT(newJWTSecret, newJWTSecret),
	mergeRotation:      rotateJWT(newJWTSecret, newJWTKey),
	"key to secret":    rotateJWT(newJWTKey, newJWTSecret),
	"key to key":       rotateJWT(newJWTKey, newJWTKey),
}

func TestRotation(t *testing.T) {
	for name, row := range rotations {
		for _, through := range []string{"files", "commands"} {
			for _, by := range []string{"restarts", "replacements"} {
				t.Run(name+"/"+through+"/"+by, func(t *testing.T) {
					if name != mergeRotation {
						testkit.SkipInMergeCheck(t)
					}
					run := func(t *testing.T) { row.prepare(t).run(t, row.kind, through == "commands", by == "replacements") }
					if row.kind == clustertest.Simulated {
						simcluster.Bubble(t, run)
						return
					}
					run(t)
				})
			}
		}
	}
}

func (r rotation) run(t *testing.T, kind clustertest.Kind, usesCommands, replacesNodes bool) {
	cl := kind.New(t, 3, append(r.settings, r.old.setting(), "mqtt.allow_anonymous=false", "cluster.heartbeat=2s", clustertest.OneCopy)...)
	cl.Start(cl.Nodes...)
	cl.AwaitServing(cl.Nodes...)
	if usesCommands {
		cl.Nodes[0].MustCtl("config", "set", r.next.key, r.next.value)
	}
	for _, n := range cl.Nodes {
		testkit.Must(t, cl.Stop(n))
		if replacesNodes {
			cl.Destroy(n)
		}
		if !usesCommands {
			n.Set(r.old.key+"="+clustertest.Empty, r.next.setting())
		}
		cl.Start(n)
		cl.AwaitServing(cl.Nodes...)
		cl.AwaitMembers(3, cl.Nodes...)
		for _, each := range cl.Nodes {
			isChanged := usesCommands || each.Settings[r.next.key] == r.next.value
			if (isChanged && !r.next.logsIn(each)) || (!isChanged && !r.old.logsIn(each)) {
				t.Errorf("after the step of %s, %s rejects a valid device", n.Name, each.Name)
			}
		}
	}
	if usesCommands && r.old.key != r.next.key {
		cl.Nodes[0].MustCtl("config", "set", r.old.key, "")
	}
	if r.retire != nil {
		r.retire()
	} else {
		time.Sleep(30 * time.Second) // simulated
	}
	for _, n := range cl.Nodes {
		if !r.next.logsIn(n) {
			t.Errorf("%s rejects the new credential", n.Name)
		}
		if r.retire == nil && r.old.logsIn(n) {
			t.Errorf("%s accepts the old credential", n.Name)
		}
	}
}
