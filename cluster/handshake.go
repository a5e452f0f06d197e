package cluster

import (
	"bytes"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/featurelevel"
)

// Every connection to the cluster port starts with this handshake, inside TLS if TLS is enabled:
//
//	dialer    preamble: "LACEWING", version byte, 32 random bytes
//	listener  preamble: "LACEWING", version byte, 32 random bytes
//	dialer    hello, proof
//	listener  verdict byte, hello, proof
//
// A hello is a two-byte length followed by JSON. A proof is an HMAC-SHA256 keyed with the cookie. It covers the
// sender's role, both preambles, the TLS channel binding and the dialer's hello. The listener's proof also covers the
// dialer's proof, the verdict and the listener's hello. A handshake therefore cannot be altered, replayed or reflected.
//
// The dialer sends its proof first, so an unauthenticated dialer gets nothing with which to guess the cookie. A fake
// listener gets one HMAC, which is useless against a random cookie of 16 bytes or more.
const (
	magic        = "LACEWING"
	protoVersion = 1
	nonceSize    = 32
	preambleSize = len(magic) + 1 + nonceSize
	maxHello     = 4096
)

// Purpose selects the protocol that a connection carries after the handshake.
type Purpose string

// The purposes.
const (
	Raft          Purpose = "raft"      // Raft RPCs
	API           Purpose = "api"       // HTTP: the node API
	Link          Purpose = "link"      // MQTT
	Replica       Purpose = "replica"   // the Raft groups of replicated journals
	Heartbeat     Purpose = "heartbeat" // see heartbeatStream
	Notes         Purpose = "notes"     // see exchangeNotes
	RegistryCalls Purpose = "registry"  // see registryStream
)

// Level is the feature level of this release. Nodes below MinLevel are rejected.
const (
	Level    = featurelevel.Current
	MinLevel = featurelevel.Min
)

// Hello identifies a node in the handshake.
type Hello struct {
	Cluster string  `json:"cluster"` // name of the cluster
	ID      string  `json:"id"`      // node ID
	Node    string  `json:"node"`    // node name
	Address string  `json:"address"` // advertised address of the cluster port
	Version string  `json:"version"` // Lacewing version
	Level   int     `json:"level"`
	Purpose Purpose `json:"purpose,omitempty"` // set by the dialer only
	Boot    string  `json:"boot,omitempty"`    // identifies the process
	Holder  string  `json:"holder,omitempty"`  // set by the listener only; see RefusedError

	Tiebreaker bool `json:"tiebreaker,omitempty"`
}

// Verdict is the listener's decision about a connection.
type Verdict byte

// These values are part of the wire format and must never be reused.
const (
	accepted     Verdict = 0
	wrongCookie  Verdict = 1
	wrongCluster Verdict = 2
	wrongVersion Verdict = 3
	noService    Verdict = 4
	tooBusy      Verdict = 5
	duplicateID  Verdict = 6
)

// String describes the reason for a rejection.
func (v Verdict) String() string {
	switch v {
	case wrongCookie:
		return "the cookies differ"
	case wrongCluster:
		return "the cluster names differ"
	case wrongVersion:
		return "the Lacewing versions are incompatible (a release before " + featurelevel.MinRelease + " must be upgraded to " + featurelevel.MinRelease + " first)"
	case noService:
		return "the node is not ready for this kind of connection"
	case tooBusy:
		return "the node has too many connections"
	case duplicateID:
		return "two nodes have the same node ID"
	}
	return fmt.Sprintf("unknown reason %d", byte(v))
}

// RefusedError means that one side rejected the handshake.
type RefusedError struct {
	Verdict Verdict
	Peer    Hello  // empty if the handshake failed before the peer was authenticated
	Here    bool   // this node rejected the peer, and not the other way around
	Holder  string // with duplicateID, the address of the member that has the rejected node's ID
}

// Error implements the error interface.
func (e *RefusedError) Error() string {
	switch {
	case e.Here:
		return "this node rejected the remote node: " + e.Verdict.String()
	case e.Verdict == duplicateID:
		return "rejected by the remote node: " + describeSharedID("the member at "+e.Holder)
	}
	return "rejected by the remote node: " + e.Verdict.String()
}

// describeSharedID explains that this node has the ID of another one.
func describeSharedID(other string) string {
	return "this node has the same node ID as " + other + ", so one data directory is a copy of the other; start the copy with an empty data directory"
}

// errWrongProtocol usually means a port scan or a health check.
var errWrongProtocol = errors.New("the peer does not speak the cluster protocol")

func newPreamble() []byte {
	b := append([]byte(magic), protoVersion)
	nonce := make([]byte, nonceSize)
	rand.Read(nonce) // never fails
	return append(b, nonce...)
}

func readPreamble(r io.Reader) ([]byte, error) {
	b := make([]byte, preambleSize)
	n, err := io.ReadFull(r, b)
	if _, isSecure := r.(*tls.Conn); !isSecure && isTLSRecord(b[:n]) {
		return nil, errOnlyPeerHasTLS
	}
	if err != nil {
		// With TLS 1.3, a dialer learns only at its first read that its certificate was rejected.
		if isTLSAlert(err) {
			return nil, fmt.Errorf("%w: %w", errCertificateRejected, err)
		}
		return nil, fmt.Errorf("%w: %w", errWrongProtocol, err)
	}
	if string(b[:len(magic)]) != magic {
		return nil, errWrongProtocol
	}
	return b, nil
}

func versionOf(preamble []byte) byte { return preamble[len(magic)] }

// proof returns the HMAC of one side over the length-prefixed parts.
func proof(cookie []byte, side string, parts ...[]byte) []byte {
	h := hmac.New(sha256.New, cookie)
	for _, p := range append([][]byte{[]byte("lacewing cluster " + side)}, parts...) {
		h.Write(binary.BigEndian.AppendUint32(nil, uint32(len(p)))) // never fails
		h.Write(p)
	}
	return h.Sum(nil)
}

// channelBinding returns keying material that is unique to the TLS session, or nil without TLS. Including it in a proof
// prevents relaying the proof to another session.
func channelBinding(conn net.Conn) ([]byte, error) {
	t, ok := conn.(*tls.Conn)
	if !ok {
		return nil, nil
	}
	state := t.ConnectionState()
	return state.ExportKeyingMaterial("EXPORTER-lacewing-cluster", nil, 32)
}

func writeHello(b *bytes.Buffer, h Hello) ([]byte, error) {
	j, err := json.Marshal(h)
	if err != nil {
		return nil, err
	}
	if len(j) > maxHello {
		return nil, fmt.Errorf("the hello is too large (%d bytes)", len(j))
	}
	b.Write(binary.BigEndian.AppendUint16(nil, uint16(len(j)))) // never fails
	b.Write(j)
	return j, nil
}

func readHello(r io.Reader) (raw []byte, h Hello, err error) {
	var size [2]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return nil, h, err
	}
	n := binary.BigEndian.Uint16(size[:])
	if n > maxHello {
		return nil, h, fmt.Errorf("the hello is too large (%d bytes)", n)
	}
	raw = make([]byte, n)
	if _, err := io.ReadFull(r, raw); err != nil {
		return nil, h, err
	}
	return raw, h, json.Unmarshal(raw, &h)
}

// beginHandshake sets the deadline, completes the TLS handshake if there is one, and returns the channel binding.
func beginHandshake(conn net.Conn, timeout time.Duration) (binding []byte, err error) {
	if err := conn.SetDeadline(time.Now().Add(timeout)); err != nil {
		return nil, err
	}
	if t, ok := conn.(*tls.Conn); ok {
		if err := t.Handshake(); isPlainPeer(err) {
			return nil, errPeerLacksTLS
		} else if err != nil {
			return nil, err
		}
	}
	return channelBinding(conn)
}

// dialHandshake runs the dialer's side of the handshake. It does not close the connection on failure.
func dialHandshake(conn net.Conn, cookie []byte, own Hello, timeout time.Duration) (Hello, error) {
	binding, err := beginHandshake(conn, timeout)
	if err != nil {
		return Hello{}, err
	}
	mine := newPreamble()
	if _, err := conn.Write(mine); err != nil {
		return Hello{}, err
	}
	theirs, err := readPreamble(conn)
	if err != nil {
		return Hello{}, err
	}
	if versionOf(theirs) != protoVersion {
		return Hello{}, &RefusedError{Verdict: wrongVersion, Here: true}
	}
	var out bytes.Buffer
	ownRaw, err := writeHello(&out, own)
	if err != nil {
		return Hello{}, err
	}
	dialerProof := proof(cookie, "dialer", mine, theirs, binding, ownRaw)
	out.Write(dialerProof)
	if _, err := out.WriteTo(conn); err != nil {
		return Hello{}, err
	}
	var verdict [1]byte
	if _, err := io.ReadFull(conn, verdict[:]); err != nil {
		return Hello{}, err
	}
	if v := Verdict(verdict[0]); v == wrongCookie || v == tooBusy { // these verdicts are sent without a proof
		return Hello{}, &RefusedError{Verdict: v}
	}
	raw, peer, err := readHello(conn)
	if err != nil {
		return Hello{}, err
	}
	got := make([]byte, sha256.Size)
	if _, err := io.ReadFull(conn, got); err != nil {
		return Hello{}, err
	}
	if !hmac.Equal(got, proof(cookie, "listener", mine, theirs, binding, ownRaw, dialerProof, verdict[:], raw)) {
		return Hello{}, &RefusedError{Verdict: wrongCookie, Here: true}
	}
	if v := Verdict(verdict[0]); v != accepted {
		return peer, &RefusedError{Verdict: v, Peer: peer, Holder: peer.Holder}
	}
	if v := checkCompatible(own, peer); v != accepted {
		return peer, &RefusedError{Verdict: v, Peer: peer, Here: true}
	}
	return peer, conn.SetDeadline(time.Time{})
}

// checkCompatible checks that two nodes belong to the same cluster and have compatible versions.
func checkCompatible(own, peer Hello) Verdict {
	switch {
	case peer.Cluster != own.Cluster:
		return wrongCluster
	case peer.Level < MinLevel:
		return wrongVersion
	}
	return accepted
}

// acceptHandshake runs the listener's side of the handshake. The dialer may use any of the cookies that is not empty. admit
// decides about an authenticated dialer.
func acceptHandshake(conn net.Conn, cookies [][]byte, own Hello, admit func(Hello) (v Verdict, holder string), timeout time.Duration) (Hello, error) {
	binding, err := beginHandshake(conn, timeout)
	if err != nil {
		return Hello{}, err
	}
	theirs, err := readPreamble(conn)
	if err != nil {
		return Hello{}, err
	}
	mine := newPreamble()
	if _, err := conn.Write(mine); err != nil {
		return Hello{}, err
	}
	if versionOf(theirs) != protoVersion {
		return Hello{}, &RefusedError{Verdict: wrongVersion, Here: true}
	}
	peerRaw, peer, err := readHello(conn)
	if err != nil {
		return Hello{}, err
	}
	got := make([]byte, sha256.Size)
	if _, err := io.ReadFull(conn, got); err != nil {
		return Hello{}, err
	}
	used := slices.IndexFunc(cookies, func(cookie []byte) bool {
		return len(cookie) > 0 && hmac.Equal(got, proof(cookie, "dialer", theirs, mine, binding, peerRaw))
	})
	if used < 0 {
		_, err := conn.Write([]byte{byte(wrongCookie)})
		return Hello{}, errors.Join(&RefusedError{Verdict: wrongCookie, Here: true}, err)
	}
	v := checkCompatible(own, peer)
	if v == accepted {
		v, own.Holder = admit(peer)
	}
	out := bytes.NewBuffer([]byte{byte(v)})
	ownRaw, err := writeHello(out, own)
	if err != nil {
		return Hello{}, err
	}
	out.Write(proof(cookies[used], "listener", theirs, mine, binding, peerRaw, got, []byte{byte(v)}, ownRaw))
	if _, err := out.WriteTo(conn); err != nil {
		return Hello{}, err
	}
	if v != accepted {
		return peer, &RefusedError{Verdict: v, Peer: peer, Here: true, Holder: own.Holder}
	}
	return peer, conn.SetDeadline(time.Time{})
}
