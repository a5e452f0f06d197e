// Package spbtopic parses the topics of Sparkplug B, and names the topics of its birth certificates.
package spbtopic

import (
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// Plugin is the name of the plugin that stores the certificates.
const Plugin = "sparkplug"

// The first three levels of a certificate's topic.
const (
	Root         = "$sparkplug"
	Certificates = "certificates"
	Namespace    = "spBv1.0"
)

// Doubts takes the place of Certificates in the topic that says why a certificate may be outdated.
const Doubts = "doubts"

// Topic is a topic of the form [PREFIX/]spBv1.0/GROUP/TYPE/EDGE[/DEVICE].
type Topic struct {
	Prefix            string // a tenant's prefix, a mountpoint or both; it is empty or ends with a slash
	Group, Type, Edge string
	Device            string // empty for the types that begin with N
}

// Parse splits the topic of a message that has a Protobuf payload.
func Parse(name string) (t Topic, ok bool) {
	var levels [5]string // the last levels, from the end
	var prefixes [5]string
	for i, end := 0, len(name); i < len(levels) && end >= 0; i++ {
		start := strings.LastIndexByte(name[:end], '/') + 1
		levels[i], prefixes[i], end = name[start:end], name[:start], start-1
	}
	switch {
	case levels[4] == Namespace && isType(levels[2], 'D') && levels[0] != "":
		return Topic{prefixes[4], levels[3], levels[2], levels[1], levels[0]}, true
	case levels[3] == Namespace && isType(levels[1], 'N'):
		return Topic{prefixes[3], levels[2], levels[1], levels[0], ""}, true
	}
	return t, false
}

func isType(level string, first byte) bool {
	if level == "" || level[0] != first {
		return false
	}
	kind := level[1:]
	return kind == "BIRTH" || kind == "DATA" || kind == "DEATH" || kind == "CMD"
}

// IsBirth reports whether t is an NBIRTH or a DBIRTH.
func (t Topic) IsBirth() bool { return t.Type[1:] == "BIRTH" }

// Certificate returns the topic on which the birth of t's device, or else of its edge node, is retained.
func (t Topic) Certificate() string {
	const middle = Root + "/" + Certificates + "/" + Namespace + "/"
	if t.Device == "" {
		return t.Prefix + middle + t.Group + "/NBIRTH/" + t.Edge
	}
	return t.Prefix + middle + t.Group + "/DBIRTH/" + t.Edge + "/" + t.Device
}

// Doubt returns the topic on which the doubts about the births of t's edge node are retained.
func (t Topic) Doubt() string {
	return t.Prefix + Root + "/" + Doubts + "/" + Namespace + "/" + t.Group + "/NBIRTH/" + t.Edge
}

// EdgeNode returns t without its type and its device.
func (t Topic) EdgeNode() Topic { return Topic{Prefix: t.Prefix, Group: t.Group, Edge: t.Edge} }

// IsCommand reports whether t is an NCMD or a DCMD, which the edge node receives.
func (t Topic) IsCommand() bool { return t.Type[1:] == "CMD" }

// IsReserved reports whether a topic lies below a level $sparkplug.
func IsReserved(name string) bool {
	return strings.HasPrefix(name, Root+"/") || strings.Contains(name, "/"+Root+"/")
}

// MayHaveCertificates reports whether births are stored for topics that begin with prefix. Of the topics that begin with $, that
// applies only to those of tenants.
func MayHaveCertificates(prefix string) bool {
	return !strings.HasPrefix(topic.TrimTenant(prefix), "$")
}
