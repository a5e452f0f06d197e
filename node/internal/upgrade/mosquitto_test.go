package upgrade

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestFurtherAddressOfAHostNameNeedsAChoice(t *testing.T) {
	const key, address, variable = "listener.tcp.mosquitto2", "192.0.2.1:1883", "LACEWING_LISTENER__TCP__MOSQUITTO2="
	table, err := config.NewTable(config.Core())
	testkit.Must(t, err)
	for _, environ := range [][]string{nil, {variable + address}, {variable + "off"}} {
		cfg, err := config.Load(table, config.LoadOptions{Environ: environ, Translation: &config.Translation{
			Settings:  []config.Setting{{Key: key, Value: address, Origin: config.OriginFile, IsLiteral: true}},
			Mosquitto: &config.Mosquitto{FurtherAddresses: []string{key}},
		}})
		testkit.Must(t, err)
		err = checkNarrowedListeners(Access{Config: cfg})
		if asks := strings.Contains(fmt.Sprint(err), variable+address); asks != (environ == nil) {
			t.Errorf("with %q: got %v", environ, err)
		}
	}
}
