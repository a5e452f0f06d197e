package features

import (
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// guideCommand matches a command, which may follow a prompt or be given a password.
var guideCommand = regexp.MustCompile(`(?m)^ *(?:\$ |echo \S+ \| )?lacewing ctl (.+)$`)

// followGuide runs the commands in a section of the guide, and fails the test on any error or warning.
func (s site) followGuide(section string) {
	s.t.Helper()
	guide, err := os.ReadFile("../../docs/guides/tenants.md")
	testkit.Must(s.t, err)
	_, text, _ := strings.Cut(string(guide), "\n## "+section+"\n")
	text, _, _ = strings.Cut(text, "\n## ")
	commands := guideCommand.FindAllStringSubmatch(text, -1)
	if len(commands) == 0 {
		s.t.Fatalf("the guide has no commands under %q", section)
	}
	for _, match := range commands {
		command := match[1]
		if out := s.try(strings.Fields(strings.ReplaceAll(command, "'", ""))...); strings.Contains(out, "Error") || strings.Contains(out, "warning") {
			s.t.Fatalf("%s: %s", command, out)
		}
	}
}

func TestGuide(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		settings := []string{"listener.tcp.acme=127.0.0.1:0", "listener.tcp.acme.tenant=acme"}
		both := clustertest.Simulated.StartValidated(t, settings, settings).Nodes
		s := site{t, both[0], both[1]}

		s.followGuide("Two customers")
		s.dial(s.far, "external", login("a", "acme:pump", "secret"))
		s.dial(s.far, "acme", login("b", "pump", "secret"))
		for _, listener := range []string{"external", "acme"} {
			for _, user := range []string{"nobody", "nope:pump", "acme:nobody"} {
				s.refused(packet.NotAuthorized, listener, login("c", user, "wrong"))
			}
		}
		s.ctl("added", "users", "add", "plain")
		s.refused(packet.NotAuthorized, "external", login("c", "plain", "secret"))
		if out := s.try("auth", "test", "--client", "c", "--user", "plain"); !strings.Contains(out, "tenants.required is on") || strings.Contains(out, "mountpoint") {
			t.Errorf("want the tenants as the reason, got %s", out)
		}

		s.followGuide("Quotas")
		s.row("a full queue rejects", func(s site) {
			s.ctl("updated", "tenants", "set", "acme", "--max-storage", "300KB")
			device := login("offline", "acme:pump", "secret")
			device.CleanStart, device.SessionExpiry = false, 3600
			s.dial(s.near, "external", device, "t").Leave()
			p, payload := s.dial(s.near, "external", login("p", "acme:pump", "secret")), strings.Repeat("x", 10_000)
			p.Say("t", 1, "oldest")
			testkit.Eventually(s.t, "a message is rejected", func() bool { return errors.Is(p.Publish("t", 1, false, payload), packet.QuotaExceeded) })
			s.dial(s.near, "external", device).Want("t", 1, "oldest")
		})

		s.followGuide("Deleting a tenant")
		s.refused(packet.NotAuthorized, "external", login("a", "acme:pump", "secret"))
		s.dial(s.far, "external", login("a", "bolt:pump", "secret"))
	})
}
