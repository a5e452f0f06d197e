package bridge_test

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/sitereport"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/bridge/bridgetest"
)

// wantTrial reads a report and the ping that follows it.
func wantTrial(t *testing.T, far *bridgetest.Remote) (*packet.Publish, sitereport.Report) {
	t.Helper()
	p := bridgetest.Next[*packet.Publish](far)
	r, err := sitereport.Parse(p.Payload)
	if err != nil || string(p.Topic) != "up/report" {
		t.Fatalf("got %q on %s, want a report: %v", p.Payload, p.Topic, err)
	}
	bridgetest.Next[*packet.Pingreq](far)
	return p, r
}

func TestReportBypassesTheQueue(t *testing.T) {
	far := bridgetest.NewRemote(t)
	b := start(t, bridgetest.Settings(far.Address, "forwards=#", "mountpoint=up/", "report_topic=up/report", "report_interval=1s", "max_inflight=2")...)
	here := b.connect()
	here.say("report", 1, "forged")
	here.say("t", 1, "1", "2", "3")
	far.Accept(packet.V311, packet.Connack{})
	p, r := wantTrial(t, far)
	if p.QoS != 1 || !p.Retain || r.Queue != 4 || r.Interval != 1 {
		t.Errorf("got %+v with %+v", p, r)
	}
	far.Ack(packet.TypePuback, p.PacketID)
	far.MustSend(new(packet.Pingresp))
	testkit.Eventually(t, "a report with QoS 0 while the window is full", func() bool {
		p := bridgetest.Next[*packet.Publish](far)
		if string(p.Payload) == "forged" {
			t.Fatal("a local message has replaced the report")
		}
		r, err := sitereport.Parse(p.Payload)
		return err == nil && p.QoS == 0 && p.Retain && r.Queue == 3 && r.Dropped == 1
	})
}

func TestReportNeverStopsMessages(t *testing.T) {
	for _, tt := range []struct {
		name, wantAlarm string
		hub             func(t *testing.T, far *bridgetest.Remote)
	}{
		{"rejected", "rejected the report", func(t *testing.T, far *bridgetest.Remote) {
			far.Accept(packet.V5, packet.Connack{})
			p, _ := wantTrial(t, far)
			far.MustSend(&packet.Ack{Kind: packet.TypePuback, PacketID: p.PacketID, Code: packet.NotAuthorized}, new(packet.Pingresp))
		}},
		{"disconnected", "the connection ends after a report", func(t *testing.T, far *bridgetest.Remote) {
			for i := range 2 {
				far.Accept(packet.V5, packet.Connack{})
				wantTrial(t, far)
				if i == 1 {
					far.MustSend(&packet.Disconnect{Code: packet.NotAuthorized})
				}
				far.Close()
			}
			far.Accept(packet.V5, packet.Connack{})
		}},
		{"ignored", "", func(t *testing.T, far *bridgetest.Remote) {
			far.Accept(packet.V5, packet.Connack{})
			wantTrial(t, far)
		}},
		{"too large", "the remote broker's limit is 80", func(_ *testing.T, far *bridgetest.Remote) {
			far.Accept(packet.V5, packet.Connack{MaximumPacketSize: 80})
		}},
		{"no retained messages and no QoS 1", "", func(t *testing.T, far *bridgetest.Remote) {
			far.Accept(packet.V5, packet.Connack{RetainUnavailable: true, MaximumQoS: packet.Some[packet.QoS](0)})
			if p, _ := wantTrial(t, far); p.Retain || p.QoS != 0 {
				t.Errorf("got %+v", p)
			}
			far.MustSend(new(packet.Pingresp))
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			far := bridgetest.NewRemote(t)
			b := start(t, bridgetest.Settings(far.Address, "proto_ver=mqttv5", "forwards=t", "report_topic=up/report", "report_interval=1h")...)
			b.connect().say("t", 1, "reading")
			tt.hub(t, far)
			if m := far.Want("reading"); m.QoS > 0 {
				far.Ack(packet.TypePuback, m.PacketID)
			}
			b.awaitEmpty()
			if tt.wantAlarm != "" {
				b.awaitAlarm(tt.wantAlarm)
			}
			if c := b.row(); c.Sent != 1 || c.Dropped+c.DeadLettered != 0 {
				t.Errorf("got %+v, want one message sent", c)
			}
		})
	}
}
