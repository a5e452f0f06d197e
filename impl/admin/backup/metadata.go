package backup

import (
	"context"
	"errors"
	"strings"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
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

// ApplyRestored has all running nodes apply restored metadata, and waits for them. The others do so when they return.
func (s *Service) ApplyRestored(ctx context.Context) error {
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
