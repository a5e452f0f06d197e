package packaging

import (
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

func TestImageHasACABundle(t *testing.T) {
	text, err := os.ReadFile("../Dockerfile")
	testkit.Must(t, err)
	build, image, _ := strings.Cut(string(text), "\nFROM scratch\n")
	const bundle = "/etc/ssl/certs/ca-certificates.crt" // the first place where crypto/x509 looks on Linux
	if !strings.Contains(build, "\nFROM golang:") || !strings.Contains(image, "COPY --from=build "+bundle+" "+bundle+"\n") {
		t.Errorf("the image does not get %s from the golang image", bundle)
	}
}

func TestUnitAllowsNetlinkAndDoesNotRestartInVain(t *testing.T) {
	unit, err := os.ReadFile("lacewing.service")
	testkit.Must(t, err)
	for setting, want := range map[string][]string{
		"RestrictAddressFamilies":  {"AF_NETLINK"},
		"RestartPreventExitStatus": {strconv.Itoa(node.ExitConfig), strconv.Itoa(node.ExitListen), strconv.Itoa(node.ExitData)},
	} {
		words := strings.Fields(strings.TrimPrefix(regexp.MustCompile(`(?m)^`+setting+`=.*`).FindString(string(unit)), setting+"="))
		for _, word := range want {
			if !slices.Contains(words, word) {
				t.Errorf("%s is %v, want %s in it", setting, words, word)
			}
		}
	}
}
