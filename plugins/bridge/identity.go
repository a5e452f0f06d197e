package bridge

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// identity derives a name for a purpose that is the same on all nodes of a cluster and differs between clusters.
func identity(v raftstore.View, purpose string) string {
	return hex.EncodeToString(v.Derive("bridge " + purpose)[:8])
}

// inheritedID is the replicated record of a default client ID that a restore has taken over from another cluster.
type inheritedID struct {
	ClientID string `json:"client_id"`
	// Cluster identifies the cluster that may use the ID. A backup copies the record to other clusters, which must ignore it.
	Cluster string `json:"cluster"`
}

func defaultClientID(v raftstore.View, name string) string {
	var id inheritedID
	if outbox.ReadView(v).Get(inheritedPrefix+name, &id) && id.Cluster == identity(v, "cluster") {
		return id.ClientID
	}
	return "bridge" + identity(v, "client "+name)
}

// ClientID returns the client ID that the named bridge uses at its remote broker.
func ClientID(cfg *config.Config, store *raftstore.Store, name string) string {
	return readSettings(cfg, name).id(store, name)
}

func (s *settings) id(store *raftstore.Store, name string) string {
	return cmp.Or(s.clientID, defaultClientID(store.View(), name))
}

// Inherit prepares a bridge after the metadata original has been restored to store, and before the bridge connects. fixedID is the
// value of its key client_id. With resume, the bridge takes over the original cluster's session at the remote broker. Otherwise it stays
// away from that session, which may still be in use, and note tells the operator so.
func Inherit(ctx context.Context, store *raftstore.Store, original raftstore.View, name, fixedID string, resume bool) (note string, err error) {
	cluster, records := identity(store.View(), "cluster"), outbox.Read(store)
	if cluster == identity(original, "cluster") {
		return "", nil
	}
	switch {
	case resume:
		return "", outbox.Write(ctx, store, inheritedPrefix+name, inheritedID{defaultClientID(original, name), cluster})
	case fixedID == "":
		return fmt.Sprintf("bridge %s has a new client ID, so it does not receive the messages that the remote broker has queued for %s; "+
			"if the original cluster is gone, repeat the restore with --replace --resume-bridges, or set the bridge's client_id to that ID",
			name, defaultClientID(original, name)), nil
	}
	var o overrides
	records.Get(overridePrefix+name, &o)
	o.Stopped = true
	note = fmt.Sprintf("bridge %s is stopped, because it would take over the remote session %s, and --resume-bridges was not given; "+
		"if the original cluster is gone, run: lacewing ctl bridges start %s", name, fixedID, name)
	return note, outbox.Write(ctx, store, overridePrefix+name, o)
}
