package features

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestManagement(t *testing.T) {
	t.Parallel()
	onOneAndTwoNodes(t, clustertest.Processes, func(s site) {
		s.load("auth_username")
		s.row("invalid input", invalidInput)
		s.row("quotas", quotas)
		s.row("export and apply", exportAndApply)
		s.row("deletion", deletion)
		s.row("backups", backups)
	}, "zone.small.max_qos_allowed=1")
}

func invalidInput(s site) {
	s.ctl("already exists", "tenants", "add", "acme")
	s.ctl("lowercase letters", "tenants", "add", "Corp")
	s.ctl("has no unit", "tenants", "add", "corp", "--max-storage", "2")
	s.ctl("is not a rate", "tenants", "add", "corp", "--publish-limit", "fast")
	for _, limit := range []string{"100KB", "5k", "100,1MB", "0,5"} {
		s.ctl("is not a number of messages per second", "tenants", "add", "corp", "--publish-limit", limit)
	}
	for _, count := range []string{"5k", "-1"} {
		s.ctl("write a whole number", "tenants", "add", "corp", "--max-connections", count)
	}
	s.ctl("not a whole number with a unit", "tenants", "add", "corp", "--max-storage", "1.5GB")
	s.ctl("because zone.internal.enable_acl is off", "tenants", "add", "ten", "--max-sessions", "010", "--publish-limit", "10,1m", "--zone", "internal")
	s.ctl("(0 of 10 on the fullest node)", "tenants", "show", "ten")
	s.ctl("deleted tenant", "tenants", "delete", "ten")
	s.ctl(`zone "tiny" does not exist`, "tenants", "add", "corp", "--zone", "tiny")
	s.ctl("tenant corp does not exist", "tenants", "set", "corp", "--max-sessions", "1")
	s.ctl("tenant corp does not exist", "tenants", "delete", "corp")

	s.dial(s.far, "external", hello("one:c"))
	s.ctl(`the session "one:c" has its prefix`, "tenants", "add", "one")
	s.dial(s.far, "external", login("c", "two:u", "x"))
	s.ctl(`the username of the session "c"`, "tenants", "add", "two")
	s.dial(s.far, "internal", hello("p")).Retain("$tenant/three/t", "x")
	s.ctl("the retained message", "tenants", "add", "three")
	s.ctl("another spelling of the tenant acme", "users", "add", "ACME:u")
	s.ctl("four:u", "users", "add", "four:u")
	s.ctl(`the device user "four:u"`, "tenants", "add", "four")
}

func quotas(s site) {
	s.ctl("updated", "tenants", "set", "acme", "--max-connections", "1", "--zone", "small")
	s.ctl("updated", "tenants", "set", "acme", "--max-storage", "2GB")
	c := s.dial(s.far, "acme", hello("a"), "t")
	if c.Ack.MaximumQoS != packet.Some(packet.QoS(1)) {
		s.t.Errorf("got %+v, want the maximum QoS of the tenant's zone", c.Ack)
	}
	s.refused(packet.QuotaExceeded, "acme", hello("b"))
	s.dial(s.far, "bolt", hello("b"))
	c.Say("t", 1, "x")
	c.Want("t", 1, "x")
	s.await("connections 1 (1 of 1 on the fullest node)", "tenants", "show", "acme")
	s.await("messages in 1 messages out 1 rejected 1", "tenants", "show", "acme")
	s.await("tenant_quota.acme", "alarms")
}

func exportAndApply(s site) {
	file := filepath.Join(s.t.TempDir(), "lacewing.yaml")
	s.ctl("tenants: acme: max_connections: 1 max_storage: 2GB zone: small bolt: {}", "export")
	testkit.Must(s.t, os.WriteFile(file, []byte("version: 1\ntenants:\n  acme: {zone: small}\n  corp: {zone: tiny}\n"), 0o600))
	s.ctl(`tenant corp: the zone "tiny" does not exist on node`, "diff", file)
	testkit.Must(s.t, os.WriteFile(file, []byte("version: 1\ntenants:\n  acme: {}\n  corp: {max_sessions: 2000000, publish_limit: 500}\n"), 0o600))
	s.ctl("corp", "diff", file)
	s.ctl("lacewing ctl tenants delete bolt", "apply", file, "--prune")
	s.ctl("no changes", "apply", file)
	s.ctl("zone - connections 0 (no limit)", "tenants", "show", "acme")
	s.ctl("(0 of 2000000 on the fullest node)", "tenants", "show", "corp")
}

func deletion(s site) {
	s.ctl("acme:pump", "users", "add", "acme:pump")
	s.ctl("acme:bad", "banned", "add", "client_id", "acme:bad")
	wills := s.dial(s.far, "internal", hello("backend"), "$tenant/+/will", "end")
	for _, tenant := range []string{"acme", "bolt"} {
		s.dial(s.far, tenant, persistent("offline"), "t").Leave()
		p := s.dial(s.near, tenant, hello("p"))
		p.Retain("t", "x")
		p.Say("$delayed/3600/t", 1, "x")
	}
	c := persistent("online")
	c.Will = &packet.Will{Topic: "will", QoS: 1}
	online := s.dial(s.near, "acme", c)

	s.ctl("created stream", "streams", "add", "s", "$tenant/acme/recorded")
	s.ctl("stream s records its topics", "tenants", "delete", "acme")
	s.ctl("deleted stream", "streams", "delete", "s")
	s.ctl("deleted tenant acme", "tenants", "delete", "acme")
	<-online.Over()
	s.quiet("internal", wills)
	s.refused(packet.NotAuthorized, "acme", hello("c"))
	s.ctl("created tenant acme", "tenants", "add", "acme") // it checks that nothing has the prefix
	s.dial(s.far, "bolt", persistent("offline")).Want("t", 1, "x")
}

func backups(s site) {
	dir := s.t.TempDir()
	metadata, full := filepath.Join(dir, "metadata"), filepath.Join(dir, "full")
	s.ctl("metadata", "backup", metadata)
	s.ctl("full", "backup", "--full", full)
	s.ctl("created", "tenants", "add", "late")
	s.ctl("the backup does not have the tenant late", "restore", metadata)
	s.ctl("deleted tenant bolt", "tenants", "delete", "bolt")
	s.ctl("restored", "restore", "--replace", full)
	s.ctl("tenant late does not exist", "tenants", "show", "late")
	s.dial(s.far, "bolt", hello("s"), "t").Want("t", 1, "x")
}
