package overload

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

// A Step is a part of the way into the broker. Clients take the steps in the order of their values.
type Step int

// The steps.
const (
	Accept Step = iota
	Handshake
	Login
	Claim
	Access
)

// Load is the state of a stage.
type Load struct {
	Waiting   int   // clients in its queue
	Abandoned int64 // attempts that it has not served so far, because the client gave up or was turned away
	Congested bool  // its queue is long
}

// A Stage is one queue of a step.
type Stage struct {
	Step Step
	Name string      // such as "handshakes"
	Load func() Load // called with no lock held

	abandoned int64 // at the previous sample
}

// A Report describes an overload from its beginning.
type Report struct {
	Stage               string // the name of the stage that limits admissions
	Waiting             int
	Admitted, Abandoned int64
	Duration            time.Duration
	Ended               bool // the latest sample found no overload
}

// An overload is reported once it has lasted for minSamples samples in a row, and has affected minClients attempts.
const (
	minSamples = 3
	minClients = 20
)

// A Monitor samples the stages of a node. The zero value has none.
type Monitor struct {
	mu     sync.Mutex
	stages []*Stage // sorted by step

	// Only Sample uses these fields.
	report       Report
	reported     bool
	samples      int
	began, ended int64
}

// Watch adds a stage until stop is called.
func (m *Monitor) Watch(s *Stage) (stop func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stages = append(m.stages, s)
	slices.SortStableFunc(m.stages, func(a, b *Stage) int { return cmp.Compare(a.Step, b.Step) })
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.stages = slices.DeleteFunc(m.stages, func(other *Stage) bool { return other == s })
	}
}

// Stages returns the stages in the order of their steps.
func (m *Monitor) Stages() []*Stage {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.stages)
}

// Sample reports the current overload, or one that ended less than lifetime ago. admitted counts the clients since the
// previous call. One goroutine calls it about once a second.
func (m *Monitor) Sample(now, admitted int64, lifetime time.Duration) (r Report, ok bool) {
	limit, total := m.measure()
	if limit == "" {
		if m.samples > 0 {
			m.report.Admitted += admitted
		}
		m.samples = 0
		m.report.Waiting, m.report.Ended = total.Waiting, true
		m.reported = m.reported && now-m.ended < int64(lifetime)
		return m.report, m.reported
	}
	if m.samples == 0 && !m.reported {
		m.report, m.began = Report{}, now
	}
	m.samples++
	m.ended = now
	m.report = Report{
		Stage: limit, Waiting: total.Waiting, Duration: time.Duration(now - m.began),
		Admitted: m.report.Admitted + admitted, Abandoned: m.report.Abandoned + total.Abandoned,
	}
	if m.samples >= minSamples && int64(total.Waiting)+m.report.Abandoned >= minClients {
		m.reported = true
	}
	return m.report, m.reported
}

// measure adds up the stages since the previous sample. The limit is the last overloaded stage, because it cannot even
// serve the clients that the earlier ones let through.
func (m *Monitor) measure() (limit string, total Load) {
	for _, s := range m.Stages() {
		load := s.Load()
		abandoned := load.Abandoned - s.abandoned
		s.abandoned = load.Abandoned
		total.Waiting += load.Waiting
		total.Abandoned += abandoned
		if load.Congested || abandoned > 0 {
			limit = s.Name
		}
	}
	return limit, total
}
