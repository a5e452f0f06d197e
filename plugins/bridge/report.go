package bridge

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/sitereport"
)

// This file sends the reports of a site to its hub. See "Reports" in DESIGN.md.

const reportKey = "report_topic"

const (
	followUpInterval = 30 * time.Second // replaces a longer interval after a report that may soon be out of date
	trialHold        = 2 * time.Second  // the longest time for which messages wait for the result of a trial
	maxReportCuts    = 2                // connections in a row that may end during a trial before the reports pause
	firstReportPause = time.Minute
	maxReportPause   = 15 * time.Minute
)

var errReportTopic = errors.New("a message has the topic of the bridge's reports, and would replace the report")

// reportCuts counts the connections that a report may have ended. It outlives a connection.
type reportCuts struct {
	n           int
	pausedUntil time.Time
}

// reportState tracks the reports of one connection.
type reportState struct {
	due      time.Time // zero before the first report
	trialAt  time.Time // when the open trial began, or zero
	packetID uint16    // of the trial, until its PUBACK
	isProven bool      // the remote broker has taken a report without objection
}

func (s *settings) isReport(name []byte) bool {
	return s.reportTopic != "" && string(name) == s.reportTopic
}

// report ends a trial that the connection has survived, and sends a report if one is due.
func (r *relay) report(ctx context.Context) {
	x, s := &r.reports, r.settings
	if s.reportTopic == "" {
		return
	}
	if !x.trialAt.IsZero() && !r.isReportSuspect(r.now) {
		x.trialAt, r.reportCuts = time.Time{}, reportCuts{}
		// Another trial could learn nothing more from a broker that lacks QoS 1, or that has not answered.
		if x.isProven = x.isProven || x.packetID != 0 || r.limits.qos == 0 || r.limits.inflight < 2; x.isProven {
			r.setReportError(nil)
		}
	}
	if r.now.Before(x.due) || r.now.Before(r.reportCuts.pausedUntil) {
		return
	}
	report, wait := r.newReport(ctx), s.reportInterval
	// The alert in the first report is often the outage that has just ended.
	if time.Duration(report.QueueAge)*time.Second >= followUpInterval || x.due.IsZero() && report.Alert.Name != "" {
		wait = min(wait, followUpInterval)
	}
	x.due = r.now.Add(wait)
	p := &packet.Publish{Topic: []byte(s.reportTopic), Payload: report.Encode(), Retain: r.limits.retain}
	isTrial := !x.isProven && x.trialAt.IsZero()
	if isTrial && r.limits.qos > 0 && len(r.inflight)+len(r.releasing)+1 < r.limits.inflight { // the state may be in flight too [MQTT-3.3.4-7]
		p.QoS, p.PacketID = 1, r.spareID(4) // after those of a subscription request and of the first two states
	}
	if size := p.Size(r.remote.Version()); size > r.limits.size {
		r.setReportError(fmt.Errorf("the report has %d bytes, and the remote broker's limit is %d", size, r.limits.size))
		return
	}
	r.send(p)
	if isTrial {
		x.trialAt, x.packetID = r.now, p.PacketID
		r.ping()
	}
}

func (r *relay) newReport(ctx context.Context) sitereport.Report {
	d, now := r.describe(r.settings.config), r.env.Engine.ClusterTime(time.Now())
	report := d.Report(now)
	report.Interval, report.Clock = int64((r.settings.reportInterval+time.Second-1)/time.Second), max(now.Unix(), 0)
	if r.env.CompleteReport != nil {
		r.env.CompleteReport(ctx, r.name, &report)
	}
	return report
}

// isReportSuspect reports whether the open trial may be the reason if the connection ends now. Some brokers check a message only after
// they have answered later packets.
func (r *relay) isReportSuspect(now time.Time) bool {
	at := r.reports.trialAt
	return !at.IsZero() && (r.answered.sentAt.Before(at) || !r.reports.isProven && now.Sub(at) < qos0Shadow)
}

// awaitsTrial reports whether the messages have to wait, because a broker that disconnects over the report would lose those with QoS 0.
func (r *relay) awaitsTrial() bool {
	x := &r.reports
	return !x.trialAt.IsZero() && (x.packetID != 0 || r.answered.sentAt.Before(x.trialAt)) && r.now.Sub(x.trialAt) < trialHold
}

// handleReportAck handles the PUBACK of a trial.
func (r *relay) handleReportAck(a *packet.Ack) {
	r.reports.packetID, r.reports.isProven = 0, !a.Code.Failed()
	if a.Code.Failed() {
		r.setReportError(fmt.Errorf("the remote broker rejected the report: %w%s; check %s and the remote broker's access rules",
			a.Code, explanation(a.Reason), r.keyName(reportKey)))
	}
}

// blameReport returns the error to report if a trial may have ended the connection, and otherwise nil.
func (r *relay) blameReport(err error) error {
	now, cuts := time.Now(), &r.reportCuts
	if _, hungUp := errors.AsType[hangUp](err); !hungUp || !r.isReportSuspect(now) {
		return nil
	}
	if cuts.n++; cuts.n >= maxReportCuts {
		pause := min(firstReportPause<<min(cuts.n-maxReportCuts, 8), maxReportPause)
		cuts.pausedUntil = now.Add(pause)
		r.setReportError(fmt.Errorf("the connection ends after a report, so the next one follows in %v: %w; check %s, %s and the remote broker's access rules",
			pause, err, r.keyName(reportKey), r.keyName("retain_available")))
	}
	return triageError{fmt.Errorf("the connection ended after a report: %w", err)}
}

func (c *client) setReportError(err error) {
	if err != nil {
		c.queue.Failed(err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unreported = err
}
