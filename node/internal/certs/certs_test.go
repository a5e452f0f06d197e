package certs

import (
	"crypto/tls"
	"log/slog"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestOnlyTheNodesOwnExpiredCertificateIsReplaced(t *testing.T) {
	for name, replaced := range map[string]bool{selfSignedName: true, "the operator's": false} {
		log := slog.New(slog.DiscardHandler)
		s := Source{Dir: t.TempDir(), Log: log, Always: log}
		template := testkit.LeafTemplate(name)
		template.NotBefore, template.NotAfter = time.Unix(0, 0), time.Unix(0, 0).AddDate(10, 0, 0)
		testkit.SelfSigned(t, template).Write(t, s.Dir)
		files, err := s.Resolve("listener.ssl.external", config.TLS{})
		testkit.Must(t, err)
		pair, err := tls.LoadX509KeyPair(files.CertFile, files.KeyFile)
		testkit.Must(t, err)
		if pair.Leaf.NotAfter.After(time.Now()) != replaced {
			t.Errorf("%s: the certificate expires on %s", name, pair.Leaf.NotAfter)
		}
	}
}
