package backup

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/plugins/bridge"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// askApplyMetadata is the query that makes a node apply restored metadata.
const askApplyMetadata admin.Query[struct{}, string] = "metadata.apply"

// answerApplyMetadata registers askApplyMetadata. Its result is the reason why the node cannot apply the metadata, or "".
func (s *Service) answerApplyMetadata(q admin.Queries) {
	askApplyMetadata.Answer(q, func(ctx context.Context, _ struct{}) (string, error) {
		if _, err := s.o.Refresh(ctx); err != nil { // the node logs the notes
			return "node " + s.o.Cluster.NodeName() + ": " + s.o.Cluster.Config().Hide(err.Error()), nil
		}
		return "", nil
	})
}

// WriteMetadata writes a metadata backup.
func (s *Service) WriteMetadata(ctx context.Context, w io.Writer) error {
	return s.o.Cluster.Store.BackupWithSettings(w, s.collectUpgradeSettings(ctx))
}

// ExtractMetadata verifies a full backup, and returns a metadata backup with the same metadata and settings.
func ExtractMetadata(full io.Reader) (io.Reader, error) {
	var metadata, out bytes.Buffer
	sum, err := Verify(full, &metadata)
	if err != nil {
		return nil, err
	}
	return &out, raftstore.AddUpgradeSettings(&out, &metadata, func(node string) map[string]string { return sum.filesFor(node).Settings })
}

// RestoreMetadata restores a metadata backup on the leader, and returns when all running nodes have applied it. Its errors include those
// of [raftstore.Store.Restore].
func (s *Service) RestoreMetadata(ctx context.Context, file io.Reader) error {
	var hasAdded bool
	before := s.o.Cluster.Store.View()
	err := s.o.Cluster.Store.RestoreWithSettings(file, func(heirs []raftstore.Heir) (err error) {
		hasAdded, err = s.giveUpgradeSettings(ctx, heirs)
		return err
	})
	if err == nil {
		return errors.Join(bridge.MarkMetadataRestored(ctx, s.o.Cluster.Store, s.o.Cluster.Engine, before), s.applyRestored(ctx))
	}
	if hasAdded {
		admin.Warn(ctx, "the nodes keep those settings although the restore has failed; repeat the restore")
	}
	return err
}

// applyRestored has all running nodes apply restored metadata, and waits for them. The others do so when they return.
func (s *Service) applyRestored(ctx context.Context) error {
	results, err := askApplyMetadata.TellAll(ctx, s.o.Cluster, struct{}{})
	var problems []string
	for _, problem := range results {
		if problem != "" {
			problems = append(problems, problem)
		}
	}
	if len(problems) > 0 {
		return errors.New("the metadata is restored, but its settings cannot be applied: " + strings.Join(problems, "; "))
	}
	return err
}
