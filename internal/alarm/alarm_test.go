package alarm

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestDefinitionsAreComplete(t *testing.T) {
	name := regexp.MustCompile(`^[a-z_]+$`)
	for _, d := range All() {
		if !name.MatchString(d.ID()) || !slices.Contains([]string{Notice, Warning, Error, Critical}, d.Severity) {
			t.Errorf("%q with severity %q: want a name in snake case and a known severity", d.ID(), d.Severity)
		}
		if d.Title == "" || d.Cause == "" || d.Advice == "" {
			t.Errorf("%s lacks its title, its cause or its advice", d.ID())
		}
		for _, hidden := range d.Hides {
			if slices.Contains(hidden.Hides, d) {
				t.Errorf("%s and %s hide each other, so neither would be shown", d.ID(), hidden.ID())
			}
		}
	}
}

func TestReleasedIDsStay(t *testing.T) {
	const released = `
		access_rules_differ access_rules_invalid adoption_stalled adoption_unfinished audit_log auth_plugins_differ
		backup_failed bridge_loop cluster_no_leader cluster_refused cluster_removed copy_damaged cpu_high_watermark
		crl_expired crl_rejected crls_differ dead_letters disk_hung home_lost listener_closed memory_limit metadata_damaged
		metadata_stale node_down oidc_provider outbox_drops plugin_away plugin_failed process_memory_high_watermark
		queue_high_watermark replication_forced replication_racks replication_rolled_back
		restart_required restore_incomplete retained_limit rule_conflict rule_errors rule_files_differ rule_invalid
		rule_placeholders sessions_lost settings_rejected sink_conflict sink_unreadable store_failed store_large_queues
		store_nearly_full store_pages stream_conflict stream_not_recording system_memory_high_watermark too_many_processes
		under_replicated`
	for id := range strings.FieldsSeq(released) {
		if d, _ := Lookup(id); d.name != id {
			t.Errorf("%s is not declared", id)
		}
	}
}

func TestNewAndLookup(t *testing.T) {
	const node = "lacewing@10.0.0.2"
	for _, c := range []struct {
		got, want Alarm
		d         *Definition
		subject   string
	}{
		{StoreFailed.New("why"), Alarm{ID: "store_failed", Severity: "critical", Title: "Message store is rejecting messages", Summary: "why"}, StoreFailed, ""},
		{NodeDown.NewFor(node, "why"), Alarm{ID: "node_down." + node, Severity: "error", Title: "Node " + node + " is down", Summary: "why", Logged: true}, NodeDown, node},
		{QueueHighWatermark.NewFor("", ""), Alarm{ID: "queue_high_watermark.", Severity: "warning", Title: "Queue  high-water mark"}, QueueHighWatermark, ""},
		{MetadataUnrepairable.New(""), Alarm{ID: "metadata_damaged", Severity: "critical", Title: "The metadata on disk is damaged"}, MetadataDamaged, ""},
	} {
		if c.got != c.want {
			t.Errorf("got %+v, want %+v", c.got, c.want)
		}
		if d, subject := Lookup(c.got.ID); d != c.d || subject != c.subject {
			t.Errorf("Lookup(%q) = %s, %q; want %s, %q", c.got.ID, d.name, subject, c.d.name, c.subject)
		}
	}
}

func TestUndeclaredAlarmCannotBeBuilt(t *testing.T) {
	unknown, _ := Lookup("unknown.subject")
	for _, d := range []*Definition{unknown, {Severity: Warning, Title: "Title"}} {
		func() {
			defer func() {
				if recover() == nil {
					t.Errorf("New accepted %+v", d)
				}
			}()
			d.New("summary")
		}()
	}
}
