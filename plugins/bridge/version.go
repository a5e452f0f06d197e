package bridge

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/featurelevel"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
)

// This file chooses the protocol version of a connection, and what to give up when the remote broker refuses it. See "The protocol
// version" in DESIGN.md.

// The values of proto_ver that allow two versions.
const autoVersion, preferV5 = "auto", "prefer_mqttv5"

var versions = map[string]packet.Version{"mqttv3": packet.V31, "mqttv4": packet.V311, "mqttv5": packet.V5}

func versionName(v packet.Version) string {
	for name, version := range versions {
		if version == v {
			return name
		}
	}
	return ""
}

// concessions are what a CONNECT gives up, because the attempts just before it have failed.
type concessions struct {
	v5, flag, retain bool
	qosLevels        packet.QoS
	v5Failures       int // attempts with MQTT 5 that have failed; v5Attempts after the answer that the broker lacks it
}

// v5Attempts is how often MQTT 5 must fail without that answer. Two are too few for a load balancer that alternates between two servers.
const v5Attempts = 3

// attempt is the settings of one connection.
type attempt struct {
	*settings
	target   target
	conceded concessions
	version  packet.Version
	limits   limits
	flagged  bool // CONNECT has the bridge flag
	isTrial  bool // no version has been stated or recorded
}

// newAttempt returns the settings of a connection. recorded is the version that the remote broker has accepted before, or 0.
func (s *settings) newAttempt(t target, recorded packet.Version, c concessions) attempt {
	a := attempt{settings: s, target: t, conceded: c, version: versions[s.protocol], limits: s.limits}
	switch {
	case c.v5:
		a.version = packet.V311
	case s.protocol == autoVersion && recorded != 0:
		a.version = recorded
	case a.version == 0:
		a.version, a.isTrial = packet.V5, s.protocol == autoVersion
	}
	a.flagged = s.bridgeMode && a.version != packet.V5 && !c.flag
	a.limits.qos, a.limits.retain = a.limits.qos-c.qosLevels, a.limits.retain && !c.retain
	if a.version == packet.V5 && s.hasDefaultWindow {
		a.limits.inflight = defaultInflightV5
	}
	return a
}

// concede returns the concessions of the next attempt after a failed handshake. It reports whether that attempt is worth making at once.
// Brokers that do not know a version or the flag answer with various codes, or just close the connection.
func (a attempt) concede(err error) (next concessions, retry bool) {
	next = a.conceded
	lacksV5 := a.version == packet.V5 && errors.Is(err, packet.UnsupportedProtocolVersion)
	switch {
	case isUnavailable(err):
	case errors.Is(err, packet.RetainNotSupported) && a.limits.retain: // of the will
		next.retain = true
	case errors.Is(err, packet.QoSNotSupported) && a.limits.qos > 0:
		next.qosLevels++
	case lacksV5 && (a.isTrial || a.protocol == preferV5):
		next = concessions{v5: true, v5Failures: v5Attempts}
	case a.isTrial: // after the first failure, MQTT 3.1.1 shows whether the broker is there at all
		n := a.conceded.v5Failures + 1
		next = concessions{v5: n == 1 || n == v5Attempts, v5Failures: n}
	case a.flagged:
		next.flag = true
	}
	return next, next != a.conceded
}

// isUnavailable reports whether a refusal has a code that MQTT 3 calls "server unavailable". It says nothing about the CONNECT.
func isUnavailable(err error) bool {
	code, _ := errors.AsType[packet.ReasonCode](err) // Success if there is none
	legacy, _ := code.ReturnCode()                   // 0 if there is none
	return packet.FromReturnCode(legacy) == packet.ServerUnavailable
}

// isGuess reports whether the attempt has given up MQTT 5 after a failure that may have passed.
func (a attempt) isGuess() bool { return a.conceded.v5 && a.conceded.v5Failures < v5Attempts }

// recordVersion puts the version of an accepted CONNECT into r.record.
func (r *relay) recordVersion(a attempt) {
	switch name, address := versionName(a.version), redactAddress(a.target.address); {
	case r.record.Version == name:
	case a.conceded.v5:
		r.log.Warn("bridge falls back to MQTT 3.1.1", "address", address,
			"consequence", "messages that the remote broker denies are lost without notice, and properties and expiry intervals are not forwarded")
	case a.isTrial:
		r.log.Info("bridge has chosen its protocol version", "address", address, "proto_ver", name)
	}
	r.record.Version = versionName(a.version)
}

// describeVersion returns the name of the version that the bridge uses, or "" if that is not decided.
func (b *bridge) describeVersion(s *settings) string {
	if versions[s.protocol] != 0 {
		return s.protocol
	}
	book := b.readBook(s, outbox.Read(b.env.Store))
	return book.find(book.latest(s)).Version
}

// forgetVersions makes the bridge reconnect, and find the version of each address again. In a cluster, the node that runs the bridge
// does that, or any node while that one is down. plugin.mu is held.
func (b *bridge) forgetVersions(ctx context.Context) error {
	store, s := b.env.Store, b.settings
	if s == nil {
		return nil
	}
	if versions[s.protocol] != 0 {
		return fmt.Errorf("the bridge always uses %s; set %s = auto to let it find its version", s.protocol, b.keyName("proto_ver"))
	}
	if err := store.RequireLevel(ctx, featurelevel.BridgeSessions); err != nil {
		return err
	}
	var l lease
	if outbox.Read(store).Get(leasePrefix+b.name, &l) && l.Node != store.NodeID() && slices.Contains(upNodes(store, store.Members()), l.Node) {
		return nil
	}
	b.disconnect()
	book := b.readBook(s, outbox.Read(store))
	for digest, x := range book.Records {
		x.Version = ""
		book.Records[digest] = x
	}
	return b.writeBook(ctx, book, book.latest(s), func(*lease) bool { return true })
}
