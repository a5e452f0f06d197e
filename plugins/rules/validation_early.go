package rules

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// This file checks wills and delayed messages when they arrive. They count as passed or failed when their fate is decided.

// foresee returns m with the topic on which it will be published, or nil if a hook will reject it. certain is false if a script may
// still change it.
func (s *ruleSet) foresee(m *engine.Message) (future *engine.Message, certain bool) {
	future, certain = new(*m), true
	future.At = s.e.env.Engine.ClusterTime(time.Now())
	for range 2 { // a delayed message passes the hooks again when it is due
		handled := false
		for _, step := range s.e.env.Engine.ForeseeHooks(future) {
			if step.Code.Failed() {
				return nil, false
			}
			certain, handled = certain && !step.Unknown, step.Handled
		}
		if !handled {
			return future, certain
		}
	}
	return nil, false
}

// ValidateDelayed implements engine.EarlyValidator.
func (s validatingSet) ValidateDelayed(m *engine.Message, quick bool) (invalid *engine.InvalidPayload, slow bool) {
	future, certain := s.foresee(m)
	if !certain || !plugins.MayPublish(s.e.env.Engine, m, future.Topic) {
		return nil, false
	}
	found, slow := s.examine(nil, future, quick)
	if !slices.ContainsFunc(found, finding.rejects) {
		return nil, slow
	}
	return s.conclude(found, future), false
}

// ValidateWill implements engine.EarlyValidator.
func (s validatingSet) ValidateWill(m *engine.Message, quick bool) (invalid *engine.InvalidPayload, slow bool) {
	future, certain := s.foresee(m)
	if future == nil {
		return nil, false
	}
	found, slow := s.examine(nil, future, quick)
	for _, f := range found {
		if !quick {
			f.slowWills.put(m.Payload, f.reason)
		}
		outcome := "it will be dropped, so subscribers will not learn that the client is gone"
		switch {
		case f.reason == "":
			continue
		case !f.rejects():
			outcome = "it will be delivered all the same"
		case !certain:
			outcome = "it will be dropped unless a script changes it"
		case f.RefuseWills:
			outcome = "the client was refused"
			summary := "the will fails the validation " + f.Name
			invalid = &engine.InvalidPayload{Summary: summary, Reason: summary + ": " + f.reason}
			f.countFailure(future, f.reason)
			s.emitFailure(f.check, future, f.reason)
		}
		s.e.limited.Warn("will fails a validation", "clientid", m.From, "topic", future.Topic, "validation", f.Name)
		s.e.eventAlarms.Raise(alarm.InvalidWills.NewFor(f.Name, fmt.Sprintf("the will of %.100q on %.200q is invalid: %s", m.From, future.Topic, outcome)))
	}
	return invalid, slow
}

// maxVerdicts limits the results that one check remembers.
const maxVerdicts = 10_000

// verdicts has the results for the wills whose check is slow. A will is published on an event loop, which must not repeat that work.
type verdicts struct {
	mu      sync.Mutex
	reasons map[[sha256.Size]byte]string
}

func (v *verdicts) get(payload []byte) (reason string, known bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if len(v.reasons) > 0 && len(payload) <= packet.MaxString { // no will is longer
		reason, known = v.reasons[sha256.Sum256(payload)]
	}
	return reason, known
}

func (v *verdicts) put(payload []byte, reason string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.reasons == nil || len(v.reasons) == maxVerdicts {
		v.reasons = map[[sha256.Size]byte]string{}
	}
	v.reasons[sha256.Sum256(payload)] = reason
}
