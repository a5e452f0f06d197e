// Package sitereport defines the report that a bridge sends to its hub, and the topics on which a hub expects reports.
package sitereport

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
)

const (
	// MaxSize is the size of the largest report that a hub reads, in bytes.
	MaxSize = 2048
	// MaxInterval is the longest time between two reports.
	MaxInterval = time.Hour

	maxText   = 64                // bytes
	maxNumber = 1_000_000_000_000 // so that the sum over all sites cannot overflow
)

// Severities are the severities of an alert, worst first.
var Severities = []string{"critical", "warning", "notice"}

// Report is the state of a site. Its JSON form is documented, and may only gain fields. Times are in seconds.
type Report struct {
	Interval    int64  `json:"interval"`
	Clock       int64  `json:"clock"` // Unix time
	Version     string `json:"version"`
	Queue       int64  `json:"queue"`
	QueueAge    int64  `json:"queue_age"`
	Dropped     int64  `json:"dropped"`
	DeadLetters int64  `json:"dead_letters"`
	Alert       Alert  `json:"alert,omitzero"`
}

// Alert identifies an alert without its message, which can quote topics, client IDs and the errors of other systems.
type Alert struct {
	Severity string `json:"severity"`
	Name     string `json:"name"`
}

// Add merges the queue, the losses and the alert of another node of the same site into r.
func (r *Report) Add(other Report) {
	r.Queue, r.QueueAge = r.Queue+other.Queue, max(r.QueueAge, other.QueueAge)
	r.Dropped, r.DeadLetters = r.Dropped+other.Dropped, r.DeadLetters+other.DeadLetters
	rank := slices.Index(Severities, other.Alert.Severity)
	if rank >= 0 && (r.Alert == Alert{} || rank < slices.Index(Severities, r.Alert.Severity)) {
		r.Alert = other.Alert
	}
}

// Encode returns the payload of the report.
func (r Report) Encode() []byte {
	payload, _ := json.Marshal(r) // it has only plain fields
	return payload
}

// Parse reads a payload from an untrusted client. Its errors quote nothing of the payload.
func Parse(payload []byte) (Report, error) {
	if len(payload) > MaxSize {
		return Report{}, fmt.Errorf("the report has %d bytes, and the limit is %d", len(payload), MaxSize)
	}
	r := Report{Clock: -1, Queue: -1, QueueAge: -1} // the check of the ranges finds a missing field
	if json.Unmarshal(payload, &r) != nil {
		return Report{}, errors.New("the report is not a JSON object, or a field has the wrong type")
	}
	for _, f := range []struct {
		name         string
		value, least int64
	}{
		{"interval", r.Interval, 1}, {"clock", r.Clock, 0}, {"queue", r.Queue, 0}, {"queue_age", r.QueueAge, 0},
		{"dropped", r.Dropped, 0}, {"dead_letters", r.DeadLetters, 0},
	} {
		if f.value < f.least || f.value > maxNumber {
			return Report{}, fmt.Errorf("the field %s is missing or out of range", f.name)
		}
	}
	switch {
	case !isPlain(r.Version), !isPlain(r.Alert.Name):
		return Report{}, fmt.Errorf("the version or the alert's name has a control character or more than %d bytes", maxText)
	case r.Alert != Alert{} && (r.Alert.Name == "" || !slices.Contains(Severities, r.Alert.Severity)):
		return Report{}, errors.New("the alert lacks a name or a known severity")
	}
	return r, nil
}

func isPlain(text string) bool {
	return len(text) <= maxText && !strings.ContainsFunc(text, unicode.IsControl)
}
