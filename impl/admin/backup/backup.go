// Package backup makes and restores the full backups and the metadata backups of a running node or cluster. The node that receives
// the request coordinates the others; DESIGN.md describes the procedure.
//
// Most of its tests need a whole node, and are in conformance/features.
package backup

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/longlock"
)

// Options are the components of the local node. All are required.
type Options struct {
	Cluster *admin.Cluster
	Home    string // the engine's ID
	Release string
	Dir     string // the data directory
	// ProgressLog gets the progress of a long backup and its end, whatever the log level is.
	ProgressLog *slog.Logger
	// Guest returns the engine of the guest that serves a home on this node, or nil.
	Guest func(home string) *engine.Engine
	// Refresh applies the metadata after it has been replaced. The notes say what it had to adapt to this node.
	Refresh func(context.Context) (notes []string, err error)
	// UpgradeSettings returns the settings in effect that an upgrade has stored in the data directory.
	UpgradeSettings func() map[string]string
	// RestoreUpgradeSettings persists such settings below the configuration, and Refresh applies them. The notes name those that it has added.
	RestoreUpgradeSettings func(context.Context, map[string]string) (notes []string, err error)
	// ACLFile returns the path and the text of the ACL file in effect. The path is "" if other rules apply.
	ACLFile func() (path string, text []byte)
	// ReloadACLFile reads the ACL file after a restore has written it.
	ReloadACLFile func() error
	// RejectClients makes the node reject all connecting clients, or accept them again.
	RejectClients func(bool)
	// MemoryRoom returns the bytes of memory that the data of an empty node may take, or 0 if there is no limit.
	MemoryRoom func() int64
	// CopiesBytes returns the disk space of the copies that the node stores for other nodes.
	CopiesBytes func() int64
}

// Service makes and restores backups, and takes part in those that other nodes coordinate. It is safe for concurrent
// use.
type Service struct {
	o Options

	mu         longlock.Mutex
	jobs       map[string]*job // by home; all belong to one backup or restore
	incomplete string          // why a restore has left this node unfit for clients, or ""
	alarm      string          // the summary of alarm.RestoreIncomplete while it is raised
	stats      Stats
	running    []*progress // the backups that this node coordinates; all but one are about to be refused
}

// Stats describe the backups since the node started.
type Stats struct {
	Complete, Partial, Failed int64 // backups that this node has coordinated
	InProgress                bool  // this node takes part in a backup or restore
	LastComplete              int64 // when the last complete backup ended, in Unix seconds, or 0
}

// New returns a Service, and registers the queries with which other nodes call it. If a restore is incomplete, the node
// rejects clients from now on.
func New(o Options) *Service {
	q := o.Cluster.Queries
	s := &Service{o: o, jobs: map[string]*job{}}
	askStep.Answer(q, s.handleStep)
	s.answerAccept(q)
	s.answerApplyMetadata(q)
	s.answerUpgradeSettings(q)
	s.updateClientRejection()
	return s
}

// Stats returns the statistics.
func (s *Service) Stats() Stats {
	s.mu.Lock()
	defer s.mu.Unlock()
	stats := s.stats
	stats.InProgress = len(s.jobs) > 0
	return stats
}

// refused returns an error that a retry does not fix.
func refused(format string, args ...any) error {
	return &admin.Error{Kind: admin.Conflict, Message: fmt.Sprintf(format, args...)}
}

// unavailable returns an error that goes away when the cluster recovers.
func unavailable(format string, args ...any) error {
	return &admin.Error{Kind: admin.NodeDown, Message: fmt.Sprintf(format, args...)}
}
