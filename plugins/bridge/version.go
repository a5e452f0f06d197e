package bridge

import (
	"errors"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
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
}

// attempt is the settings of one connection.
type attempt struct {
	*settings
	conceded concessions
	version  packet.Version
	limits   limits
	flagged  bool // CONNECT has the bridge flag
	isTrial  bool // no version has been stated or recorded
}

// newAttempt returns the settings of a connection. recorded is the version that the remote broker has accepted before, or 0.
func (s *settings) newAttempt(recorded packet.Version, c concessions) attempt {
	a := attempt{settings: s, conceded: c, version: versions[s.protocol], limits: s.limits}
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

// concede returns the concessions of the next attempt after the result of a handshake. It reports whether that attempt is worth making at once.
// Brokers that do not know a version or the flag answer with various codes, or just close the connection.
func (a attempt) concede(err error) (next concessions, retry bool) {
	next = a.conceded
	lacksV5 := a.version == packet.V5 && errors.Is(err, packet.UnsupportedProtocolVersion)
	switch {
	case err == nil, errors.Is(err, packet.ServerUnavailable), errors.Is(err, packet.ServerBusy):
	case errors.Is(err, packet.RetainNotSupported) && a.limits.retain: // of the will
		next.retain = true
	case errors.Is(err, packet.QoSNotSupported) && a.limits.qos > 0:
		next.qosLevels++
	case a.isTrial, a.protocol == preferV5 && lacksV5:
		next = concessions{v5: true}
	case a.flagged:
		next.flag = true
	}
	return next, next != a.conceded
}

// A versionRecord is the name of the version that a remote broker has accepted, a space, and the digest of that destination. It is empty
// for a bridge of release 0.12.0, which has used MQTT 3.1.1.
type versionRecord string

const noVersion versionRecord = "none"

// recordedVersion returns the version that the remote broker of s has accepted, or 0. That is recorded in the lease, or with the outbox
// on a single node.
func (b *bridge) recordedVersion(s *settings) packet.Version {
	if b.unleased {
		return 0
	}
	var l lease
	outbox.Read(b.env.Store).Get(leasePrefix+b.name, &l)
	record := b.versionFor(l)
	if record == "" {
		return packet.V311
	}
	if name, destination, _ := strings.Cut(string(record), " "); destination == s.Destination {
		return versions[name]
	}
	return 0
}

// versionFor returns the record that applies under the lease l, which may never have been held.
func (b *bridge) versionFor(l lease) versionRecord {
	if !l.Since.IsZero() {
		return l.Version
	}
	return b.note.version()
}

// recordVersion records the version of a CONNECT that has been accepted.
func (b *bridge) recordVersion(a attempt) {
	if b.unleased {
		return
	}
	record := versionRecord(versionName(a.version) + " " + a.Destination)
	if a.protocol == autoVersion && b.recordedVersion(a.settings) == 0 {
		b.log.Info("bridge has chosen its protocol version", "proto_ver", versionName(a.version))
	}
	b.note.setVersion(record)
	b.amendLease(func(l *lease) (changed bool) {
		changed, l.Version = l.Version != record, record
		return changed
	})
}

// describeVersion returns the name of the version that the bridge uses, or "" if that is not decided.
func (b *bridge) describeVersion(s *settings) string {
	if versions[s.protocol] != 0 {
		return s.protocol
	}
	return versionName(b.recordedVersion(s))
}
