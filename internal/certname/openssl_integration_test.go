//go:build integration

package certname

import (
	"bytes"
	"encoding/pem"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestRFC2253EqualsOpenSSL(t *testing.T) {
	oids := []string{private, "2.999.1", private + strings.Repeat(".123456789", 8)}
	for arc, names := range shortNames {
		for number := range names {
			oids = append(oids, fmt.Sprint(arc, ".", number))
		}
	}
	slices.Sort(oids)
	var everyType []rdn
	for _, oid := range oids {
		everyType = append(everyType, text(oid, "a"))
	}
	subjects, r := [][]rdn{everyType}, rand.New(rand.NewPCG(testkit.RandomSeed(t), 0))
	for range 60 {
		subjects = append(subjects, slices.Concat(randomSubject(r, oids), randomSubject(r, oids), randomSubject(r, []string{private})))
	}
	for _, subject := range subjects {
		der := issue(t, subject...)
		cmd := exec.CommandContext(t.Context(), testkit.Program(t, "openssl"), "x509", "-noout", "-subject", "-nameopt", "RFC2253")
		cmd.Stdin = bytes.NewReader(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
		out, err := cmd.CombinedOutput()
		if got := "subject=" + Parse(der).RFC2253() + "\n"; err != nil || got != string(out) {
			t.Errorf("got  %q\nwant %q, %v", got, out, err)
		}
	}
}
