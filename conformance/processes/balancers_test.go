//go:build linux && integration

package processes

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestBalancersOfTheManualHoldAFleet connects more clients than the default limits of nginx allow.
func TestBalancersOfTheManualHoldAFleet(t *testing.T) {
	t.Parallel()
	key, value, _ := strings.Cut(strings.TrimSpace(manualBlock(t, "ini")), " = ")
	cl := clustertest.Processes.New(t, 3, clustertest.OneCopy, key+"="+value, "mqtt.allow_anonymous=true")
	for _, b := range cl.Nodes {
		b.Settings["management.listener.http"] = fmt.Sprint(b.Host, ":", testkit.Port(t))
	}
	cl.Start(cl.Nodes...)
	cl.AwaitMembers(3, cl.Nodes...)
	for _, balancer := range []string{"haproxy", "nginx"} {
		address, _ := startBalancer(t, cl, balancer)
		t.Run(balancer, func(t *testing.T) {
			for i := range 1500 {
				testkit.Retry(t, func() error {
					c, err := testclient.Open(address, packet.Connect{ClientID: fmt.Sprint(balancer, i), CleanStart: true})
					if err != nil {
						return fmt.Errorf("client %d: %w", i, err)
					}
					t.Cleanup(func() { c.Close() })
					return nil
				})
			}
		})
	}
}
