package impl

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// documented are the figures that EMQ X 3.0 pushes, by type. emqx_messages_qos2_forward, which is always 0 there, and
// emqx_vm_process_messages_in_queues, which is about processes of Erlang, have no like here.
var documented = map[string]string{
	"counter": `packets_auth packets_received packets_sent packets_connect packets_connack packets_disconnect_received packets_disconnect_sent
		packets_subscribe packets_suback packets_unsubscribe packets_unsuback packets_publish_received packets_publish_sent
		packets_puback_received packets_puback_sent packets_puback_missed packets_pubrec_received packets_pubrec_sent packets_pubrec_missed
		packets_pubrel_received packets_pubrel_sent packets_pubrel_missed packets_pubcomp_received packets_pubcomp_sent packets_pubcomp_missed
		packets_pingreq packets_pingresp bytes_received bytes_sent messages_received messages_sent messages_dropped messages_retained
		messages_qos0_received messages_qos0_sent messages_qos1_received messages_qos1_sent messages_qos2_received messages_qos2_sent
		messages_qos2_expired messages_qos2_dropped message_forward message_expired`,
	"gauge": `connections_count connections_max retained_count retained_max routes_count routes_max sessions_count sessions_max
		subscriptions_count subscriptions_max topics_count topics_max vm_cpu_use vm_cpu_idle vm_run_queue`,
}

// TestPushed: a push gateway gets the documented names with their types, and each of them is in /metrics too.
func TestPushed(t *testing.T) {
	b := newBench(t)
	b.server.o.Processor = func() (float64, bool) { return 0.25, true }
	text, err := b.server.Pushed(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	pushed, scraped := "\n"+string(text), b.ask(API, near, "GET", "/metrics", "").Body.String()
	for kind, names := range documented {
		for name := range strings.FieldsSeq(names) {
			if n := strings.Count(pushed, "\n# TYPE emqx_"+name+" "+kind+"\nemqx_"+name+" "); n != 1 {
				t.Errorf("emqx_%s: is %d times a %s, want 1", name, n, kind)
			}
		}
	}
	for line := range strings.Lines(string(text)) {
		if name, _, _ := strings.Cut(line, " "); name != "#" && !strings.Contains(scraped, "\n"+name+" ") {
			t.Errorf("/metrics has no %s", name)
		}
	}
	if !strings.Contains(pushed, "\nemqx_vm_cpu_use 25\n") || !strings.HasSuffix(pushed, "\n") {
		t.Errorf("got %s", pushed)
	}
}

func TestHealthMetrics(t *testing.T) {
	b := newBench(t)
	for _, id := range []string{"queue_high_watermark.a", "queue_high_watermark.b", "sessions_lost"} {
		b.engine.Alarms().Raise(engine.Alarm{ID: id, Severity: "warning", Title: id})
	}
	scraped := b.ask(API, near, "GET", "/metrics", "").Body.String()
	for _, want := range []string{
		`lacewing_alarms{name="queue_high_watermark",severity="warning"} 2`,
		`lacewing_alarms{name="sessions_lost",severity="warning"} 1`,
		`lacewing_alerts{kind="alarm",severity="warning"} 1`,
		`lacewing_alerts{kind="disk_full",severity="critical"} 0`,
		`lacewing_certificate_expiry_timestamp_seconds{listener="mqtt:ssl external"} 2e+09`,
	} {
		if !strings.Contains(scraped, "\n"+want+"\n") {
			t.Errorf("/metrics lacks %s", want)
		}
	}
}
