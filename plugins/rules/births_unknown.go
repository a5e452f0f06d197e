package rules

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/spbtopic"
)

const (
	reportInterval = 10 * time.Second // between two reports about one edge node, and so between two requests for its births
	maxReported    = 10_000           // edge nodes in one interval; the others get their turn later
)

// reportedEdges has the edge nodes whose metrics could recently not be decoded.
type reportedEdges struct {
	mu sync.Mutex
	at map[string]time.Time
}

// add returns the number of other recent reports, and whether this one is due.
func (r *reportedEdges) add(name string) (others int, due bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, recent := r.at[name]; recent || len(r.at) == maxReported {
		return 0, false
	}
	r.at[name] = time.Now()
	return len(r.at) - 1, true
}

func (r *reportedEdges) expire(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.at, func(_ string, at time.Time) bool { return now.Sub(at) >= reportInterval })
}

// ReportUnknownMetric implements rulesql.Catalog.
func (in *input) ReportUnknownMetric(reason string) {
	settings := in.e.current.Load().file
	if in.m == nil || (reason == rulesql.Undeclared && !settings.MapAliases) {
		return
	}
	t, isSparkplug := spbtopic.Parse(in.m.Topic)
	source := fmt.Sprintf("edge node %.200q", t.Prefix+t.Group+"/"+t.Edge)
	if !isSparkplug {
		source = fmt.Sprintf("topic %.200q", in.m.Topic)
	}
	in.undecoded = "metrics of " + source + " have no name or no value, because " + reason
	if !in.isLive() {
		in.undecoded = "recorded " + in.undecoded
		source += ", recorded"
	}
	others, due := in.e.reported.add(source)
	if !due {
		return
	}
	summary := in.undecoded
	switch why := rulesql.UnknownBirth(reason); {
	case !in.isLive() || !isSparkplug || t.IsBirth() || t.IsCommand(): // another birth would not help
	case why == errNoPlugin:
		summary += "; run lacewing ctl plugins load sparkplug --all-nodes, and then have the edge node publish its births again"
	case !slices.Contains([]rulesql.UnknownBirth{errNoNodeBirth, errNoDeviceBirth, errDead, errGap, errUnreadable, rulesql.Undeclared}, why):
	case settings.RequestRebirth && t.Type != "NDEATH":
		summary += "; " + in.e.requestRebirth(t)
	default:
		summary += "; have the edge node publish its births again"
	}
	if others > 0 {
		summary += fmt.Sprintf(" (other recent reports: %d; see the log)", others)
	}
	in.e.limited.Warn("Sparkplug metrics not decoded", "topic", in.m.Topic, "err", reason)
	in.e.eventAlarms.Raise(alarm.SparkplugUnknownMetric.New(summary))
}

// requestRebirth sends the command that makes an edge node publish its births, and describes the result.
func (e *Engine) requestRebirth(t spbtopic.Topic) string {
	const timestampField = "\x08"
	const metricField = "\x12\x1a" + "\x0a\x14Node Control/Rebirth" + "\x20\x0b" + "\x70\x01" // the name, the type Boolean, and true
	payload := append(protowire.AppendVarint([]byte(timestampField), uint64(time.Now().UnixMilli())), metricField...)
	command := t.Prefix + spbtopic.Namespace + "/" + t.Group + "/NCMD/" + t.Edge
	switch receivers, err := e.env.Engine.Publish(&engine.Message{Topic: command, Payload: payload, From: Name}); {
	case err != nil:
		return "the request for a rebirth has failed: " + err.Error()
	case receivers == 0:
		return "no client or bridge has received the request for a rebirth"
	}
	return "a rebirth has been requested"
}
