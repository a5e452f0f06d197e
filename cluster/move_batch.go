package cluster

import (
	"context"
	"fmt"
	"net/http"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
)

// BeginMoves implements [engine.BatchHomes].
func (h homeCalls) BeginMoves(ctx context.Context, home string, moves []engine.MoveRequest) ([]engine.MoveOffer, error) {
	body := moveRequestsOut(moves)
	var answer api.PeerMoveOffers
	err := h.call(home, &answer, func(cl *api.APIClient) (*http.Response, error) { return cl.PeerMoveBeginBatch(ctx, body) })
	if err := checkBatch(err, len(moves), len(answer.Offers)); err != nil {
		return nil, err
	}
	return moveOffersIn(answer), nil
}

// CommitMoves implements [engine.BatchHomes].
func (h homeCalls) CommitMoves(ctx context.Context, home string, moves []engine.MoveCommit) ([]engine.MoveResult, error) {
	body := moveCommitsOut(moves)
	var answer api.PeerMoveResults
	err := h.call(home, &answer, func(cl *api.APIClient) (*http.Response, error) { return cl.PeerMoveCommitBatch(ctx, body) })
	if err := checkBatch(err, len(moves), len(answer.Results)); err != nil {
		return nil, err
	}
	return moveResultsIn(answer), nil
}

// checkBatch returns the error of a batched call that sent asked moves and received answered results.
func checkBatch(err error, asked, answered int) error {
	switch {
	case err != nil:
		return err
	case answered != asked:
		return fmt.Errorf("%w: the response to a batch of %d moves has %d results", ErrUnavailable, asked, answered)
	}
	return nil
}

// checkBatchSize rejects a batch that the engine would not have sent.
func checkBatchSize(n int) error {
	if n > engine.MaxMoveBatch {
		return fmt.Errorf("%w: the batch has %d moves, and the limit is %d", ErrRefused, n, engine.MaxMoveBatch)
	}
	return nil
}

// HandleBeginMoves calls e.BeginMoves for a node API request from the home with the ID from. It returns ErrRefused if
// the batch is too large.
func HandleBeginMoves(ctx context.Context, e *engine.Engine, from string, b api.PeerMoveRequests) (api.PeerMoveOffers, error) {
	if err := checkBatchSize(len(b.Moves)); err != nil {
		return api.PeerMoveOffers{}, err
	}
	offers, err := e.BeginMoves(ctx, moveRequestsIn(from, b))
	return moveOffersOut(offers), err
}

// HandleCommitMoves calls e.CommitMoves for a node API request from the home with the ID from. It returns ErrRefused if
// the batch is too large.
func HandleCommitMoves(ctx context.Context, e *engine.Engine, from string, b api.PeerMoveCommits) (api.PeerMoveResults, error) {
	if err := checkBatchSize(len(b.Moves)); err != nil {
		return api.PeerMoveResults{}, err
	}
	results, err := e.CommitMoves(ctx, moveCommitsIn(from, b))
	return moveResultsOut(results), err
}

func moveRequestsOut(moves []engine.MoveRequest) api.PeerMoveRequests {
	return api.PeerMoveRequests{Moves: convertAll(moves, moveRequestOut)}
}

func moveRequestOut(m engine.MoveRequest) api.PeerMoveRequest {
	out := api.PeerMoveRequest{ClientId: m.ClientID, Fence: fenceOut(m.Fence), End: m.End}
	if who := m.Claimant; who != nil {
		out.Username, out.SameUserOnly = textOut(who.Username, true), who.SameUserOnly
		out.Bound, out.Anonymous, out.Unverified = who.Bound, who.Anonymous, who.Unverified
	}
	return out
}

func moveRequestsIn(from string, b api.PeerMoveRequests) []engine.MoveRequest {
	return convertAll(b.Moves, func(m api.PeerMoveRequest) engine.MoveRequest { return MoveRequestIn(from, m) })
}

func moveOffersOut(offers []engine.MoveOffer) api.PeerMoveOffers {
	return api.PeerMoveOffers{Offers: convertAll(offers, func(o engine.MoveOffer) api.PeerMoveOffer {
		if o.Busy {
			return api.PeerMoveOffer{}
		}
		return api.PeerMoveOffer{State: new(MoveStateOut(o.MoveState))}
	})}
}

func moveOffersIn(a api.PeerMoveOffers) []engine.MoveOffer {
	return convertAll(a.Offers, func(o api.PeerMoveOffer) engine.MoveOffer {
		if o.State == nil {
			return engine.MoveOffer{Busy: true}
		}
		return engine.MoveOffer{MoveState: moveStateIn(*o.State)}
	})
}

// moveCommitsOut sends the list of nodes once, because it is the same in all moves of a batch.
func moveCommitsOut(moves []engine.MoveCommit) api.PeerMoveCommits {
	out := api.PeerMoveCommits{Nodes: []string{}, Moves: convertAll(moves, func(m engine.MoveCommit) api.PeerBatchedCommit {
		return api.PeerBatchedCommit{ClientId: m.ClientID, Fence: fenceOut(m.Fence), Token: m.Token}
	})}
	if len(moves) > 0 {
		out.Nodes = append(out.Nodes, moves[0].Nodes...)
	}
	return out
}

func moveCommitsIn(from string, b api.PeerMoveCommits) []engine.MoveCommit {
	return convertAll(b.Moves, func(m api.PeerBatchedCommit) engine.MoveCommit {
		return engine.MoveCommit{ClientID: m.ClientId, Fence: fenceIn(m.Fence), To: from, Token: m.Token, Nodes: b.Nodes}
	})
}

func moveResultsOut(results []engine.MoveResult) api.PeerMoveResults {
	return api.PeerMoveResults{Results: convertAll(results, MoveResultOut)}
}

func moveResultsIn(a api.PeerMoveResults) []engine.MoveResult {
	return convertAll(a.Results, moveResultIn)
}

// convertAll applies f to each element. The result is never nil, which JSON would encode as null.
func convertAll[A, B any](in []A, f func(A) B) []B {
	out := make([]B, len(in))
	for i, a := range in {
		out[i] = f(a)
	}
	return out
}

var _ engine.BatchHomes = homeCalls{}
